//! Packages that consist of parts: storing their lists, and giving them to nodes.
//!
//! Deploying a list reveals the files of its parts. So a part that the caller may not use counts as missing, whether or
//! not the cluster has it.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::api::NoQuery;
use common::api::packages::{PartsSupport, StoredParts};
use common::assignment::PackageReference;
use common::digest::Digest;
use common::parts::PartList;
use pacemaker_core::command::{Command, CommitParts};
use pacemaker_core::packages::parts::check_list;
use pacemaker_views::packages::stored::forbidden_packages;

use super::{committed_size, is_lost, may_use, not_found, propose, propose_as};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::Call;
use crate::http::error::{ApiResult, Failure};

/// Says that every node can read parts.
// Upgrade from format 7: its `pm` asks before it uploads parts.
pub(super) async fn support(_: Arc<Api>, _: Call) -> ApiResult<PartsSupport> {
    Ok(PartsSupport { is_supported: true })
}

/// Commits a list, unless parts must be uploaded first.
pub(super) async fn store(api: Arc<Api>, call: Call<(), NoQuery, PartList>) -> ApiResult<StoredParts> {
    let list = call.body;
    check_list(&list)?;
    // The parts may have been uploaded a moment ago, through another pacemaker.
    api.catch_up().await;

    let digest = list.reference().digest;
    let missing = missing_parts(&api, &call.caller, &list).await?;
    if missing.is_empty() {
        let uploader = if may_use(&api, &call.caller, &digest).await { None } else { call.caller.author() };
        propose_as(&api, Command::CommitParts(CommitParts { list }), uploader).await?;
    }
    Ok(StoredParts { digest, missing })
}

pub(super) async fn list(api: Arc<Api>, call: Call<Digest>) -> ApiResult<PartList> {
    known_list(&api, &call.path).await
}

/// The list of a package. Fails if the pacemakers have lost one of its parts, so that it is uploaded again.
pub(super) async fn intact_list(api: &Api, digest: &Digest) -> ApiResult<PartList> {
    let list = known_list(api, digest).await?;
    for part in &list.parts {
        if is_lost(api, &part.digest).await? {
            return Err(not_found(digest, 0));
        }
    }
    Ok(list)
}

/// Starts the grace period of a package again, because it may be deployed next. Returns its size.
pub(super) async fn renew(api: &Api, digest: &Digest) -> ApiResult<u64> {
    let list = intact_list(api, digest).await?;
    let size = list.reference().size;
    propose(api, Command::CommitParts(CommitParts { list })).await?;
    Ok(size)
}

/// The failure for a request for the bytes of a package that is only a list of parts.
pub(super) fn not_an_archive(digest: &Digest) -> Failure {
    Failure::not_found(
        "package_not_found",
        format!("Package {digest} consists of parts: /v1/parts/{digest} lists them."),
    )
}

async fn missing_parts(api: &Api, caller: &Caller, list: &PartList) -> ApiResult<Vec<Digest>> {
    let forbidden = match caller.user() {
        Some(user) => {
            let digests = list.parts.iter().map(|part| &part.digest).collect();
            api.read(|state| forbidden_packages(state, &user.holder, digests))
        }
        None => BTreeSet::new(),
    };

    let mut missing = Vec::new();
    for PackageReference { digest, size } in &list.parts {
        let is_committed = committed_size(api, digest) == Some(*size);
        if forbidden.contains(digest) || !is_committed || is_lost(api, digest).await? {
            missing.push(digest.clone());
        }
    }
    Ok(missing)
}

async fn known_list(api: &Api, digest: &Digest) -> ApiResult<PartList> {
    if committed_size(api, digest).is_none() {
        // The package may have been committed a moment ago, through another pacemaker.
        api.proposer.barrier().await?;
    }

    let parts: Vec<PackageReference> = api.read(|state| {
        let reference =
            |part: &Digest| Some(PackageReference { digest: part.clone(), size: state.packages().get(part)?.size });
        state.parts_of(digest).iter().filter_map(reference).collect()
    });
    if parts.is_empty() {
        return Err(not_found(digest, 0));
    }
    Ok(PartList { parts })
}
