//! The patterns of `<Files>` and `<FilesMatch>`.

use fancy_regex::{Regex, RegexBuilder};

/// How many steps a match may take. Realistic patterns need some hundreds.
const STEPS_MAX: usize = 100_000;

/// A regular expression in Apache's syntax, with look-around.
pub(super) fn regex(text: &str) -> Option<Regex> {
    RegexBuilder::new(text).backtrack_limit(STEPS_MAX).build().ok()
}

/// A pattern with `*`, `?` and `[…]`.
pub(super) fn wildcard(text: &str) -> Option<Regex> {
    let mut pattern = String::from("(?s)^");
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let set_end = if first == '[' { rest.find(']') } else { None };
        let (part, after) = rest.split_at(set_end.map_or_else(|| first.len_utf8(), |end| end + 1));
        rest = after;
        match part {
            "*" => pattern.push_str(".*"),
            "?" => pattern.push('.'),
            _ if set_end.is_some() => pattern.push_str(&part.replacen("[!", "[^", 1)),
            _ => pattern.push_str(&fancy_regex::escape(part)),
        }
    }
    pattern.push('$');
    regex(&pattern)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_match_whole_names() {
        for (pattern, name, is_match) in [
            ("*.ini", "a.ini", true),
            ("*.ini", "a.ini.txt", false),
            ("a?[0-9].[!t]*", "ab1.db", true),
            ("a?[0-9].[!t]*", "ab1.txt", false),
            ("config.yml", "configXyml", false),
        ] {
            let matches = wildcard(pattern).unwrap().is_match(name).unwrap();
            assert_eq!(matches, is_match, "{pattern} {name}");
        }
    }
}
