//! The hashed files of earlier releases, which tabs that were opened before a deployment still ask for.
//!
//! ```text
//! a heart: finds them in a running release, and links them ◄── a router: asks when the current release lacks one
//! the log: records the release and its nodes when it is replaced ──► the routing table
//! ```

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::Digest;
use crate::id::{ApplicationId, InstanceTypeName, NodeId};
use crate::time::{Span, Timestamp};

/// How long the files of a release are served after it was replaced. Few tabs are used after a longer time.
pub const SERVED_FOR: Span = Span::seconds(24 * 3_600);

/// The largest file that is served. A router has it in memory while it sends it.
pub const FILE_MAX_BYTES: u64 = 32 << 20;

/// The route of a heart with the paths of a release's files. With `?path=`, it responds with one of them.
pub const ASSETS_PATH: &str = "/v1/node/assets/{application}/{package}/{type}";

const CODE_EXTENSIONS: [&str; 4] = ["js", "mjs", "css", "wasm"];
const FONT_EXTENSIONS: [&str; 5] = ["woff2", "woff", "ttf", "otf", "eot"];
const PICTURE_EXTENSIONS: [&str; 8] = ["svg", "png", "jpg", "jpeg", "gif", "webp", "avif", "ico"];

/// The directories in which a framework puts only files whose paths change with their content.
const HASHED_DIRECTORIES: [&str; 5] = ["/.next/static/", "/_next/static/", "/_app/immutable/", "/_nuxt/", "/_astro/"];

/// The shortest hash of webpack, Rails and Django, and the length of those of Vite and esbuild.
const HASH_LENGTH: usize = 8;

/// The files that one type had in one release, and the hearts that have them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssetSource {
    /// The application.
    pub application: ApplicationId,
    /// The type that has served the files.
    pub instance_type: InstanceTypeName,
    /// The release's package.
    pub package: Digest,
    /// The nodes, each with the URL of its API.
    pub hearts: Vec<(NodeId, String)>,
    /// The time until which the files are served.
    pub until: Timestamp,
}

/// The kinds of files that pages load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AssetKind {
    /// A script or a style sheet.
    Code,
    /// A font.
    Font,
    /// A picture.
    Picture,
}

impl AssetKind {
    /// The kind of the file at a path. A source map is none of them.
    pub fn of(path: &str) -> Option<Self> {
        let (_, extension) = path.rsplit_once('.')?;
        [(Self::Code, &CODE_EXTENSIONS[..]), (Self::Font, &FONT_EXTENSIONS), (Self::Picture, &PICTURE_EXTENSIONS)]
            .into_iter()
            .find(|(_, extensions)| extensions.iter().any(|known| known.eq_ignore_ascii_case(extension)))
            .map(|(kind, _)| kind)
    }
}

/// True for a script, style sheet, font or picture whose path has a hash of its content.
pub fn is_hashed(path: &str) -> bool {
    let Some(kind) = AssetKind::of(path) else {
        return false;
    };
    if HASHED_DIRECTORIES.iter().any(|directory| format!("/{path}").contains(directory)) {
        return true;
    }

    let name = path.rsplit('/').next().unwrap_or(path);
    let (stem, _) = name.rsplit_once('.').unwrap_or_default();
    has_hexadecimal_hash(stem, kind) || has_short_hash(stem, kind)
}

/// True for names such as `main.3f2a9c1b.chunk` and `application-3f2a9c1b`.
fn has_hexadecimal_hash(stem: &str, kind: AssetKind) -> bool {
    let is_hash = |word: &str| {
        let is_hexadecimal = word.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        // Some hashes have only digits, but so has the date in `photo-20270109`.
        let may_be_date = kind == AssetKind::Picture
            && word.bytes().all(|byte| byte.is_ascii_digit())
            && !stem.ends_with(&format!(".{word}"));
        word.len() >= HASH_LENGTH && is_hexadecimal && !may_be_date
    };
    stem.split(['.', '-', '_', '~']).any(is_hash)
}

/// True for names such as `index-B3x_aQ9z`, whose hash is in Base64 or Base32.
fn has_short_hash(stem: &str, kind: AssetKind) -> bool {
    let split = stem.len().checked_sub(HASH_LENGTH).and_then(|start| stem.split_at_checked(start));
    let Some((_, hash)) = split.filter(|(name, _)| name.ends_with(['-', '.'])) else {
        return false;
    };

    let is_base64 = hash.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_');
    let has_capital = hash.bytes().any(|byte| byte.is_ascii_uppercase());
    let has_inner_digit = hash.trim_end_matches(|last: char| !last.is_ascii_alphabetic()).contains(char::is_numeric);
    // The names of scripts rarely end with words such as these, but `Roboto-SemiBold` and `logo-DarkMode` are usual.
    let is_words = kind != AssetKind::Code
        && hash
            .split(char::is_uppercase)
            .skip(1)
            .all(|rest| rest.bytes().take_while(u8::is_ascii_lowercase).count() > 2);

    is_base64 && (has_inner_digit || (has_capital && !is_words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_of_the_usual_bundlers_are_recognized() {
        for path in [
            "dist/assets/index-B3x_aQ9z.js",
            "dist/assets/chart-Babcdefg.js",
            "dist/assets/chart-a1bcde-g.js",
            "dist/assets/logo-CHdo91hT.svg",
            "dist/assets/logo-BxQwErTy.png",
            "browser/chunk-KLMNOPQR.js",
            "build/static/js/main.3f2a9c1b.chunk.js",
            "public/assets/application-12345678.css",
            "staticfiles/admin/img/search.123456789012.svg",
            "staticfiles/fonts/Inter.0a1b2c3d4e5f.woff2",
            ".next/static/Xy1/_buildManifest.js",
            ".output/public/_nuxt/abcdefgh.js",
        ] {
            assert!(is_hashed(path), "{path}");
        }
    }

    #[test]
    fn source_maps_data_and_ordinary_names_are_not_hashed() {
        for path in [
            "dist/assets/index-B3x_aQ9z.js.map",
            ".next/static/chunks/3f2a9c1b3f2a9c1b.js.map",
            "dist/export-3f2a9c1b.json",
            "dist/index-B3x_aQ9z.html",
            "js/jquery-3.7.1.min.js",
            "js/admin-settings.js",
            "js/MyButton.js",
            "img/photo-20270109.jpg",
            "img/logo-DarkMode.png",
            "img/logo-team2027.png",
            "fonts/Roboto-SemiBold.woff2",
            "img/größe-äöüäöüäö.png",
        ] {
            assert!(!is_hashed(path), "{path}");
        }
    }
}
