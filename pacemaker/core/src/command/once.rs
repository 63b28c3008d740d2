//! Commands with an idempotency key, and how a repeated command is recognized.

use common::api::stories::JobStory;
use common::digest::Digest;
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::users::Author;
use crate::state::State;
use crate::transition::Transition;

/// A command with the key under which a client may repeat it (`Idempotency-Key`).
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Once {
    /// At most 128 characters.
    pub key: String,
    /// The command to apply the first time.
    pub command: Box<Command>,
    /// The proposer's digest of the command's content, from protocol version 2 on. Programs of different
    /// versions may serialize the same command differently.
    pub fingerprint: Option<Digest>,
    /// The author, from the same protocol version on.
    pub by: Option<Author>,
    /// The story of the job that the command begins.
    pub story: Option<Box<JobStory>>,
    /// True if the job that the command begins makes no backup before its release commands.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub declines_backup: bool,
}

impl LogCommand for Once {
    fn needs(&self) -> Option<Feature> {
        self.declines_backup.then_some(Feature::ReleaseBackups).or_else(|| self.command.needs())
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Refuses a `Once` within a `Once`. The outer `Once` never gets here, because `State::apply` unwraps it.
    fn apply(&self, _change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        Err(RejectionCode::Invalid.with("a command can have only one idempotency key"))
    }
}

impl Command {
    /// The digest of a command's content, which prevents the use of one key for two commands.
    ///
    /// A repeated deployment has another random key for its crons, and may have a later time of day, but gives the
    /// same digest. Every program gives the same digest for the commands of the first protocol version, because
    /// another program may receive the repetition.
    ///
    /// # Errors
    /// If the command cannot be written as JSON.
    pub fn fingerprint(&self) -> Result<Digest, Rejection> {
        if let Self::Deployment(deployment) = self {
            return Ok(deployment.request.clone());
        }

        // The repetition of a deletion finds no files to keep.
        if let Self::KeepAndDelete(command) = self {
            return Self::DeleteApplication(command.deletion()).fingerprint();
        }

        // Clear the fields that may differ when the same request is repeated.
        let mut command = self.clone();
        if let Self::Deploy(deploy) = &mut command {
            deploy.cron_key = None;
        }
        // The repetition is derived from the result of the first request.
        if let Self::Define(define) = &mut command {
            *define.before = Default::default();
            *define.wanted = Default::default();
            define.cron_key = None;
        }
        if let Self::SetAuthority(set) = &mut command {
            set.at = Timestamp::default();
        }
        if let Self::KeepCertificate(keep) = &mut command {
            keep.at = Timestamp::default();
        }

        let bytes = serde_json::to_vec(&command)
            .map_err(|error| RejectionCode::Invalid.with(format!("the request cannot be written as JSON ({error})")))?;
        Ok(Digest::of(&bytes))
    }

    /// The command with an idempotency key, under which it takes effect once.
    #[must_use]
    pub fn with_key(self, key: impl Into<String>) -> Self {
        Self::Once(Once {
            key: key.into(),
            command: Box::new(self),
            fingerprint: None,
            by: None,
            story: None,
            declines_backup: false,
        })
    }

    /// Sets the command's author, if the command has an idempotency key.
    #[must_use]
    pub fn with_author(mut self, author: Option<Author>) -> Self {
        if let Self::Once(once) = &mut self {
            once.by = author;
        }
        self
    }

    /// Lets the command's job go without the backup before its release commands, if the command has an idempotency key.
    #[must_use]
    pub fn without_backup(mut self) -> Self {
        if let Self::Once(once) = &mut self {
            once.declines_backup = true;
        }
        self
    }

    /// Sets the story of the command's job, if the command has an idempotency key.
    #[must_use]
    pub fn with_story(mut self, mut story: JobStory) -> Self {
        if let Self::Once(once) = &mut self {
            story.shorten();
            once.story = Some(Box::new(story));
        }
        self
    }

    /// The command with its [fingerprint](Self::fingerprint), if it has a key and no fingerprint yet.
    ///
    /// # Errors
    /// As [`fingerprint`](Self::fingerprint).
    pub fn with_fingerprint(mut self) -> Result<Self, Rejection> {
        if let Self::Once(once) = &mut self
            && once.fingerprint.is_none()
        {
            once.fingerprint = Some(once.command.fingerprint()?);
        }
        Ok(self)
    }
}
