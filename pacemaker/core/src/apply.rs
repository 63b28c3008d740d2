//! `State::apply`: checks a command, applies it, and remembers its idempotency key.
//!
//! A command checks everything before it changes anything, so a refused one leaves no trace. Consequences that need no
//! outside knowledge (a job's next step, a route) follow in the same entry of the log, in `consequences::finish`.
//!
//! Texts that a command writes into the state, such as the failure of a job, are part of the result. Older programs in
//! the group write the same texts, so do not reword them: `tests/it/golden/protocols.rs` compares the states.

use common::digest::Digest;
use common::id::Generation;

use crate::command::once::Once;
use crate::command::{Command, audit};
use crate::consequences;
use crate::limits::{ONCE_KEY_MAX_CHARACTERS, ONCE_KEYS_MAX};
use crate::log_command::LogCommand as _;
use crate::records::jobs::ReleaseBackup;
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
        check_protocol(self, command)?;
        if let Command::Once(once) = command {
            return apply_once(self, once, ctx);
        }

        check_initialized(self, command)?;
        run_transition(self, command, ctx, None)
    }
}

/// Lets the command change the state, and then derives the consequences of that change.
fn run_transition(
    state: &mut State,
    command: &Command,
    ctx: &ApplyContext,
    author: Option<&Author>,
) -> Result<Outcome, Rejection> {
    let mut change = Transition::new(state, *ctx);
    change.author = author.map(|author| author.name.clone());

    let outcome = command.rules().apply(&mut change)?;
    consequences::finish(change);
    Ok(outcome)
}

/// Refuses a command that some pacemaker would not understand.
///
/// The proposer makes the same check first, and can name the pacemakers that are too old.
fn check_protocol(state: &State, command: &Command) -> Result<(), Rejection> {
    if let Some(feature) = command.needs()
        && !state.supports(feature)
    {
        return Err(RejectionCode::ProtocolNotActive.with(format!(
            "the cluster does not support {} yet: this needs protocol version {}, and it still uses {}: \
             install the new pm on every pacemaker",
            feature,
            feature.since(),
            state.protocol
        )));
    }
    Ok(())
}

/// Refuses every command before the cluster exists, except the command that creates it.
fn check_initialized(state: &State, command: &Command) -> Result<(), Rejection> {
    if !matches!(command, Command::InitializeCluster(_)) && !state.is_initialized() {
        return Err(RejectionCode::ClusterState.with("the cluster does not exist yet: initialize it first"));
    }
    Ok(())
}

/// Applies a command once per key. A repeated request gets the outcome of the first request.
///
/// Refusals are not remembered: they had no effect, so a repeated request is checked again.
fn apply_once(state: &mut State, once: &Once, ctx: &ApplyContext) -> Result<Outcome, Rejection> {
    let Once { key, command, fingerprint, by: author, story, declines_backup } = once;
    check_idempotency_key(key)?;
    if let Command::Once(inner) = &**command {
        // A command can have only one key. `Once::apply` does nothing but return that refusal.
        return inner.apply(&mut Transition::new(state, *ctx));
    }

    // The fingerprint distinguishes a repeated request from another request with the same key.
    let fingerprint = match fingerprint {
        Some(fingerprint) => fingerprint.clone(),
        None => command.fingerprint()?,
    };
    if let Some(record) = state.once.get(key) {
        if record.fingerprint != fingerprint {
            return Err(RejectionCode::Invalid
                .with(format!("the idempotency key `{key}` was used for another request: use a new one")));
        }
        return Ok(record.outcome.clone());
    }

    check_protocol(state, command)?;
    check_initialized(state, command)?;

    // Draft the entry of the audit log first, because the command may delete what the entry names.
    let audit_draft = author.as_ref().and_then(|author| audit::draft_change(state, command, author, ctx));
    let outcome = run_transition(state, command, ctx, author.as_ref())?;
    if let Some(audit_draft) = audit_draft {
        audit::record_change(state, audit_draft, command, &outcome);
    }

    if let Outcome::Job { job, .. } = &outcome
        && let Some(record) = state.jobs.get_mut(job)
    {
        record.story.clone_from(story);
        if *declines_backup {
            record.backup = Some(ReleaseBackup::Declined);
        }
    }

    remember_outcome(state, key, fingerprint, outcome.clone(), ctx.index);
    Ok(outcome)
}

/// Stores the outcome for repetitions of the request. At the limit, the oldest keys are forgotten first.
fn remember_outcome(state: &mut State, key: &str, fingerprint: Digest, outcome: Outcome, index: Generation) {
    while state.once.len() >= ONCE_KEYS_MAX {
        let Some((_, oldest_key)) = state.once_order.pop_first() else {
            break;
        };
        state.once.remove(&oldest_key);
    }

    let record = OnceRecord { fingerprint, outcome };
    state.once.insert(key.to_owned(), record);
    state.once_order.insert(index, key.to_owned());
}

fn check_idempotency_key(key: &str) -> Result<(), Rejection> {
    if key.is_empty() || key.chars().count() > ONCE_KEY_MAX_CHARACTERS {
        let reason = format!("an idempotency key must have 1 to {ONCE_KEY_MAX_CHARACTERS} characters");
        return Err(RejectionCode::Invalid.with(reason));
    }
    Ok(())
}
