//! Finds the pins of a deployment, so that a change of the rules does not change a running application.
//!
//! Three plans take part: the running one, the next one, and the baseline, which is what today's rules conclude from
//! the running source. For each subject in which the next plan differs from the running one:
//!
//! | the baseline is like | cause | result |
//! | --- | --- | --- |
//! | the running plan | the project has changed | the change takes effect |
//! | the next plan | the rules have changed | a pin keeps the running value |
//! | neither | both have changed | the owner must decide |
//!
//! The manifest records its rules, and where the baseline differs from it. So the running source is only needed once
//! after each change of the rules. `outline` reads the subjects from a manifest, and `draft::pinned` applies the pins.

mod outline;

use std::collections::{BTreeMap, BTreeSet};

use common::api::plans::RunningPlan;
use common::application::keep::KeptPath;
use serde_json::Value;

pub use self::outline::Outline;
use self::outline::mentions;
pub use crate::source::pins::{Pin, PlanRecord};
use crate::source::pins::{RULES, Subject};

/// The plan that today's rules conclude from the running source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Baseline {
    /// The running plan, except for the subjects with these keys, which have these fingerprints.
    Known(BTreeMap<String, String>),
    /// Nothing, because they refuse it.
    Unknown,
}

/// The baseline under which every difference is the project's own.
impl Default for Baseline {
    fn default() -> Self {
        Self::Known(BTreeMap::new())
    }
}

/// A running plan and a next plan that differ in a subject of pins.
#[derive(Debug)]
pub struct Comparison {
    running: Outline,
    next: Outline,
    differences: Vec<Subject>,
}

impl Comparison {
    /// None if the application has never run, or if the plans agree.
    pub fn new(plan: &RunningPlan, next: Outline) -> Option<Self> {
        let running = Outline::running(plan.manifest.as_deref()?, &plan.planned_paths);
        let subjects: BTreeSet<&Subject> = running.subjects().chain(next.subjects()).collect();
        let data_paths: Vec<&str> = subjects
            .iter()
            .filter_map(|subject| if let Subject::KeptPath(path) = subject { Some(path.as_str()) } else { None })
            .chain(plan.added_paths.iter().filter_map(|path| path.path().to_str()))
            .collect();

        let is_shared_type = |name: &str| running.has_type(name) && next.has_type(name);
        let matters = |subject: &Subject| match subject {
            // A site or an image has no language, and then its types differ too, or only its build.
            Subject::Language => running.has(subject) && next.has(subject),
            Subject::Crons(name) | Subject::Volumes(name) => is_shared_type(name),
            Subject::Variable(key) if key.split_once('/').is_some_and(|(name, _)| !is_shared_type(name)) => false,
            Subject::KeptPath(path) => !is_added(path, &plan.added_paths),
            Subject::Variable(_) => running.is_binding(subject, &data_paths) || next.is_binding(subject, &data_paths),
            // Without the replacement, the project reads the variable itself, or the variable has no value.
            Subject::SecretKey => next.has(subject),
            Subject::Type(_) | Subject::Release | Subject::Uploads => true,
        };
        let mut differences: Vec<Subject> = subjects
            .iter()
            .filter(|subject| matters(subject) && running.essence(subject) != next.essence(subject))
            .map(|subject| Subject::clone(subject))
            .collect();

        // A running command that stays must not lose its variables.
        let is_needed = |subject: &&Subject| {
            let Subject::Variable(name) = subject else { return false };
            let mut running_values = differences.iter().filter_map(|other| running.value(other));
            !next.has(subject) && !differences.contains(subject) && running_values.any(|value| mentions(value, name))
        };
        let needed: Vec<Subject> = running.subjects().filter(is_needed).cloned().collect();
        differences.extend(needed);

        (!differences.is_empty()).then_some(Self { running, next, differences })
    }

    /// The baseline that the running manifest has recorded; none if it was not made with today's rules.
    pub fn recorded_baseline(&self) -> Option<Baseline> {
        let record = self.running.record()?;
        (record.get("rules")?.as_str() == Some(RULES)).then(|| Baseline::Known(recorded_pins(record)))
    }

    /// The baseline from today's plan for the running source.
    pub fn baseline(&self, concluded: &Outline) -> Baseline {
        let fingerprints = self
            .differences
            .iter()
            .filter(|subject| concluded.essence(subject) != self.running.essence(subject))
            .map(|subject| (subject.to_string(), concluded.fingerprint(subject)));
        Baseline::Known(fingerprints.collect())
    }

    /// The differences that the project alone has not caused.
    pub fn pins(&self, baseline: &Baseline) -> Vec<Pin> {
        let pin_of = |subject: &Subject| {
            let pin = self.pin(subject);
            let is_only_of_rules = match baseline {
                Baseline::Known(fingerprints) => *fingerprints.get(&subject.to_string())? == pin.fingerprint,
                // A key can always stay, and only a guess could say that the project has asked for another one.
                Baseline::Unknown => *subject == Subject::SecretKey,
            };
            Some(Pin { needs_decision: pin.needs_decision || !is_only_of_rules, ..pin })
        };
        self.differences.iter().filter_map(pin_of).collect()
    }

    /// The pins that a preview takes over from its original or its last release. It has nothing to lose, and no owner to ask, so it
    /// follows the project where the original would need a decision.
    pub fn pins_of_preview(&self) -> Vec<Pin> {
        let recorded = self.running.record().map(recorded_pins).unwrap_or_default();
        let mut pins = self.pins(&Baseline::Known(recorded));
        pins.retain(|pin| !pin.needs_decision);
        pins
    }

    fn pin(&self, subject: &Subject) -> Pin {
        Pin {
            subject: subject.clone(),
            running: self.running.value(subject).cloned(),
            fingerprint: self.next.fingerprint(subject),
            running_text: self.running.describe(subject),
            concluded_text: self.next.describe(subject),
            needs_decision: !self.running.can_stay_in(&self.next, subject),
        }
    }
}

fn recorded_pins(record: &Value) -> BTreeMap<String, String> {
    let entries = record.get("pins").and_then(Value::as_object).into_iter().flatten();
    entries.filter_map(|(key, fingerprint)| Some((key.clone(), fingerprint.as_str()?.to_owned()))).collect()
}

/// True for a path that is kept with any plan.
fn is_added(path: &str, added_paths: &[KeptPath]) -> bool {
    added_paths.iter().any(|added| std::path::Path::new(path).starts_with(added.path()))
}
