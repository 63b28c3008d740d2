//! The repository that an application is deployed from after each push.
//!
//! ```text
//! a person, or a pull request's webhook ──► WantFetch ──the leader's task fetches and deploys──► RecordFetch
//! the branch's webhook ──► WantFetch ──► a look (`watch`), which decides
//! ```
//! A request names a branch, and never a commit. So a webhook that arrives twice, late or out of order still leads to
//! the newest commit. The request stays until a leader has completed it, even if leaders die in between.

use common::forge::Forge;
use common::id::{ApplicationId, ApplicationName, Generation, WorkspaceStub};
use common::instance::OUTPUT_TAIL_MAX_BYTES;
use common::protocol::Feature;
use common::repository::{FetchError, Fetched};
use serde::{Deserialize, Serialize};

use crate::limits::{
    APPLICATIONS_MAX, FETCHES_KEPT, NAME_MAX_CHARACTERS, PENDING_PULL_REQUESTS_MAX, REPOSITORY_TEXT_MAX_CHARACTERS,
};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::repositories::{BRANCH, FetchRecord, PendingFetch, Repository};
use crate::records::settings::Sealed;
use crate::releases::change::{add_application, settings_of_application};
use crate::replay::ReplayRule;
use crate::repositories::watch::{inherit_from, is_active, note_fetch};
use crate::repositories::{commits, previews};
use crate::state::State;
use crate::text::{tail, truncate, truncate_message};
use crate::transition::Transition;

/// Connects an application to a repository, or disconnects it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectRepository {
    /// The workspace of the application, which need not exist yet.
    pub workspace: WorkspaceStub,
    /// The application.
    pub application: ApplicationName,
    /// The repository. None disconnects the application.
    pub repository: Option<Repository>,
}

/// Replaces the credentials of a repository, and nothing else.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewRepositoryKeys {
    /// The application.
    pub application: ApplicationId,
    /// As in [`Repository`].
    pub secrets: Sealed,
}

/// Requests a fetch, because there are new commits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantFetch {
    /// The application.
    pub application: ApplicationId,
    /// [`BRANCH`], or the number of a pull request.
    pub pull_request: u64,
    /// As in [`PendingFetch`].
    pub branch: Option<String>,
    /// As in [`PendingFetch`].
    pub is_closed: bool,
    /// As in [`PendingFetch`].
    pub forge: Option<Forge>,
    /// As in [`PendingFetch`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_consent: bool,
}

/// Records the result of a fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordFetch {
    /// The application.
    pub application: ApplicationId,
    /// [`BRANCH`], or the number of a pull request.
    pub pull_request: u64,
    /// The request that the fetch was begun for.
    pub asked: Generation,
    /// The deployed commit.
    pub fetched: Fetched,
    /// Why the commit was not deployed.
    pub failure: Option<String>,
    /// The failure with its code and fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<FetchError>,
}

impl LogCommand for ConnectRepository {
    fn needs(&self) -> Option<Feature> {
        self.repository.as_ref()?.requires_pass.then_some(Feature::RequiredPasses)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = match &self.repository {
            Some(repository) => format!("connected the repository {}", truncate(&repository.url, NAME_MAX_CHARACTERS)),
            None => "disconnected its repository".to_owned(),
        };
        AuditMessage::named(state, &self.workspace, &self.application, text)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let Some(workspace) = state.workspace_by_stub(&self.workspace) else {
            return Err(RejectionCode::WorkspaceNotFound.with(format!("there is no workspace `{}`", self.workspace)));
        };
        if let Some(repository) = &self.repository {
            check_text_lengths(repository)?;
        }

        let workspace = workspace.id;
        let supports_held_commits = state.follows(ReplayRule::HeldCommits);
        let mut repository = self.repository.clone().map(Box::new);
        if let Some(repository) = &mut repository
            && (supports_held_commits || is_active(&repository.watch))
        {
            // A look that is under way has the old settings.
            repository.watch.changed = change.index();
        }

        let Some(existing) = state.application_by_name(workspace, &self.application) else {
            if repository.is_none() {
                return Ok(Outcome::Done);
            }
            if state.applications.len() >= APPLICATIONS_MAX {
                let reason = format!("the cluster has {APPLICATIONS_MAX} applications, which is the limit");
                return Err(RejectionCode::LimitExceeded.with(reason));
            }

            let mut application = Application::new(&state.counters, workspace, self.application.clone());
            application.repository = repository;
            add_application(change, application);
            return Ok(Outcome::Done);
        };

        let id = existing.id;
        if repository.is_none() && has_only_repository(existing) {
            change.remove_application_record(id);
        } else if let Some(application) = change.application(id) {
            if let Some(repository) = &mut repository {
                if supports_held_commits {
                    inherit_from(repository, application);
                }
                // Previews that must be removed are still pending.
                repository.wanted =
                    application.repository.as_ref().map(|before| before.wanted.clone()).unwrap_or_default();
            }
            previews::set_repository(application, repository);
        }

        Ok(Outcome::Done)
    }
}

