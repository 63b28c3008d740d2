//! Shows the cluster's comparison before a change, and gets the consent that the cluster requires for a warning:
//! from a person on a terminal, or from `--yes`.

use std::io::{self, IsTerminal as _};

use common::api::ProblemCode;
use common::api::comparison::{Consent, Difference, DryRun, Part};
use common::api::{Endpoint, Form, JobStarted, Json, Names, NoQuery};
use common::digest::Digest;
use common::id::ApplicationId;
use common::plan::{PlanItem, PlanItemKind};
use host::printable;
use serde::Serialize;

use common::api::comparison::comparison_id;

use super::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::confirm;

/// The reason why a comparison is shown again.
pub(crate) const STALE_COMPARISON_REASON: &str = "the application has changed since that comparison";

/// The flags `--dry-run` and `--yes`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Review {
    /// True to print the comparison, and end.
    pub(crate) is_dry_run: bool,
    /// True to ask before a risky change: the verb has `--yes`, but it was not given.
    pub(crate) asks: bool,
    /// True if `--yes` was given.
    pub(crate) agrees: bool,
    /// For the console, which asks in a browser: the ID of the only comparison with a warning that is accepted.
    pub(crate) confirms: Option<String>,
}

impl Connection {
    /// The effects that a change would have.
    pub(crate) async fn compare<P: Names, B: Form<Value: Serialize + Sync>, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        body: &B::Value,
        action: &str,
    ) -> CommandResult<DryRun> {
        self.client.dry_run(endpoint, &endpoint.path_to(&names), body).await.map_err(self.failed(action))
    }

    /// Shows the effects of a change, and fails if the user declines it. Returns the consent for its request.
    pub(crate) async fn confirm<P: Names, B: Form<Value: Serialize + Sync>, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        body: &B::Value,
        action: &str,
    ) -> CommandResult<Consent> {
        if !endpoint.is_compared && !self.review.is_dry_run {
            return Ok(Consent::Missing);
        }
        if !self.shows_comparisons() {
            return Ok(self.consent_of_flags());
        }

        let dry_run = self.compare(endpoint, names, body, action).await?;
        self.ask_for_consent(&dry_run, action)
    }

    /// The consent of a user who has not read the comparison.
    pub(crate) const fn consent_of_flags(&self) -> Consent {
        if self.review.agrees { Consent::AnyWarning } else { Consent::Missing }
    }

    /// Deploys an application's code again. `request` makes the body that confirms a comparison. If that comparison is
    /// stale, the user sees the new comparison.
    pub(crate) async fn redeploy<B: Form<Value: Serialize + Sync>>(
        &self,
        endpoint: &Endpoint<ApplicationId, NoQuery, B, Json<JobStarted>>,
        application: ApplicationId,
        request: impl Fn(Option<Digest>) -> B::Value,
        action: &str,
    ) -> CommandResult<JobStarted> {
        loop {
            let consent = self.confirm(endpoint, application, &request(None), action).await?;
            let body = request(consent.comparison().cloned());
            let key = idempotency_key()?;
            let started = self.client.change_with_consent(endpoint, application, &body, &key, &consent).await;
            match started.map_err(self.failed(action)) {
                Err(error) if error.code == ProblemCode::ComparisonStale => self.inform(STALE_COMPARISON_REASON),
                started => return started,
            }
        }
    }

    /// True if a person is asked before a risky change.
    fn asks_for_confirmation(&self) -> bool {
        self.review.asks && io::stdin().is_terminal() && io::stderr().is_terminal()
    }

    /// True if a person can be asked whether to take a further step.
    pub(crate) fn can_offer(&self) -> bool {
        self.asks_for_confirmation() && !self.output.is_json()
    }

    /// False for a script that gets JSON, whose stderr is reserved for an error.
    pub(crate) fn shows_comparisons(&self) -> bool {
        self.review.is_dry_run
            || !self.output.is_json()
            || self.asks_for_confirmation()
            || self.confirms.borrow().is_some()
    }

    /// Shows a comparison, and asks if it has a warning. A script is not asked: the cluster refuses its request.
    pub(crate) fn ask_for_consent(&self, dry_run: &DryRun, action: &str) -> CommandResult<Consent> {
        self.show_comparison(dry_run)?;
        let is_read = self.asks_for_confirmation() || self.confirms.borrow().is_some();
        if !is_read {
            return Ok(self.consent_of_flags());
        }

        if dry_run.comparison.iter().any(Difference::needs_consent) {
            self.ask_about_warnings(dry_run, action)?;
        }
        Ok(dry_run.id.clone().map_or(Consent::Missing, Consent::Comparison))
    }

    /// Asks on the terminal. For the console, it returns the comparison to ask about, unless that is confirmed.
    fn ask_about_warnings(&self, dry_run: &DryRun, action: &str) -> CommandResult {
        let id = comparison_id(&dry_run.comparison);
        if self.confirms.borrow().as_ref().is_some_and(|confirmed| confirmed != id.as_str()) {
            let mut error = CommandError::new(code::NOT_CONFIRMED, action, "it has a warning that was not confirmed");
            error.story.comparison.clone_from(&dry_run.comparison);
            return Err(error);
        }
        if !self.asks_for_confirmation() {
            return Ok(());
        }

        self.progress.clear();
        let mut lines = if self.output.is_json() { describe(&dry_run.comparison) } else { Vec::new() };
        lines.push("This change needs your consent.".to_owned());
        let hint = if dry_run.comparison.iter().any(Difference::is_question_about_files) {
            "decide about the files as the last warning says, and try again"
        } else {
            "to skip the question, add --yes"
        };
        confirm::ask(&lines.join("\n"), "yes", action, hint)
    }

    /// Prints a comparison as progress. In a dry run, the comparison is the result, and ends the verb.
    pub(crate) fn show_comparison(&self, dry_run: &DryRun) -> CommandResult {
        if !self.review.is_dry_run {
            let mut comparison = dry_run.comparison.clone();
            if !self.progress.is_verbose {
                comparison.iter_mut().for_each(simplify);
            }
            for (heading, items) in groups(&comparison) {
                self.inform(&heading);
                for item in &items {
                    self.progress.item(item);
                }
            }
            return Ok(());
        }

        self.progress.clear();
        self.print(dry_run, |_| match &dry_run.comparison[..] {
            [] => "Nothing would change.".to_owned(),
            comparison => describe(comparison).join("\n"),
        })?;
        Err(CommandError::silent_exit(0))
    }
}

