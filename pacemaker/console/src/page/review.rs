//! The cluster's comparison of a change, in the words of `pm`.

use common::api::comparison::{Difference, comparison_id};
use maud::{Html, html};

use super::sentence;
use crate::start_command::displayed_command;

/// The field with the ID of the comparison that the visitor has confirmed.
pub(super) const CONFIRMS_FIELD: &str = "confirms";

/// A hidden field that makes a form show its comparison under a title, even without a warning.
pub(crate) fn always_reviewed(title: &str) -> Html {
    html! { input type="hidden" name="review" value=(title); }
}

/// The effects, with the warnings first.
pub(crate) fn effects(comparison: &[Difference]) -> Html {
    let (warnings, others): (Vec<_>, Vec<_>) = comparison.iter().partition(|effect| effect.needs_consent());
    html! {
        @for effect in warnings { p .note { b { "Warning: " } (sentence(&effect.text)) } }
        @if !others.is_empty() {
            ul .effects {
                @for effect in others { li { (sentence(&displayed_command(&effect.text))) } }
            }
        }
    }
}

/// The button that confirms these effects, as the last part of a form.
pub(crate) fn confirm_button(comparison: &[Difference], label: &str) -> Html {
    let has_warning = comparison.iter().any(Difference::needs_consent);
    html! {
        button .main .danger[has_warning] name=(CONFIRMS_FIELD) value=(comparison_id(comparison)) {
            (label) @if has_warning { " anyway" }
        }
    }
}
