//! The lines of a `.htaccess`, and their words.

/// The lines with content, with their numbers. A backslash at the end continues a line.
pub(super) fn lines(text: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    let mut is_continued = false;
    for (number, line) in (1..).zip(text.lines()) {
        let (part, continues) = match line.strip_suffix('\\') {
            Some(part) => (part, true),
            None => (line, false),
        };
        match lines.last_mut() {
            Some((_, previous)) if is_continued => previous.push_str(part),
            _ => lines.push((number, part.to_owned())),
        }
        is_continued = continues;
    }

    lines
        .into_iter()
        .map(|(number, line)| (number, line.trim().to_owned()))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
        .collect()
}

/// Splits a line into words. Quotation marks and backslashes protect spaces. Other backslashes stay, because patterns
/// need them.
pub(super) fn split_words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let quote = Some(first).filter(|first| matches!(first, '"' | '\''));
        let mut word = String::new();
        let mut characters = rest.char_indices().skip(usize::from(quote.is_some())).peekable();
        let mut end = rest.len();

        while let Some((index, character)) = characters.next() {
            let next = characters.peek().map(|(_, next)| *next);
            if character == '\\' && next.is_some() && (next == Some('\\') || next == quote) {
                word.extend(characters.next().map(|(_, next)| next));
            } else if character == '\\' && quote.is_none() && next == Some(' ') {
                word.push_str("\\ ");
                characters.next();
            } else if quote.map_or_else(|| character.is_whitespace(), |quote| character == quote) {
                end = index + character.len_utf8();
                break;
            } else {
                word.push(character);
            }
        }

        words.push(word);
        rest = rest.split_at(end).1.trim_start();
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn word_splitting_preserves_quoted_spaces_and_patterns() {
        for (line, expected) in [
            (r#"Files  "a b.txt""#, vec!["Files", "a b.txt"]),
            (r#"FilesMatch "\.(db|\"x)$""#, vec!["FilesMatch", r#"\.(db|"x)$"#]),
            (r"RewriteCond a ^GET\ /x b", vec!["RewriteCond", "a", r"^GET\ /x", "b"]),
            ("a ''", vec!["a", ""]),
            ("", vec![]),
        ] {
            assert_eq!(split_words(line), expected, "{line}");
        }
    }
}
