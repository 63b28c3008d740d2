//! Messages of the API, as text for a page.

use common::id::ApplicationId;
use maud::{Html, html};

use crate::labels::{capitalized, wrapping};

/// The console's equivalents of `pm` verbs: the verbs, the label in the console, and the path relative to the
/// application's path.
const VERB_EQUIVALENTS: [(&str, &str, &str); 10] = [
    ("env", "Variables", "/variables"),
    ("service", "Data", "/data"),
    ("set keep", "Settings", "/configuration"),
    ("domain", "Domains", "/domains"),
    ("access maintenance", "Access", "/access"),
    ("cron", "Workers and crons", "/background"),
    ("logs", "Logs", "/logs"),
    ("run", "Terminal", "/terminal"),
    ("status why scale start", "Overview", ""),
    ("rollback release", "Deployments", "/deployments"),
];

/// Formats an error of the API, which starts in lower case and has names in backticks, as a sentence.
pub(crate) fn sentence(text: &str) -> Html {
    with_code(text, |_| None)
}

/// Formats advice as a sentence, with controls in place of `pm` commands. Given an application, the controls are links.
pub(crate) fn advice(text: &str, application: Option<ApplicationId>) -> Html {
    with_code(text, |command| {
        if command.starts_with("pm cluster bucket") {
            return Some(html! { a href="/admin/backups" { "A backup bucket" } });
        }

        let Control { label, path } = control(command)?;
        Some(html! {
            @if let Some(id) = application {
                a href={ "/apps/" (id) (path) } { (label) }
            } @else {
                b { (label) }
            }
        })
    })
}

/// The place in the console that does what a `pm` command does.
pub(crate) struct Control {
    pub(crate) label: String,
    /// The path below the application's page.
    pub(crate) path: String,
}

/// The control for the first command in `text`.
pub(crate) fn control_in(text: &str) -> Option<Control> {
    text.split('`').skip(1).step_by(2).find_map(control)
}

fn control(command: &str) -> Option<Control> {
    let mut words = command.strip_prefix("pm ")?.split(' ');
    let verb = words.next()?;
    let (_, label, path) =
        VERB_EQUIVALENTS.iter().find(|(verbs, ..)| verbs.split(' ').any(|candidate| candidate == verb))?;

    // The remaining words are a second verb, if any, the application, and then the values that the user must enter.
    let values: Vec<&str> = match verb {
        "env" => words.skip(2).take_while(|word| !word.starts_with('-')).collect(),
        "keep" | "set" | "scale" => words.skip(1).take_while(|word| !word.starts_with('-')).collect(),
        "run" => words.skip_while(|word| *word != "--").skip(1).collect(),
        _ => Vec::new(),
    };

    let variable = if verb == "env" { values.first() } else { None };
    let name = variable.map(|name| [("name", name.split('=').next())]);
    let query = name.and_then(|name| serde_urlencoded::to_string(name).ok());
    let path = query.map_or_else(|| (*path).to_owned(), |query| format!("{path}?{query}"));
    let label = if values.is_empty() { (*label).to_owned() } else { format!("{label} ({})", values.join(" ")) };

    Some(Control { label, path })
}

/// Formats a sentence, and each part in backticks as code, unless `replace` has something else for it.
fn with_code(text: &str, replace: impl Fn(&str) -> Option<Html>) -> Html {
    let mut sentence = capitalized(text);
    if sentence.ends_with(|last: char| last.is_alphanumeric() || matches!(last, '`' | ')')) {
        sentence.push('.');
    }

    let mut rest = sentence.as_str();
    let mut parts = Vec::new();
    while let Some((before, tail)) = rest.split_once('`')
        && let Some((name, after)) = tail.split_once('`')
    {
        let before_run = before.strip_suffix("run ").or_else(|| before.strip_suffix("Run "));
        parts.push(match (replace(name), before_run) {
            (Some(control), Some(start)) => {
                html! { (start) @if before.ends_with("Run ") { "Use " } @else { "use " } (control) }
            }
            (Some(control), None) => html! { (before) (control) },
            (None, _) => html! { (before) code { (wrapping(name)) } },
        });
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

    #[test]
    fn advice_names_controls_where_the_console_has_them() {
        let text = "it needs a key: run `pm env set shop A B --workspace x`, or `pm init`";

        assert_eq!(
            advice(text, Some(ApplicationId(7))).into_string(),
            r#"It needs a key: use <a href="/apps/7/variables?name=A">Variables (A B)</a>, or <code>pm init</code>."#
        );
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