fn check_text_lengths(repository: &Repository) -> Result<(), Rejection> {
    let texts = [
        Some(&repository.url),
        repository.branch.as_ref(),
        repository.folder.directory.as_ref(),
        repository.folder.manifest.as_ref(),
    ];
    if texts.into_iter().flatten().any(|text| text.chars().count() > REPOSITORY_TEXT_MAX_CHARACTERS) {
        let reason = format!(
            "the URL, the branch and the paths can each have at most {REPOSITORY_TEXT_MAX_CHARACTERS} characters"
        );
        return Err(RejectionCode::LimitExceeded.with(reason));
    }
    Ok(())
}

impl LogCommand for RenewRepositoryKeys {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = "renewed the credentials of its repository";
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        repository(change.state, self.application)?;

        let index = change.index();
        let application = change.application(self.application);
        if let Some(repository) = application.and_then(|application| application.repository.as_mut()) {
            repository.secrets = self.secrets.clone();
            repository.watch.failing = None;
            repository.watch.changed = index;
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for WantFetch {
    fn needs(&self) -> Option<Feature> {
        self.has_consent.then_some(Feature::ConfirmedFetches)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = if self.has_consent {
            "fetched its repository, and agreed to any warning"
        } else {
            "fetched its repository"
        };
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let requested = change.index();
        let always_looks = change.state.follows(ReplayRule::HeldCommits);
        // Waiting pull requests must hold up neither production nor the removal of a preview.
        let is_exempt = change.state.supports(Feature::SafePreviews) && (self.pull_request == BRANCH || self.is_closed);
        let name = change.state.find_application(self.application)?.name.clone();
        let application = change.application(self.application);
        let Some(repository) = application.and_then(|application| application.repository.as_mut()) else {
            return Err(no_repository(&name));
        };

        if self.pull_request == BRANCH && (always_looks || is_active(&repository.watch)) {
            repository.watch.changed = requested;
            // Only a user can skip the checks, or undo a rollback.
            if (always_looks || repository.watch.waits_for_checks) && self.forge.is_some() {
                repository.watch.sender = if always_looks { self.forge } else { None };
                repository.watch.is_asked = true;
                return Ok(Outcome::Done);
            }
        }

        let is_new = !repository.wanted.contains_key(&self.pull_request);
        if is_new && !is_exempt && repository.wanted.len() >= PENDING_PULL_REQUESTS_MAX {
            return Err(RejectionCode::LimitExceeded.with(format!(
                "{PENDING_PULL_REQUESTS_MAX} pull requests of `{name}` are already waiting: try again later"
            )));
        }

        let wanted = PendingFetch {
            asked: requested,
            branch: self.branch.clone(),
            is_closed: self.is_closed,
            forge: self.forge,
            commit: None,
            has_consent: self.has_consent,
        };
        repository.wanted.insert(self.pull_request, wanted);

        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordFetch {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let ended = change.now();
        let index = change.index();
        let supports_held_commits = change.state.follows(ReplayRule::HeldCommits);
        let deployed = change
            .state
            .applications
            .get(&self.application)
            .and_then(|application| commits::deployed_by(application, &self.fetched));
        let application = change.application(self.application);
        let Some(repository) = application.and_then(|application| application.repository.as_mut()) else {
            return Err(stale("the application has been disconnected from its repository"));
        };

        let completed = repository.wanted.get(&self.pull_request).filter(|wanted| wanted.asked == self.asked);
        let is_closed = completed.is_some_and(|wanted| wanted.is_closed);
        if completed.is_some() {
            repository.wanted.remove(&self.pull_request);
        }
        if is_closed && self.failure.is_none() {
            // The results of a removed preview are of no use.
            repository.fetches.retain(|fetch| fetch.pull_request != self.pull_request);
            return Ok(Outcome::Done);
        }

        if self.pull_request == BRANCH && (supports_held_commits || is_active(&repository.watch)) {
            note_fetch(repository, &self.fetched, ended, index);
        }
        if self.pull_request == BRANCH && supports_held_commits && deployed.is_some() {
            repository.watch.deployed = deployed;
        }

        repository.fetches.push(FetchRecord {
            pull_request: self.pull_request,
            ended,
            fetched: self.fetched.clone(),
            failure: self.failure.as_deref().map(truncate_message),
            error: self.error.as_ref().map(|error| FetchError {
                code: truncate(&error.code, NAME_MAX_CHARACTERS),
                why: truncate_message(&error.why),
                next: error.next.as_deref().map(truncate_message),
                output: tail(&error.output, OUTPUT_TAIL_MAX_BYTES),
                job: error.job,
            }),
        });
        let surplus = repository.fetches.len().saturating_sub(FETCHES_KEPT);
        repository.fetches.drain(..surplus);

        Ok(Outcome::Done)
    }
}

fn no_repository(name: &ApplicationName) -> Rejection {
    RejectionCode::Invalid.with(format!("`{name}` has no repository: `pm repository connect {name} URL` adds one"))
}

/// True if nothing would be left of the application without its repository.
fn has_only_repository(application: &Application) -> bool {
    application.is_blank() && settings_of_application(application).is_empty()
}

/// The repository of an application.
///
/// # Errors
/// If there is none.
pub fn repository(state: &State, application: ApplicationId) -> Result<&Repository, Rejection> {
    let application = state.find_application(application)?;
    application.repository.as_deref().ok_or_else(|| no_repository(&application.name))
}
