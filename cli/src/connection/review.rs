//! Shows the cluster's comparison before a change, and asks for consent on a terminal.

use std::io::{self, IsTerminal as _};

use common::api::ProblemCode;
use common::api::comparison::{Difference, DryRun};
use common::api::{Endpoint, Form, Names, NoQuery};
use host::printable;
use serde::Serialize;

use super::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;

/// The flags `--dry-run` and `--yes`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Review {
    /// True to print the comparison, and end.
    pub(crate) is_dry_run: bool,
    /// True to ask before a risky change: the verb has `--yes`, but it was not given.
    pub(crate) asks: bool,
}

impl Connection {
    /// The effects that a change would have. None if the cluster is too old to say.
    pub(crate) async fn compare<P: Names, B: Form<Value: Serialize + Sync>, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        body: &B::Value,
        action: &str,
    ) -> CommandResult<Option<Vec<Difference>>> {
        match self
            .client
            .dry_run(endpoint, &endpoint.path_to(&names), body)
            .await
        {
            Err(error)
                if !self.review.is_dry_run
                    && error
                        .problem()
                        .is_some_and(|problem| problem.code == ProblemCode::PathNotFound) =>
            {
                Ok(None)
            }
            result => Ok(Some(result.map_err(self.failed(action))?.comparison)),
        }
    }

    /// Shows the effects of a change, and fails if it must not be made. Scripts are not asked.
    pub(crate) async fn confirm<P: Names, B: Form<Value: Serialize + Sync>, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        body: &B::Value,
        action: &str,
    ) -> CommandResult {
        let asks = self.review.asks && io::stdin().is_terminal() && io::stderr().is_terminal();
        // With JSON, the stderr of a script is reserved for an error.
        if !self.review.is_dry_run && (!endpoint.is_compared || self.output.is_json() && !asks) {
            return Ok(());
        }
        let comparison = self
            .compare(endpoint, names, body, action)
            .await?
            .unwrap_or_default();
        self.show_comparison(&comparison)?;

        if asks && comparison.iter().any(Difference::needs_consent) {
            self.progress.clear();
            let mut lines = if self.output.is_json() {
                describe(&comparison)
            } else {
                Vec::new()
            };
            lines.push("This change needs your consent.".to_owned());
            confirm::ask(
                &lines.join("\n"),
                "yes",
                action,
                "to skip the question, add --yes",
            )?;
        }
        Ok(())
    }

    /// Prints a comparison as progress. That of a dry run is its result, and ends the verb.
    pub(crate) fn show_comparison(&self, comparison: &[Difference]) -> CommandResult {
        let lines = describe(comparison);
        if !self.review.is_dry_run {
            lines.iter().for_each(|line| self.inform(line));
            return Ok(());
        }
        self.progress.clear();
        let text = if lines.is_empty() {
            "Nothing would change.".to_owned()
        } else {
            lines.join("\n")
        };
        self.print(
            &DryRun {
                comparison: comparison.to_vec(),
            },
            |_| text,
        )?;
        Err(CommandError::silent_exit(0))
    }
}

fn describe(comparison: &[Difference]) -> Vec<String> {
    let mut lines = Vec::new();
    for group in comparison.chunk_by(|one, other| {
        (&one.workspace, &one.application) == (&other.workspace, &other.application)
    }) {
        lines.push(format!(
            "changes to {}/{}:",
            group[0].workspace, group[0].application
        ));
        let (warnings, others): (Vec<_>, Vec<_>) =
            group.iter().partition(|one| one.needs_consent());
        lines.extend(
            others
                .iter()
                .map(|one| format!("  {}", printable(&one.text))),
        );
        lines.extend(
            warnings
                .iter()
                .map(|one| format!("warning: {}", printable(&one.text))),
        );
    }
    lines
}
