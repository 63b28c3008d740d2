//! Labels and figures that all pages share: the state of an application, times, sizes.

use common::api::application_problems::{ApplicationProblem, ProblemSeverity, state_label};
use common::api::conditions::Condition;
use common::api::proofs::ProofStatus;
use common::api::{ApplicationView, InstanceTypeView, InstanceView, VersionView};
use common::id::NodeId;
use common::instance::InstanceState;
use common::time::Timestamp;
use maud::{Html, html};
use serde::Serialize;

/// The color and shape of a state's mark; the label next to it says the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    /// Broken: a person must look.
    Bad,
    /// Working, but something is wrong.
    Odd,
    /// Changing.
    Busy,
    /// Working.
    Good,
    /// Off on purpose.
    Off,
}

impl Tone {
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::Bad => "bad",
            Self::Odd => "odd",
            Self::Busy => "busy",
            Self::Good => "good",
            Self::Off => "off",
        }
    }
}

/// The label of a state, with its mark.
pub(crate) fn state(tone: Tone, label: &str) -> Html {
    html! { span .state .(tone.class()) { (capitalized(label)) } }
}

/// The state of an application's proofs of recovery, with its mark.
pub(crate) fn proof_state(status: ProofStatus) -> Html {
    let tone = match status {
        ProofStatus::Proven => Tone::Good,
        ProofStatus::Failed => Tone::Bad,
        ProofStatus::Overdue => Tone::Odd,
        ProofStatus::Unproven => Tone::Off,
    };
    state(tone, &status.to_string())
}

/// The text with a capital letter at its beginning.
pub(crate) fn capitalized(text: &str) -> String {
    let mut letters = text.chars();
    let first = letters.next().map(char::to_uppercase);
    first.into_iter().flatten().chain(letters).collect()
}

/// A hostname or URL that wraps after its dots, and so not inside a word or a port.
pub(crate) fn wrapping(name: &str) -> Html {
    html! { @for part in name.split_inclusive('.') { (part) @if part.ends_with('.') { wbr; } } }
}

/// A state as a page shows it.
pub(crate) struct Status {
    pub(crate) tone: Tone,
    pub(crate) label: String,
}

impl Status {
    pub(crate) fn new(tone: Tone, label: impl Into<String>) -> Self {
        Self { tone, label: label.into() }
    }
}

/// The state of an application with these problems.
pub(crate) fn app_status(view: &ApplicationView, problems: &[ApplicationProblem]) -> Status {
    let Some(condition) = &view.condition else {
        return Status::new(Tone::Off, "Unknown");
    };

    let worst =
        problems.iter().filter(|problem| problem.concerns_current_release()).map(|problem| problem.severity).min();
    let tone = match (condition.state, worst) {
        (Condition::Running | Condition::Asleep, Some(ProblemSeverity::Outage)) => Tone::Bad,
        (Condition::Running | Condition::Asleep, Some(_)) => Tone::Odd,
        (state, _) => condition_tone(state),
    };
    Status::new(tone, capitalized(&state_label(condition.state, problems)))
}

pub(crate) const fn condition_tone(state: Condition) -> Tone {
    match state {
        Condition::Running => Tone::Good,
        Condition::Deploying => Tone::Busy,
        Condition::Slow => Tone::Odd,
        Condition::FailingRequests | Condition::Down => Tone::Bad,
        Condition::InMaintenance | Condition::Asleep | Condition::Stopped => Tone::Off,
    }
}

/// True if the process has exited or could not start, and has not run well since.
pub(crate) fn has_crashed(instance: &InstanceView) -> bool {
    instance.state == InstanceState::Failed || instance.restarts > 0
}

/// The author of a change, without the random end of the token that deploys a repository, which looks like a commit.
pub(crate) fn author(by: &str) -> &str {
    if common::repository::is_token_name(by) { "the repository" } else { by }
}

/// The version that receives the requests.
pub(crate) fn current(view: &ApplicationView) -> Option<&VersionView> {
    view.versions.iter().find(|version| version.is_current)
}

/// The number of running instances of a type.
pub(crate) fn count_running(instance_type: &InstanceTypeView) -> u32 {
    let running = instance_type.instances.iter().filter(|instance| instance.state == InstanceState::Running);
    u32::try_from(running.count()).unwrap_or(u32::MAX)
}

/// The state of the instances of a type, such as "2 of 3 running".
pub(crate) fn type_state(instance_type: &InstanceTypeView) -> Html {
    let instances = &instance_type.instances;
    if !instances.is_empty() && instances.iter().all(|instance| instance.is_completed) {
        return state(Tone::Off, "Completed");
    }
    if instances.iter().any(|instance| instance.is_asleep) {
        return state(Tone::Off, "Asleep");
    }

    let wanted = instance_type.quantity;
    let running = count_running(instance_type);
    let has_crashed = instances.iter().any(|instance| instance.restarts > 0);
    let tone = match running {
        _ if wanted == 0 => Tone::Off,
        0 => Tone::Bad,
        _ if running < wanted || has_crashed => Tone::Odd,
        _ => Tone::Good,
    };
    state(tone, &format!("{running} of {wanted} running"))
}

/// A time, which the script replaces with "3 minutes ago".
pub(crate) fn time(at: Timestamp) -> Html {
    let text = at.to_string();
    let plain = text.get(..16).unwrap_or(&text).replace('T', " ");
    html! { time datetime=(text) { (plain) " UTC" } }
}

/// Thousandths as a decimal number, with no more digits than a reader needs.
pub(crate) fn milli(value: u64) -> String {
    match value {
        0 => "0".to_owned(),
        1..100 => format!("0.0{}", value.div_ceil(10).min(9)),
        100..10_000 if !value.is_multiple_of(1000) => {
            format!("{}.{}", value / 1000, value / 100 % 10)
        }
        _ => (value / 1000).to_string(),
    }
}

/// The API's name of an enum's variant, with spaces.
pub(crate) fn variant_label<T: Serialize>(value: &T) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word.replace('_', " "),
        Ok(_) | Err(_) => String::new(),
    }
}

/// The name of a node on every page. It begins with the number, which messages and commands use.
pub(crate) fn node_name(id: NodeId, name: &str) -> String {
    format!("Node {id} ({name})")
}

/// Names the nodes whose figures are missing.
pub(crate) fn missing(silent: &[NodeId]) -> Html {
    let names: Vec<String> = silent.iter().map(ToString::to_string).collect();
    html! {
        @match names.as_slice() {
            [] => {},
            [name] => p .hint { "Node " (name) " is not responding: its figures are missing." },
            several => p .hint { "Nodes " (several.join(", ")) " are not responding: their figures are missing." },
        }
    }
}

/// `3 crons`, `1 cron`.
pub(crate) fn pluralize(count: usize, noun: &str) -> String {
    let suffix = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}

/// The trimmed text of an optional field; none if it is empty.
pub(crate) fn non_empty(text: &str) -> Option<&str> {
    let text = text.trim();
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_problems_get_a_warning_color() {
        for state in Condition::ALL {
            assert_eq!(condition_tone(state) <= Tone::Odd, state.is_problem());
        }
    }

    #[test]
    fn hostname_wraps_only_after_its_dots() {
        assert_eq!(wrapping("a.b.test:80").into_string(), "a.<wbr>b.<wbr>test:80");
    }

    #[test]
    fn numbers_are_formatted_compactly() {
        assert_eq!(milli(1), "0.01");
        assert_eq!(milli(1500), "1.5");
        assert_eq!(milli(250_000), "250");
        assert_eq!(pluralize(1, "cron"), "1 cron");
    }
}
