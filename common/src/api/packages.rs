//! Packages, named by their digest.
//!
//! A client uploads only what has changed. A large package is a [list of parts](crate::parts), and only its new parts
//! are sent. For a single archive, the client reads the pieces of the newest source, and sends a recipe that combines
//! some of them with new bytes.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Access, Content, Endpoint, Json, NoQuery, Octets, Reply, RequestHeader, UPLOAD_OFFSET};
use crate::digest::Digest;
use crate::id::ApplicationId;
use crate::node::Role;
use crate::parts::PartList;
use crate::rights::UserRole;

/// The nodes that transfer packages.
const TRANSFER_NODES: Access = Access::Roles(&[Role::Heart, Role::Pacemaker]);
/// The nodes that transfer packages, and the users who deploy.
const SENDERS: Access = Access::RolesAnd(&[Role::Heart, Role::Pacemaker], UserRole::Developer);
/// `Upload-Length`: the size of the whole package, sent with each part.
pub const UPLOAD_LENGTH: &str = "upload-length";

/// The headers that an upload must have.
pub const UPLOAD_HEADERS: &[RequestHeader] = &[
    RequestHeader { name: UPLOAD_OFFSET, is_required: true },
    RequestHeader { name: UPLOAD_LENGTH, is_required: true },
];
/// The responses to an upload, in addition to 200, which means that the package was already stored.
pub const UPLOAD_REPLIES: &[Reply] = &[
    Reply { status: 201, meaning: "The package is complete and stored.", headers: &[], content: Content::Nothing },
    Reply {
        status: 202,
        meaning: "This part is stored; send the next one.",
        headers: &[UPLOAD_OFFSET],
        content: Content::Nothing,
    },
    Reply {
        status: 409,
        meaning: "The upload continues at another offset.",
        headers: &[UPLOAD_OFFSET],
        content: Content::Problem,
    },
];
/// The response if a package is missing or incomplete.
pub const ABSENT: &[Reply] = &[Reply {
    status: 404,
    meaning: "The package is missing or incomplete.",
    headers: &[UPLOAD_OFFSET],
    content: Content::Nothing,
}];
/// The response to a request for the rest of a package.
pub const PARTIAL: &[Reply] =
    &[Reply { status: 206, meaning: "The requested part.", headers: &["content-range"], content: Content::Octets }];

/// Check whether a package is stored.
pub const LOOK_UP: Endpoint<Digest, NoQuery, (), ()> =
    Endpoint::head("/v1/packages/{digest}", "look up the package", "Check whether a package is stored")
        .access(SENDERS)
        .or(ABSENT)
        .success_status(200);

/// Download a package, or the rest of it.
pub const DOWNLOAD: Endpoint<Digest, NoQuery, (), Octets> =
    Endpoint::get("/v1/packages/{digest}", "download the package", "Download a package, or the rest of it")
        .access(TRANSFER_NODES)
        .long_running()
        .headers(&[RequestHeader { name: "range", is_required: false }])
        .or(PARTIAL);

/// Upload a package, or the part of it that starts at `Upload-Offset`.
pub const UPLOAD: Endpoint<Digest, NoQuery, Octets, ()> = Endpoint::put(
    "/v1/packages/{digest}",
    "upload the package",
    "Upload a package, or the part of it that starts at `Upload-Offset`",
)
.access(SENDERS)
.long_running()
.headers(UPLOAD_HEADERS)
.or(UPLOAD_REPLIES)
.success_status(200);

/// Ask whether a package may consist of parts.
// Upgrade from format 7: its `pm` and its hearts ask before they pack.
pub const PARTS_SUPPORT: Endpoint<(), NoQuery, (), Json<PartsSupport>> =
    Endpoint::get("/v1/parts", "ask for the format of packages", "Ask whether all nodes can read packages in parts")
        .access(SENDERS);

/// Store a package that consists of uploaded parts.
pub const STORE_PARTS: Endpoint<(), NoQuery, Json<PartList>, Json<StoredParts>> = Endpoint::post(
    "/v1/parts",
    "store the package",
    "Store a package that consists of other packages, or learn which of them must be uploaded first",
)
.access(SENDERS);

/// List the parts of a package.
pub const LIST_PARTS: Endpoint<Digest, NoQuery, (), Json<PartList>> =
    Endpoint::get("/v1/parts/{digest}", "list the parts of the package", "List the parts of a package")
        .access(TRANSFER_NODES);

