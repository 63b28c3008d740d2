//! The parts that forms are built from.

use std::fmt::Display;
use std::str::FromStr;

use maud::{Html, Output, ToHtml, html};

use crate::api_calls::{PageResult, Refusal};
use crate::icons::icon;
use crate::page::{confirmation, is_blank};

/// A labeled field of a form.
#[derive(Clone, Debug, Default)]
pub(crate) struct Field<'a> {
    label: &'a str,
    name: &'a str,
    control: Control,
    value: &'a str,
    placeholder: &'a str,
    hint: &'a str,
    is_required: bool,
}

#[derive(Clone, Debug, Default)]
enum Control {
    #[default]
    Text,
    /// An `input` of another type than `text`.
    Input(&'static str),
    Lines(u8),
    Checkbox,
    /// Values with their labels.
    Choice(Vec<(String, String)>),
}

/// A field for one line of text.
pub(crate) fn field<'a>(label: &'a str, name: &'a str) -> Field<'a> {
    Field { label, name, ..Field::default() }
}

impl<'a> Field<'a> {
    /// Sets the value. A checkbox is checked unless the value is empty.
    pub(crate) fn value(self, value: &'a str) -> Self {
        Self { value, ..self }
    }

    pub(crate) fn placeholder(self, placeholder: &'a str) -> Self {
        Self { placeholder, ..self }
    }

    pub(crate) fn hint(self, hint: &'a str) -> Self {
        Self { hint, ..self }
    }

    pub(crate) fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    /// Makes the field an `input` of another type, such as `password` or `file`.
    pub(crate) fn input(self, kind: &'static str) -> Self {
        Self { control: Control::Input(kind), ..self }
    }

    pub(crate) fn lines(self, rows: u8) -> Self {
        Self { control: Control::Lines(rows), ..self }
    }

    pub(crate) fn checkbox(self) -> Self {
        Self { control: Control::Checkbox, ..self }
    }

    /// Makes the field a choice between values, each with its label.
    pub(crate) fn choice(self, options: impl IntoIterator<Item = (impl Display, impl Display)>) -> Self {
        let options = options.into_iter().map(|(value, label)| (value.to_string(), label.to_string()));
        Self { control: Control::Choice(options.collect()), ..self }
    }
}

impl ToHtml for Field<'_> {
    fn append_html_to(&self, output: &mut Output) {
        let Self { label, name, control, value, placeholder, hint, is_required } = self;
        let placeholder = Some(placeholder).filter(|text| !text.is_empty());
        let input = |kind: &str| {
            html! {
                input type=(kind) name=(name) value=(value) placeholder=[placeholder] required[*is_required]
                    step=[(kind == "datetime-local").then_some(1)]
                    autocomplete="off" autocapitalize="none" spellcheck="false";
            }
        };

        output.push(html! {
            div .field {
                @if let Control::Checkbox = control {
                    label .check { input type="checkbox" name=(name) value="yes" checked[!value.is_empty()]; (label) }
                } @else {
                    label {
                        (label)
                        @match control {
                            Control::Text | Control::Checkbox => (input("text")),
                            Control::Input(kind) => (input(kind)),
                            Control::Lines(rows) => textarea name=(name) rows=(rows) placeholder=[placeholder]
                                required[*is_required] autocomplete="off" autocapitalize="none" spellcheck="false" {
                                (value)
                            },
                            Control::Choice(options) => select name=(name) {
                                @for (option, text) in options {
                                    option value=(option) selected[option == value] { (text) }
                                }
                            },
                        }
                    }
                }
                @if !hint.is_empty() { small { (hint) } }
            }
        });
    }
}

/// A form with these fields and one button.
pub(crate) fn fields_form(path: &str, button: &str, fields: &[Field<'_>]) -> Html {
    html! {
        form .fields .across method="post" action=(path) {
            @for field in fields { (field) }
            div .actions { button .main { (button) } }
        }
    }
}

/// A small button that sends fixed values, after asking the question unless that is empty.
pub(crate) fn action(path: &str, button: &str, question: &str, values: &[(&str, &str)]) -> Html {
    html! {
        form method="post" action=(path) {
            @if !question.is_empty() { (confirmation(question)) }
            @for (name, value) in values { input type="hidden" name=(name) value=(value); }
            button .quiet .danger[button.starts_with("Delete") || button.starts_with("Remove")] { (button) }
        }
    }
}

/// Like [`action`], for a change whose comparison is always shown first, under a title.
pub(crate) fn reviewed_action(path: &str, button: &str, title: &str, values: &[(&str, &str)]) -> Html {
    action(path, button, "", &[values, &[("review", title)]].concat())
}

/// A button that opens a list of rarer actions on the named thing.
pub(crate) fn menu(subject: &str, items: &Html) -> Html {
    html! {
        @if !is_blank(items) {
            details .menu name="menu" {
                summary aria-label={ "Actions for " (subject) } { (icon("more")) }
                div { (items) }
            }
        }
    }
}

/// The notice of a page without content, which says what would be there.
pub(crate) fn empty_state(symbol: &str, title: &str, text: &Html) -> Html {
    html! { div .empty { (icon(symbol)) h2 { (title) } p { (text) } } }
}

/// A table with a last column for buttons, or a sentence if it has no rows.
pub(crate) fn table(headings: &[&str], rows: &[Html], empty: &str) -> Html {
    html! {
        @if rows.is_empty() {
            p .empty { (empty) }
        } @else {
            table .rows {
                thead {
                    tr {
                        @for heading in headings {
                            th { @if heading.is_empty() { span .unseen { "Actions" } } @else { (heading) } }
                        }
                    }
                }
                tbody { @for row in rows { tr { (row) } } }
            }
        }
    }
}

/// The error for a value that cannot be sent to the API.
pub(crate) fn invalid(reason: impl Display) -> Refusal {
    Refusal::invalid("Nothing was changed.", reason.to_string())
}

/// Reads a value as it was typed.
pub(crate) fn parse<T: FromStr<Err: Display>>(text: &str) -> PageResult<T> {
    text.trim().parse().map_err(|error| invalid(format!("`{:.80}`: {error}", text.trim())))
}

/// Reads a whole number as it was typed.
pub(crate) fn parse_number<T: FromStr>(text: &str) -> PageResult<T> {
    let text = text.trim();
    text.parse().map_err(|_| invalid(format!("`{text:.80}` is not a whole number of a usable size: type only digits")))
}

/// Reads values that are separated by commas or spaces.
pub(crate) fn parse_all<T: FromStr<Err: Display>>(text: &str) -> PageResult<Vec<T>> {
    text.replace(',', " ").split_whitespace().map(parse).collect()
}

/// The trimmed text of an optional field.
pub(crate) fn optional(text: &str) -> Option<String> {
    crate::labels::non_empty(text).map(str::to_owned)
}

/// Values as one text.
pub(crate) fn joined(values: &[impl Display], separator: &str) -> String {
    values.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}