/// Rewords an effect that shows digests or internal keys. Commits and warnings stay as they are.
fn simplify(effect: &mut Difference) {
    /// The length of the ID of code that has no commit.
    const DIGEST_LENGTH: usize = 16;
    let is_digest = |word: &str| word.len() == DIGEST_LENGTH && u64::from_str_radix(word, 16).is_ok();
    effect.text = match (effect.part, effect.risk, effect.name.split_once('/')) {
        (Part::Code, None, _) if effect.text.split(' ').any(is_digest) => {
            let is_replaced = effect.text.contains('→');
            format!("code: {}", if is_replaced { "changed" } else { "added" })
        }
        (Part::Process, None, Some((instance_type, key))) => {
            let subject = match key {
                "exclusive" => "deployment strategy",
                "runtime" => "command or runtime",
                "health" => "health check",
                "startup" => "startup commands",
                _ => &format!("`{key}` setting"),
            };
            format!("{subject} of `{instance_type}`: changed")
        }
        _ => return,
    };
}

/// The lines of a comparison.
pub(crate) fn describe(comparison: &[Difference]) -> Vec<String> {
    groups(comparison)
        .flat_map(|(heading, items)| {
            let items = items.into_iter().map(|item| printable(&item.labeled()));
            std::iter::once(heading).chain(items)
        })
        .collect()
}

/// A heading for each application of a comparison, and its effects. The warnings come last, next to the question.
fn groups(comparison: &[Difference]) -> impl Iterator<Item = (String, Vec<PlanItem>)> {
    let groups = comparison
        .chunk_by(|first, second| (&first.workspace, &first.application) == (&second.workspace, &second.application));
    groups.map(|group| {
        let (warnings, others): (Vec<_>, Vec<_>) = group.iter().partition(|effect| effect.needs_consent());
        let others =
            others.iter().map(|effect| PlanItem { kind: PlanItemKind::Conclusion, ..PlanItem::notice(&effect.text) });
        let warnings = warnings.iter().map(|effect| PlanItem::warning(&effect.text));
        let heading = format!("changes to {}/{}:", group[0].workspace, group[0].application);
        (heading, others.chain(warnings).collect())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn digests_and_internal_keys_are_reworded_but_commits_are_not() {
        let commits = "code: commit 788973d0 → commit 1e165cf2";
        for (part, name, text, expected) in [
            ("code", "", "code: 788973d06bf44517", "code: added"),
            ("code", "", "code: 788973d06bf44517 → 1e165cf2def8fc0d", "code: changed"),
            ("code", "", commits, commits),
            ("process", "web/exclusive", "key `web/exclusive`: changed", "deployment strategy of `web`: changed"),
        ] {
            let effect =
                json!({"workspace": "default", "application": "shop", "part": part, "name": name, "text": text});
            let mut effect: Difference = serde_json::from_value(effect).unwrap();

            simplify(&mut effect);

            assert_eq!(effect.text, expected);
        }
    }
}
