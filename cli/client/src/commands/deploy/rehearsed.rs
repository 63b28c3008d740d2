//! Deploys a release only after its rehearsal.

use common::api::VersionAction;
use common::api::applications::ACT_ON_VERSION;

use super::job::StartedDeployment;
use super::{DeployOutput, Deployment};
use crate::commands::rehearsal::check_verdict;
use crate::connection::access::GlobalArguments;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;

/// The rehearsals after which a release is promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PromotionRule {
    /// Only a rehearsal that has passed.
    RequirePass,
    /// Also a rehearsal that is inconclusive because no page has worked.
    AllowNoWorkingPage,
}

impl Deployment {
    /// Builds and rehearses a release, and promotes it if the rule allows that. If settings have changed in the
    /// meantime, the cluster gives them to the same package.
    pub(crate) async fn rehearse_and_promote(
        mut self,
        rule: PromotionRule,
        global: &GlobalArguments,
    ) -> CommandResult<DeployOutput> {
        self.arguments.rehearse = true;
        let (connection, rehearsed) = self.deploy_over_new_connection(global).await?;
        // There is no rehearsal if the source changes nothing.
        let Some(rehearsal) = &rehearsed.rehearsal else {
            return Ok(rehearsed);
        };
        let name = &rehearsed.application;
        let release = rehearsed.version;
        let is_excused = rule == PromotionRule::AllowNoWorkingPage && rehearsal.lacks_working_page();
        if !is_excused {
            check_verdict(&connection, name, rehearsal)?;
        }

        let before = connection.application(name).await?;
        // A user may have promoted it already.
        if before.current == Some(release) {
            return Ok(DeployOutput {
                urls: before.urls,
                rehearsal: Some(rehearsal.clone()),
                ..DeployOutput::new(name, release)
            });
        }

        let action = format!("promote release {release} of `{name}`");
        let promote = async || {
            connection.change(&ACT_ON_VERSION, (before.id, release, VersionAction::Promote), &(), &action).await
        };
        let started = when_idle(&connection, name, promote).await?;

        self.arguments.rehearse = false;
        let promotion = StartedDeployment { application: name, started: &started, before: Some(&before) };
        let promoted = promotion.follow(&connection, &self.arguments, &action).await?;
        Ok(DeployOutput { rehearsal: Some(rehearsal.clone()), ..promoted })
    }
}
