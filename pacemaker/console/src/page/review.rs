//! The cluster's comparison of a change, shown before the change is made.

use std::collections::BTreeMap;

use common::api::comparison::Difference;
use maud::{Markup, html};

use crate::page::sentence;

/// The field that marks a form whose comparison the user has seen.
pub(super) const CONFIRMED: &str = "confirmed";

/// Lists the differences, with a button that sends the fields to `path` again.
pub(super) fn review(
    comparison: &[Difference],
    path: &str,
    fields: &BTreeMap<String, String>,
) -> Markup {
    html! {
        section .card .review {
            @if comparison.is_empty() { h2 { "Nothing would change" } } @else {
                h2 { "These changes are not applied yet" }
                ul { @for one in comparison { li .odd[one.risk.is_some()] { (sentence(&one.text)) } } }
                form method="post" action=(path) {
                    @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
                    input type="hidden" name=(CONFIRMED) value="yes";
                    button .main { "Apply" }
                }
            }
        }
    }
}
