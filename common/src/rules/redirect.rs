//! A line in the format of `_redirects`, for routers and for the static runtime.

use std::cmp::Reverse;

use crate::url_path::{PathPattern, encode, names};

/// The longest target. Few servers accept a longer URL.
const TARGET_MAX_BYTES: usize = 16 * 1024;

/// A line that still matches its own target after this many redirects is taken to be endless.
const HOPS_MAX: usize = 8;

/// A line such as `/old/* /new/:splat 301`.
#[derive(Debug)]
pub struct Redirect {
    from: PathPattern,
    to: String,
    /// The status of the response. With 200 and 404, the target is a file to serve.
    pub status: u16,
    /// True if the line applies even if there is a file.
    pub is_forced: bool,
}

impl Redirect {
    /// Parses a line; none if it is empty or a comment.
    ///
    /// # Errors
    /// The reason, which completes "the line …".
    pub fn parse(line: &str) -> Result<Option<Self>, &'static str> {
        // A target may contain `#`, so only a word that begins with `#` starts a comment.
        let mut fields = line.split_whitespace().take_while(|word| !word.starts_with('#')).fuse();
        let Some(from) = fields.next() else {
            return Ok(None);
        };
        let to = fields.next().ok_or("is not a line such as `/old /new 301`")?;
        let code = fields.next().unwrap_or("301");
        let Ok(status @ (200 | 301..=303 | 307 | 308 | 404)) = code.trim_end_matches('!').parse() else {
            return Err("has conditions or a status that this server does not support");
        };

        if !from.starts_with('/') || fields.next().is_some() {
            return Err("has conditions that this server does not support");
        }
        if has_unsupported_placeholder(from) {
            return Err("has a `*` before another name, or a `:name` that is only part of one, which this server \
                 does not support");
        }
        if to.contains(|character: char| character.is_ascii_control()) {
            return Err("has a character that is invalid in URLs");
        }

        let redirect = Self { from: PathPattern::of(from), to: to.to_owned(), status, is_forced: code.ends_with('!') };
        if !redirect.is_redirect() && !to.starts_with('/') {
            return Err("requests pages from another server");
        }
        Ok(Some(redirect))
    }

    /// True if the client is sent to the target.
    pub fn is_redirect(&self) -> bool {
        (300..400).contains(&self.status)
    }

    /// True if the target ends with the rest of the request's path.
    pub fn ends_with_splat(&self) -> bool {
        self.to.ends_with(":splat")
    }

    /// True if the line keeps matching its own targets, like `/help/* /help/v2/:splat`.
    pub fn is_endless(&self) -> bool {
        let follow = |to: String, _| self.substitute(&names(local_path(&to)?));
        self.is_redirect() && (0..HOPS_MAX).try_fold(self.to.clone(), follow).is_some()
    }

    /// The target for the decoded names of a path; none if they do not match, or would be redirected forever.
    pub fn target(&self, names: &[String]) -> Option<String> {
        let target = self.substitute(names)?;

        let has_arrived = |path: &str| PathPattern::of(&path.replace(":splat", "*")).find(names).is_some();
        if self.is_endless() && local_path(&self.to).is_some_and(has_arrived) {
            return None;
        }
        Some(target)
    }

    fn substitute(&self, names: &[String]) -> Option<String> {
        let mut values = self.from.find(names)?;
        // Replace the longest names first, because `:id` is also the beginning of `:idea`.
        values.sort_by_key(|(name, _)| Reverse(name.len()));

        // Substitute in one pass, because a value may look like a placeholder.
        let mut pieces = self.to.split(':');
        let mut to = pieces.next()?.to_owned();
        for piece in pieces {
            let substituted = values.iter().find_map(|(name, value)| Some([value.as_str(), piece.strip_prefix(name)?]));
            to.extend(substituted.unwrap_or([":", piece]));
            if to.len() > TARGET_MAX_BYTES {
                return None;
            }
        }

        // A visitor must not be able to choose another server.
        if to.starts_with("//") && !self.to.starts_with("//") {
            to = format!("/{}", to.trim_start_matches('/'));
        }

        let path = to.split(['?', '#']).next().unwrap_or_default();
        let parts = path.split('/').filter(|part| !part.is_empty());
        let is_loop = self.is_redirect() && to.starts_with('/') && parts.eq(names.iter().map(|name| encode(name)));
        (!is_loop).then_some(to)
    }
}

/// True if a pattern has a `*` before another name, or a `:name` that is only part of a name.
fn has_unsupported_placeholder(pattern: &str) -> bool {
    let is_name_character = |character: char| character.is_alphanumeric() || "_-".contains(character);
    let has_partial_name =
        pattern.split('/').filter_map(|part| part.strip_prefix(':')).any(|name| !name.chars().all(is_name_character));
    let has_inner_star =
        pattern.split_once('*').is_some_and(|(_, rest)| rest.trim_end_matches('/').contains(['/', '*']));

    has_partial_name || has_inner_star
}

/// The path of a target on the same hostname.
fn local_path(target: &str) -> Option<&str> {
    let path = target.split(['?', '#']).next()?;
    (path.starts_with('/') && !path.starts_with("//") && !path.starts_with("/\\")).then_some(path)
}

/// Puts the path at which a site is mounted before a target on that site.
pub fn with_prefix(prefix: &str, target: &str) -> String {
    let prefix = if local_path(target).is_some() { local_path(prefix).unwrap_or_default() } else { "" };
    format!("{}{target}", prefix.trim_end_matches('/'))
}

/// Adds the query of a request to a target that has none.
pub fn with_query(target: &str, query: Option<&str>) -> String {
    let Some(query) = query else {
        return target.to_owned();
    };
    if target.contains('?') {
        return target.to_owned();
    }

    match target.split_once('#') {
        None => format!("{target}?{query}"),
        Some((address, fragment)) => format!("{address}?{query}#{fragment}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_that_matches_its_own_target_redirects_only_once() {
        let parse = |line| Redirect::parse(line).unwrap().unwrap();
        let endless = parse("/help/* /help/v2/:splat");

        assert!(endless.is_endless());
        assert_eq!(endless.target(&names("/help/a")).unwrap(), "/help/v2/a");
        assert_eq!(endless.target(&names("/help/v2/a")), None);
        for line in ["/a/* /a/index", "/a/* /:splat", "/* https://a.test/:splat", "/* /a/:splat 200"] {
            assert!(!parse(line).is_endless(), "{line}");
        }
    }
}
