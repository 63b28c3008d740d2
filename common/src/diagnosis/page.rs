//! Finds the style sheets and scripts without which a page does not work.

use crate::pattern::{capture, compile, pattern};

/// The references of a page, as they are written.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PageLinks {
    /// The URL to which the other references are relative, if the page names one.
    pub base: Option<String>,
    /// The page's style sheets and scripts, each once.
    pub files: Vec<String>,
}

/// Reads the references of an HTML page. References in comments and inside of scripts do not count.
pub fn page_links(page: &str) -> PageLinks {
    let tags = pattern!(r"(?is)<!--.*?-->|<(script)\b([^>]*)>.*?</script|<(link|base)\b([^>]*)>");
    let [href, src, rel] =
        ["href", "src", "rel"].map(|name| compile(&format!(r#"(?i)\s{name}\s*=\s*(?:"([^"]*)"|'([^']*)'|([^\s>]+))"#)));

    let mut links = PageLinks::default();
    for tag in tags.captures_iter(page) {
        let mut groups = tag.iter().skip(1).flatten().map(|group| group.as_str());
        let name = groups.next().unwrap_or_default().to_ascii_lowercase();
        let attributes = groups.next().unwrap_or_default();
        let value = |attribute| capture(attribute, attributes).map(|value| value.trim().replace("&amp;", "&"));
        let is_needed = || value(&rel).is_some_and(|rel| pattern!(r"(?i)stylesheet|modulepreload").is_match(&rel));

        let file = match name.as_str() {
            "script" => value(&src),
            "link" if is_needed() => value(&href),
            "base" => {
                links.base = links.base.or_else(|| value(&href));
                None
            }
            _ => None,
        };
        if let Some(file) = file.filter(|file| !file.is_empty() && !links.files.contains(file)) {
            links.files.push(file);
        }
    }

    links
}