/// Whether a package may consist of parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartsSupport {
    /// Always true.
    pub is_supported: bool,
}

/// The result of storing a list of parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredParts {
    /// The digest by which a deployment names the package.
    pub digest: Digest,
    /// The parts to upload before sending the list again. The package is stored only if there are none.
    pub missing: Vec<Digest>,
}

/// List the parts of the application's newest source.
pub const SOURCE: Endpoint<ApplicationId, NoQuery, (), Json<SourceView>> = Endpoint::get(
    "/v1/applications/{application}/source",
    "compare the source",
    "List the parts of the application's newest source package",
)
.role(UserRole::Developer)
.linearizable();

/// Upload a package that consists mostly of parts of another source of the application.
pub const ASSEMBLE: Endpoint<(ApplicationId, Digest), NoQuery, Octets, ()> = Endpoint::put(
    "/v1/applications/{application}/source/{digest}",
    "upload what has changed",
    "Upload a package that combines parts of another source of the application with new bytes: \
     a line with a Recipe in JSON, followed by the new bytes",
)
.role(UserRole::Developer)
.long_running()
.without_idempotency_key()
.success_status(201);

/// The largest [`Recipe`] in bytes: enough for a package with changes in ten thousand places.
pub const RECIPE_MAX_BYTES: usize = 1024 * 1024;

/// The source of a version, divided into parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceView {
    /// The digest of the source package.
    pub package: Digest,
    /// The parts, in order and without gaps. Their boundaries depend on the content, so an insertion changes only the
    /// parts around it.
    pub parts: Vec<Part>,
}

/// A part of a package.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Part {
    /// The length in bytes.
    pub length: u64,
    /// The SHA-256 of the part's bytes.
    pub digest: Digest,
}

/// How to assemble a package.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Recipe {
    /// The source from which pieces are copied.
    pub base: Digest,
    /// The pieces, in order.
    pub pieces: Vec<RecipeChunk>,
}

/// A piece of a package.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Piece")]
pub struct RecipeChunk {
    /// The offset in the base; omitted for new bytes, which follow the recipe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<u64>,
    /// The length in bytes.
    pub length: u64,
}

impl Recipe {
    /// Assembles `wanted` from the parts of `base` wherever possible.
    pub fn of(base: &SourceView, wanted: &[Part]) -> Self {
        let mut offsets = BTreeMap::new();
        let mut end: u64 = 0;
        for part in &base.parts {
            offsets.insert(&part.digest, end);
            end = end.saturating_add(part.length);
        }

        let mut pieces: Vec<RecipeChunk> = Vec::new();
        for Part { length, digest } in wanted {
            let at = offsets.get(digest).copied();
            match pieces.last_mut() {
                Some(last) if last.is_followed_by(at) => {
                    last.length = last.length.saturating_add(*length);
                }
                Some(_) | None => pieces.push(RecipeChunk { at, length: *length }),
            }
        }

        Self { base: base.package.clone(), pieces }
    }

    /// The size of the assembled package in bytes.
    pub fn length(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.length).fold(0, u64::saturating_add)
    }

    /// The number of new bytes to send.
    pub fn sent(&self) -> u64 {
        self.pieces.iter().filter(|piece| piece.at.is_none()).map(|piece| piece.length).fold(0, u64::saturating_add)
    }
}

impl RecipeChunk {
    /// True if bytes at `at` can extend this piece.
    fn is_followed_by(self, at: Option<u64>) -> bool {
        match (self.at, at) {
            (None, None) => true,
            (Some(begin), Some(at)) => begin.saturating_add(self.length) == at,
            (None, Some(_)) | (Some(_), None) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(name: &str) -> Part {
        Part { length: 10, digest: Digest::of(name.as_bytes()) }
    }

    #[test]
    fn only_new_chunks_are_uploaded() {
        let base = SourceView { package: Digest::of(b"before"), parts: ["a", "b", "c", "d"].map(part).into() };

        let recipe = Recipe::of(&base, &["a", "b", "x", "y", "d", "a"].map(part));

        let pieces = recipe.pieces.iter().map(|piece| (piece.at, piece.length));
        let expected = [(Some(0), 20), (None, 20), (Some(30), 10), (Some(0), 10)];
        assert_eq!(pieces.collect::<Vec<_>>(), expected);
        assert_eq!((recipe.length(), recipe.sent()), (60, 20));
    }
}
