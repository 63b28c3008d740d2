//! Quotes user input in messages.

use super::limits::{ADVICE_CHARACTERS, EXCERPT_CHARACTERS};

/// `text` in backquotes, shortened, with control characters escaped.
pub(super) fn excerpt(text: &str) -> String {
    truncate(text, EXCERPT_CHARACTERS)
}

/// Like [`excerpt`], for text that the user should write. It is only shortened if too long to copy by hand.
pub(super) fn advice(text: &str) -> String {
    truncate(text, ADVICE_CHARACTERS)
}

fn truncate(text: &str, max_characters: usize) -> String {
    let mut quoted = String::from("`");
    for (index, character) in text.chars().enumerate() {
        if index >= max_characters {
            quoted.push('…');
            break;
        }
        if character.is_control() {
            quoted.extend(character.escape_default());
        } else {
            quoted.push(character);
        }
    }

    quoted.push('`');
    quoted
}
