//! `State::apply`: checks a command, applies it, and remembers its idempotency key.
//!
//! A command checks everything before it changes anything, so a refused one leaves no trace. Consequences that need no
//! outside knowledge (a job's next step, a route) follow in the same entry of the log, in [`Transition::finish`].
//!
//! Texts that a command writes into the state, such as the failure of a job, are part of the result. Older programs in
//! the group write the same ones, so do not reword them: `tests/it/golden/protocols.rs` compares the states.

use common::digest::Digest;
use common::id::Generation;

use crate::command::{Command, Once};
use crate::limits::{ONCE_KEY_MAX_CHARACTERS, ONCE_KEYS_MAX};
use crate::log_command::LogCommand as _;
use crate::records::outcome::{ApplyContext, Outcome, Rejection, RejectionCode};
use crate::records::users::Author;
use crate::state::{OnceRecord, State};
use crate::transition::Transition;

impl State {
    /// Applies one command: total, synchronous, deterministic.
    ///
    /// # Errors
    /// A [`Rejection`] leaves the state untouched.
    pub fn apply(&mut self, command: &Command, ctx: &ApplyContext) -> Result<Outcome, Rejection> {
        self.check_protocol(command)?;
        if let Command::Once(once) = command {
            return self.apply_once(once, ctx);
        }
        self.check_initialized(command)?;
        self.apply_for(command, ctx, None)
    }

    fn apply_for(&mut self, command: &Command, ctx: &ApplyContext, by: Option<&Author>) -> Result<Outcome, Rejection> {
        let mut change = Transition::new(self, *ctx);
        change.by = by.map(|by| by.name.clone());
        let outcome = command.rules().apply(&mut change)?;
        change.finish();
        Ok(outcome)
    }

    /// Refuses a command that some pacemaker would not understand.
    ///
    /// The proposer checks this first, and can name those pacemakers.
    fn check_protocol(&self, command: &Command) -> Result<(), Rejection> {
        match command.needs() {
            Some(feature) if !self.supports(feature) => Err(RejectionCode::ReleaseNotInForce.with(format!(
                    "the cluster does not support {} yet: this needs protocol version {}, and it still uses {}: install the new pm on every pacemaker",
                    feature, feature.since(), self.protocol
                ),
            )),
            Some(_) | None => Ok(()),
        }
    }

    fn check_initialized(&self, command: &Command) -> Result<(), Rejection> {
        if !matches!(command, Command::InitializeCluster(_)) && !self.is_initialized() {
            return Err(RejectionCode::ClusterState.with("the cluster does not exist yet: initialize it first"));
        }
        Ok(())
    }

    /// Applies a command once per key. A repeated request gets the outcome of the first.
    ///
    /// Refusals are not remembered: they had no effect, so a repeated request is checked again.
    fn apply_once(&mut self, once: &Once, ctx: &ApplyContext) -> Result<Outcome, Rejection> {
        let Once { key, command, fingerprint, by, story } = once;
        if key.is_empty() || key.chars().count() > ONCE_KEY_MAX_CHARACTERS {
            return Err(RejectionCode::Invalid
                .with(format!("an idempotency key must have 1 to {ONCE_KEY_MAX_CHARACTERS} characters")));
        }
        if let Command::Once(inner) = &**command {
            return inner.apply(&mut Transition::new(self, *ctx));
        }
        let fingerprint = match fingerprint {
            Some(fingerprint) => fingerprint.clone(),
            None => command.fingerprint()?,
        };
        if let Some(record) = self.once.get(key) {
            if record.fingerprint != fingerprint {
                return Err(RejectionCode::Invalid
                    .with(format!("the idempotency key `{key}` was used for another request: use a new one")));
            }
            return Ok(record.outcome.clone());
        }
        self.check_protocol(command)?;
        self.check_initialized(command)?;
        let draft = by.as_ref().and_then(|by| self.draft_change(command, by, ctx));
        let outcome = self.apply_for(command, ctx, by.as_ref())?;
        if let Some(draft) = draft {
            self.record_change(draft, command, &outcome);
        }
        if let Outcome::Job { job, .. } = &outcome
            && let Some(record) = self.jobs.get_mut(job)
        {
            record.story.clone_from(story);
        }
        self.remember(key, fingerprint, outcome.clone(), ctx.index);
        Ok(outcome)
    }

    /// The outcome of the request with this idempotency key and fingerprint, if it has been applied.
    pub fn outcome_of(&self, key: &str, fingerprint: &Digest) -> Option<&Outcome> {
        let record = self.once.get(key)?;
        (record.fingerprint == *fingerprint).then_some(&record.outcome)
    }

    fn remember(&mut self, key: &str, fingerprint: Digest, outcome: Outcome, index: Generation) {
        while self.once.len() >= ONCE_KEYS_MAX {
            let Some((_, oldest)) = self.once_order.pop_first() else {
                break;
            };
            self.once.remove(&oldest);
        }
        let record = OnceRecord { fingerprint, outcome };
        self.once.insert(key.to_owned(), record);
        self.once_order.insert(index, key.to_owned());
    }
}
