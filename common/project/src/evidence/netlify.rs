//! `netlify.toml`: the directory that a static site publishes.

use crate::formats::toml::toml_text;
use crate::source::Source;

pub(crate) const NETLIFY: &str = "netlify.toml";

/// The directory that `netlify.toml` publishes, unless it is `.next`, which needs a server.
pub(crate) fn publish_dir(source: &Source<'_>) -> Option<String> {
    let text = source.text(NETLIFY)?;
    // With another base, the project is in that directory.
    let is_at_root = build_setting(&text, "base").is_none_or(|base| base.trim_matches(['.', '/']).is_empty());
    if !is_at_root {
        return None;
    }

    let root = build_setting(&text, "publish")?;
    let root = root.trim_start_matches("./").trim_matches('/');
    (root != ".next").then(|| if root.is_empty() { "." } else { root }.to_owned())
}

/// A setting of the build in the text of `netlify.toml`. The context for production replaces the general setting.
pub(crate) fn build_setting(text: &str, key: &str) -> Option<String> {
    toml_text(text, &["context", "production", key]).or_else(|| toml_text(text, &["build", key]))
}
