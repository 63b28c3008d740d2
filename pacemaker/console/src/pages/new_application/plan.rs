//! The plan of a deployment as rows. The rows of a new application have fields that correct them.

use common::manifest::service::KINDS;
use common::plan::{PlanItem, PlanItemKind, PlanTopic};
use maud::{Html, html};

use super::Source;
use super::submission::Submission;
use crate::fields::field;
use crate::page::{EMPTY, is_blank, sentence};

/// The rows in their order.
const TOPICS: [(PlanTopic, &str); 6] = [
    (PlanTopic::Language, "Language"),
    (PlanTopic::Build, "Build"),
    (PlanTopic::Start, "Start"),
    (PlanTopic::Database, "Database"),
    (PlanTopic::Files, "Kept files"),
    (PlanTopic::Other, "Variables and more"),
];

/// The conclusions by topic, each with the file that it comes from, and then the warnings and the notices.
pub(in crate::pages) fn rows(plan: &[PlanItem], form: Option<&Submission>) -> Html {
    let rows = TOPICS.into_iter().filter_map(|(topic, label)| {
        let is_on_topic =
            |item: &&PlanItem| item.kind == PlanItemKind::Conclusion && item.topic.unwrap_or(PlanTopic::Other) == topic;
        let items: Vec<_> = plan.iter().filter(is_on_topic).collect();
        let fields = form.map_or(EMPTY, |form| corrections(topic, form));
        if items.is_empty() && is_blank(&fields) {
            return None;
        }

        Some(html! {
            dt { (label) }
            dd {
                @for item in items {
                    div {
                        (without_stop(&item.text))
                        @if let Some(file) = &item.file { " " span .tag { (file) } }
                    }
                }
                @if !is_blank(&fields) { div .fields .across { (fields) } }
            }
        })
    });

    html! { dl .plan { @for row in rows { (row) } } (notes(plan)) }
}

/// Formats a conclusion without a full stop, because it is not a sentence, and often ends with a command.
fn without_stop(text: &str) -> Html {
    sentence(&format!("{text} "))
}

/// The warnings and the notices among these items.
pub(in crate::pages) fn notes(items: &[PlanItem]) -> Html {
    let of_kind = |kind| items.iter().filter(move |item| item.kind == kind);
    html! {
        @for item in of_kind(PlanItemKind::Warning) {
            p .note { b { "Warning: " } (sentence(&item.to_string())) }
        }
        @if of_kind(PlanItemKind::Notice).next().is_some() {
            ul .effects .hint {
                @for item in of_kind(PlanItemKind::Notice) { li { (sentence(&item.to_string())) } }
            }
        }
    }
}

/// The fields for what a row lacks, or has wrong.
fn corrections(topic: PlanTopic, form: &Submission) -> Html {
    let filled_field = |label, name| field(label, name).value(form.values.get(name));
    let databases = KINDS.iter().filter_map(|kind| Some((kind.plugin, kind.database.as_ref()?.title)));

    html! {
        @match topic {
            PlanTopic::Language if ![Source::Compose, Source::Image].contains(&form.source) => {
                (filled_field("Use this version instead", "versions")
                    .placeholder("As the project says")
                    .hint("Such as python 3.12, or node 24."))
            }
            // The services of a compose file have their own names, commands and ports.
            PlanTopic::Start if form.source != Source::Compose => {
                (filled_field("Use this command instead", "command")
                    .placeholder("As the project says")
                    .hint("Only for the process web. Write $PORT for its port."))
                (filled_field("Port", "port")
                    .input("number")
                    .placeholder("Any")
                    .hint("Only for a program with a fixed port."))
            }
            PlanTopic::Database => {
                (filled_field("Add a database", "database")
                    .choice([("", "Only what the project needs")].into_iter().chain(databases)))
            }
            PlanTopic::Other => div .whole {
                (filled_field("Variables", "variables")
                    .lines(2)
                    .placeholder("NAME=value")
                    .hint("One per line. They are stored as secrets."))
            },
            _ => {}
        }
    }
}
