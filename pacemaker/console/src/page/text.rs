//! Messages of the API, as text for a page.

use maud::{Html, html};

use crate::labels::{capitalized, wrapping};

/// Formats a message of the API, which starts in lower case and has names and commands in backticks, as a sentence.
pub(crate) fn sentence(text: &str) -> Html {
    let mut sentence = capitalized(text);
    if sentence.ends_with(|last: char| last.is_alphanumeric() || matches!(last, '`' | ')')) {
        sentence.push('.');
    }

    let mut rest = sentence.as_str();
    let mut parts = Vec::new();
    while let Some((before, tail)) = rest.split_once('`')
        && let Some((name, after)) = tail.split_once('`')
    {
        parts.push(html! { (before) code { (wrapping(name)) } });
        rest = after;
    }

    html! { @for part in parts { (part) } (rest) }
}

/// Says why the value of a field was not accepted. The script puts this below that field, and keeps the input.
pub(crate) fn field_error(field: &str, reason: &str) -> Html {
    html! { p .trouble .refusal role="alert" data-field=(field) { (sentence(reason)) } }
}

/// The longest text that is shown unfolded: about two lines.
const UNFOLDED_MAX_CHARACTERS: usize = 160;

/// Formats `text` as a sentence. If it is long, it is collapsed so that only its beginning shows.
pub(crate) fn folded(text: &str) -> Html {
    if text.chars().count() <= UNFOLDED_MAX_CHARACTERS {
        return html! { div { (sentence(text)) } };
    }

    let start: String = text.chars().take(UNFOLDED_MAX_CHARACTERS / 2).collect();
    let summary = format!("{start}…");
    html! { details .folded { summary { (sentence(&summary.replace('`', ""))) } (sentence(text)) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// C19
    #[test]
    fn commands_in_advice_stay_as_they_are() {
        let text = "the application is stopped: `pm start shop` starts it";

        assert_eq!(sentence(text).into_string(), "The application is stopped: <code>pm start shop</code> starts it.");
    }

    #[test]
    fn api_messages_are_rendered_as_sentences_with_code_spans() {
        for (text, expected) in [
            ("there is no `a<b`", "There is no <code>a&lt;b</code>."),
            ("`a` and `b` differ", "<code>a</code> and <code>b</code> differ."),
            ("one ` alone", "One ` alone."),
            ("", ""),
        ] {
            assert_eq!(sentence(text).into_string(), expected);
        }
    }
}
