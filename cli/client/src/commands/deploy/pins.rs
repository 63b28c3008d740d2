//! Keeps a change of the plan's rules from changing a running application. `project::pins` decides; this file fetches
//! the running source, and tells the user.

use std::fs::{self, File};
use std::io::{self, BufReader, Write as _};
use std::path::Path;

use common::api::ApplicationView;
use common::api::plans::{RunningPlan, SOURCE};
use common::plan::PlanItem;
use futures_util::TryStreamExt as _;
use project::pins::{Baseline, Comparison, Outline, Pin};

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::{self, Manifest};
use crate::projects::temporary::TemporaryDirectory;
use crate::terminal::suggestion::with_workspace;

/// The search for the pins of one deployment.
pub(super) struct PinSearch<'a> {
    pub(super) connection: &'a Connection,
    pub(super) application: &'a ApplicationView,
    pub(super) running: &'a RunningPlan,
    pub(super) action: &'a str,
}

impl PinSearch<'_> {
    /// The running values that differ from those of `next` because the rules have changed. `conclude` applies today's
    /// rules to a directory.
    pub(super) async fn find(&self, next: &Manifest, conclude: impl Fn(&Path) -> CommandResult<Manifest>) -> Vec<Pin> {
        let Some(comparison) = Comparison::new(self.running, outline(next)) else {
            return Vec::new();
        };

        if self.running.is_preview {
            return comparison.pins_of_preview();
        }
        let baseline = match comparison.recorded_baseline() {
            Some(baseline) => baseline,
            None => self.baseline_from_source(&comparison, conclude).await.unwrap_or_else(|error| {
                self.connection.warn(format!("could not read the running source to compare the plans: {error}"));
                Baseline::Unknown
            }),
        };
        comparison.pins(&baseline)
    }

    /// The error for running values that can neither stay nor change without their owner.
    pub(super) fn needs_decision(&self, pins: &[Pin]) -> CommandError {
        let changes: Vec<String> = pins.iter().map(Pin::describe_change).collect();
        let reason = format!(
            "the application was planned with earlier rules, and its plan cannot stay as it is. The new plan changes {}",
            changes.join("; and ")
        );
        CommandError::new(code::PLAN_CHANGED, self.action, reason).next(how_to_accept(self.application))
    }

    /// Applies today's rules to the source that is running.
    async fn baseline_from_source(
        &self,
        comparison: &Comparison,
        conclude: impl Fn(&Path) -> CommandResult<Manifest>,
    ) -> CommandResult<Baseline> {
        let failed = |error: io::Error| CommandError::file(self.action, &error);
        let temporary = TemporaryDirectory::new().map_err(failed)?;
        let archives = temporary.path().join("archives");
        self.download(&archives).await?;

        let source = temporary.path().join("source");
        fs::create_dir(&source).map_err(failed)?;
        let archives = BufReader::new(File::open(&archives).map_err(failed)?);
        package::unpack_deployed_source(archives, &source).map_err(failed)?;

        // A project that has deleted its manifest asks for the plan itself.
        if matches!(manifest::find(self.action, &source), Ok(Some(_))) {
            return Ok(Baseline::default());
        }
        // The refusal is about files that the user may have corrected since, so it is not shown.
        Ok(conclude(&source).map_or(Baseline::Unknown, |concluded| comparison.baseline(&outline(&concluded))))
    }

    async fn download(&self, path: &Path) -> CommandResult {
        let connection = self.connection;
        let failed = |error: io::Error| CommandError::file(self.action, &error);
        let mut file = File::create(path).map_err(failed)?;

        let chunks = connection.client.stream(&SOURCE, self.application.id, None).await;
        let mut chunks = std::pin::pin!(chunks.map_err(connection.failed(self.action))?);
        while let Some(chunk) = chunks.try_next().await.map_err(connection.failed(self.action))? {
            file.write_all(&chunk).map_err(failed)?;
        }
        Ok(())
    }
}

fn outline(manifest: &Manifest) -> Outline {
    Outline::concluded(&manifest.text, &manifest.needs)
}

/// The lines of the plan about the pins that `--replan` drops.
pub(super) fn describe_dropped(pins: &[Pin]) -> impl Iterator<Item = PlanItem> {
    pins.iter().map(|pin| PlanItem::warning(format!("--replan changes {}", pin.describe_change())))
}

/// The commands that accept a new plan. They name the application, because a checkout may have another name.
pub(super) fn how_to_accept(application: &ApplicationView) -> String {
    let name = with_workspace(&application.name, &application.workspace);
    format!(
        "in the project's directory, `pm deploy --replan --name {name}` accepts the new plan, and `--dry-run` shows it \
         first; a push takes `--push-option=replan`. Or run `pm init`, and correct the manifest"
    )
}
