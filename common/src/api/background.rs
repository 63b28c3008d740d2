//! The instances that outlast a change: the warm release, workers that are finishing, and those that were killed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::assignment::DeadlineKill;
use crate::id::{ApplicationName, InstanceId, InstanceTypeName, NodeId, VersionNumber};
use crate::time::{Span, Timestamp};

/// The previous release, while it keeps running for an instant rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WarmRelease {
    /// The release.
    pub version: VersionNumber,
    /// When it will be stopped.
    pub until: Timestamp,
}

/// An instance of a standalone type that is being stopped, and whose process has not ended yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FinishingWorker {
    /// The instance.
    pub instance: InstanceId,
    /// The instance's type.
    pub instance_type: InstanceTypeName,
    /// The instance's release.
    pub version: VersionNumber,
    /// The instance's node.
    pub node: NodeId,
    /// The end of its grace period, when it is killed. This is an estimate until its node has reported the time.
    pub deadline: Timestamp,
}

/// A worker that is finishing its tasks, and that a drain of its node waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AwaitedWorker {
    /// The worker's application.
    pub application: ApplicationName,
    /// The instance.
    pub instance: InstanceId,
    /// The instance's type.
    pub instance_type: InstanceTypeName,
}

impl AwaitedWorker {
    /// Names the worker in a sentence.
    pub fn describe(&self) -> String {
        format!("instance {} of `{}` in `{}`", self.instance, self.instance_type, self.application)
    }
}

/// An instance that was still running at the end of its grace period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KilledInstance {
    /// The instance.
    pub instance: InstanceId,
    /// The instance's type.
    pub instance_type: InstanceTypeName,
    /// The instance's release.
    pub version: VersionNumber,
    /// The time and the grace period.
    #[serde(flatten)]
    pub kill: DeadlineKill,
    /// The grace period that the type has now. Omitted if the current release does not have the type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_grace: Option<Span>,
}

impl KilledInstance {
    /// Says what happened, and how to avoid it. `application` is the argument for `pm`.
    pub fn describe(&self, application: &str, now: Timestamp) -> String {
        let Self { instance, instance_type, version, kill, current_grace } = self;
        let advice = match current_grace {
            None if kill.shortened.is_none() => String::new(),
            Some(grace) if kill.shortened.is_none() && *grace > kill.grace => {
                format!("; the current release allows {grace}")
            }
            None | Some(_) => format!("; {}", kill.advice(application, instance_type.as_str())),
        };

        format!(
            "instance {instance} of `{instance_type}` (release {version}) was killed {} ago, because it was still \
             running at the end of its grace period of {}{advice}",
            now.since(kill.at).rounded(),
            kill.grace
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(current_grace: Option<Span>) -> String {
        let killed = KilledInstance {
            instance: InstanceId(4),
            instance_type: "worker".parse().unwrap(),
            version: VersionNumber(1),
            kill: DeadlineKill { at: Timestamp(0), grace: Span::seconds(30), shortened: None },
            current_grace,
        };
        killed.describe("shop", Timestamp(20_000))
    }

    #[test]
    fn kill_comes_with_the_command_for_a_longer_grace_period() {
        assert_eq!(
            describe(Some(Span::seconds(30))),
            "instance 4 of `worker` (release 1) was killed 20s ago, because it was still running at the end of its \
             grace period of 30s; `pm set shop --type worker stop.grace=5m` gives it more time"
        );
    }

    #[test]
    fn kill_after_a_shortened_grace_period_says_why() {
        let shortened = Some(crate::grace::ShorteningReason::TooManyReleases);
        let kill = DeadlineKill { at: Timestamp(0), grace: Span::seconds(90), shortened };

        let advice = kill.advice("shop", "worker");

        assert!(advice.ends_with("because only 3 releases of an application may be finishing at a time"), "{advice}");
    }

    #[test]
    fn no_command_is_suggested_if_the_type_was_changed_or_removed_since() {
        assert!(describe(Some(Span::seconds(600))).ends_with("of 30s; the current release allows 10m"));
        assert!(describe(None).ends_with("of 30s"));
    }
}
