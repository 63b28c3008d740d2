//! `netlify.toml`: the directory that a static site publishes.

use crate::formats::toml::toml_text;
use crate::source::Source;

pub(crate) const NETLIFY: &str = "netlify.toml";

/// The directory that `netlify.toml` publishes, unless it is `.next`, which needs a server.
pub(crate) fn publish_dir(source: &Source<'_>) -> Option<String> {
    let text = source.text(NETLIFY)?;
    // With another base, the project is in that directory.
    let is_at_root = toml_text(&text, &["build", "base"]).is_none_or(|base| base.trim_matches(['.', '/']).is_empty());
    if !is_at_root {
        return None;
    }

    let root = toml_text(&text, &["build", "publish"])?;
    let root = root.trim_start_matches("./").trim_matches('/');
    (root != ".next").then(|| if root.is_empty() { "." } else { root }.to_owned())
}
