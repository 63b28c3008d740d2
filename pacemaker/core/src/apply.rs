//! `State::apply`: checks a command, applies it, and remembers its idempotency key.
//!
//! A command checks everything before it changes anything, so a refused one leaves no trace. Consequences that need no
//! outside knowledge (a job's next step, a route) follow in the same entry of the log, in [`Transition::finish`].
//!
//! Texts that a command writes into the state, such as the failure of a job, are part of the result. Older programs in
//! the group write the same texts, so do not reword them: `tests/it/golden/protocols.rs` compares the states.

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
    /// Applies one command. The result depends only on the state, the command and `ctx`, so every pacemaker gets the
    /// same result. Every command is either applied or refused, and nothing waits.
    ///
    /// # Errors
    /// A [`Rejection`] leaves the state untouched.
    pub fn apply(&mut self, command: &Command, ctx: &ApplyContext) -> Result<Outcome, Rejection> {
        self.check_protocol(command)?;
        if let Command::Once(once) = command {
            return self.apply_once(once, ctx);
        }

        self.check_initialized(command)?;
        self.run_transition(command, ctx, None)
    }

    /// Lets the command change the state, and then derives the consequences of that change.
    fn run_transition(
        &mut self,
        command: &Command,
        ctx: &ApplyContext,
        author: Option<&Author>,
    ) -> Result<Outcome, Rejection> {
        let mut change = Transition::new(self, *ctx);
        change.author = author.map(|author| author.name.clone());

        let outcome = command.rules().apply(&mut change)?;
        change.finish();
        Ok(outcome)
    }

    /// Refuses a command that some pacemaker would not understand.
    ///
    /// The proposer makes the same check first, and can name the pacemakers that are too old.
    fn check_protocol(&self, command: &Command) -> Result<(), Rejection> {
        if let Some(feature) = command.needs()
            && !self.supports(feature)
        {
            return Err(RejectionCode::ProtocolNotActive.with(format!(
                "the cluster does not support {} yet: this needs protocol version {}, and it still uses {}: \
                 install the new pm on every pacemaker",
                feature,
                feature.since(),
                self.protocol
            )));
        }
        Ok(())
    }

    /// Refuses every command before the cluster exists, except the command that creates it.
    fn check_initialized(&self, command: &Command) -> Result<(), Rejection> {
        if !matches!(command, Command::InitializeCluster(_)) && !self.is_initialized() {
            return Err(RejectionCode::ClusterState.with("the cluster does not exist yet: initialize it first"));
        }
        Ok(())
    }

    /// Applies a command once per key. A repeated request gets the outcome of the first request.
    ///
    /// Refusals are not remembered: they had no effect, so a repeated request is checked again.
    fn apply_once(&mut self, once: &Once, ctx: &ApplyContext) -> Result<Outcome, Rejection> {
        let Once { key, command, fingerprint, by: author, story } = once;
        check_idempotency_key(key)?;
        if let Command::Once(inner) = &**command {
            // A command can have only one key. `Once::apply` does nothing but return that refusal.
            return inner.apply(&mut Transition::new(self, *ctx));
        }

        // The fingerprint distinguishes a repeated request from another request with the same key.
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

        // Draft the entry of the audit log first, because the command may delete what the entry names.
        let audit_draft = author.as_ref().and_then(|author| self.draft_change(command, author, ctx));
        let outcome = self.run_transition(command, ctx, author.as_ref())?;
        if let Some(audit_draft) = audit_draft {
            self.record_change(audit_draft, command, &outcome);
        }

        if let Outcome::Job { job, .. } = &outcome
            && let Some(record) = self.jobs.get_mut(job)
        {
            record.story.clone_from(story);
        }

        self.remember_outcome(key, fingerprint, outcome.clone(), ctx.index);
        Ok(outcome)
    }

    /// The outcome of the request with this idempotency key and fingerprint, if it has been applied.
    pub fn outcome_of(&self, key: &str, fingerprint: &Digest) -> Option<&Outcome> {
        let record = self.once.get(key)?;
        (record.fingerprint == *fingerprint).then_some(&record.outcome)
    }

    /// Stores the outcome for repetitions of the request. At the limit, the oldest keys are forgotten first.
    fn remember_outcome(&mut self, key: &str, fingerprint: Digest, outcome: Outcome, index: Generation) {
        while self.once.len() >= ONCE_KEYS_MAX {
            let Some((_, oldest_key)) = self.once_order.pop_first() else {
                break;
            };
            self.once.remove(&oldest_key);
        }

        let record = OnceRecord { fingerprint, outcome };
        self.once.insert(key.to_owned(), record);
        self.once_order.insert(index, key.to_owned());
    }
}

fn check_idempotency_key(key: &str) -> Result<(), Rejection> {
    if key.is_empty() || key.chars().count() > ONCE_KEY_MAX_CHARACTERS {
        let reason = format!("an idempotency key must have 1 to {ONCE_KEY_MAX_CHARACTERS} characters");
        return Err(RejectionCode::Invalid.with(reason));
    }
    Ok(())
}
