//! Messages of the API, as text for a page.

use maud::{Markup, html};

use crate::labels::{capitalized, changed_variables};

/// Formats an error of the API as a sentence: it starts in lower case, and has names in backticks.
pub(crate) fn sentence(text: &str) -> Markup {
    let mut sentence = capitalized(text);
    if sentence.ends_with(|last: char| last.is_alphanumeric() || matches!(last, '`' | ')')) {
        sentence.push('.');
    }
    let mut parts = sentence.split('`');
    html! {
        (parts.next().unwrap_or_default())
        @while let Some(name) = parts.next() {
            @match parts.next() {
                Some(after) => { code { (name) } (after) },
                None => { "`" (name) },
            }
        }
    }
}

/// Says why the value of a field was not accepted. The script puts this below that field, and keeps the input.
pub(crate) fn field_error(field: &str, reason: &str) -> Markup {
    html! { p .trouble .refusal role="alert" data-field=(field) { (sentence(reason)) } }
}

/// The longest text that is shown unfolded: about two lines.
const UNFOLDED_MAX_CHARACTERS: usize = 160;

/// Formats a text as a sentence. A long one is folded away behind its beginning, or the number of its variables.
pub(crate) fn folded(text: &str) -> Markup {
    let summary = match changed_variables(text).len() {
        count @ 4.. => format!("Changed {count} variables"),
        _ if text.chars().count() > UNFOLDED_MAX_CHARACTERS => {
            let start = text.chars().take(UNFOLDED_MAX_CHARACTERS / 2);
            format!("{}…", start.collect::<String>())
        }
        _ => return html! { div { (sentence(text)) } },
    };
    html! { details .folded { summary { (sentence(&summary.replace('`', ""))) } (sentence(text)) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_messages_are_rendered_as_sentences_with_code_spans() {
        for (text, expected) in [
            ("there is no `a<b`", "There is no <code>a&lt;b</code>."),
            (
                "`a` and `b` differ",
                "<code>a</code> and <code>b</code> differ.",
            ),
            ("one ` alone", "One ` alone."),
            ("", ""),
        ] {
            assert_eq!(sentence(text).into_string(), expected);
        }
    }
}
