//! Rehearsals: a release is tried on a copy of production's data. Without a new release, they prove a recovery.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, JobStarted, Json, NoQuery};
use crate::air_gap::Refusal;
use crate::id::{ApplicationId, InstanceTypeName, JobId, ServiceName, VersionNumber};
use crate::locks::BlockingLock;
pub use crate::rehearsal::login::{LoginError, RehearsalLogin};
pub use crate::rehearsal::migration::{BrokenStatement, MigrationEffects, SchemaChange, SchemaChangeKind};
use crate::rights::UserRole;
use crate::schema::SchemaName;
use crate::time::{Span, Timestamp};

/// Rehearse a release that is built, or prove the recovery of the current release.
pub const START: Endpoint<ApplicationId, NoQuery, Json<RehearsalRequest>, Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/rehearsals",
    "start the rehearsal",
    "Try a release on a temporary copy of the application's data; without a release, prove that it can be recovered",
)
.role(UserRole::Developer);

/// List the rehearsals of an application.
pub const LIST: Endpoint<ApplicationId, NoQuery, (), Json<Vec<Rehearsal>>> = Endpoint::get(
    "/v1/applications/{application}/rehearsals",
    "list the rehearsals",
    "List an application's running rehearsal and its last results, newest first",
)
.linearizable();

/// Store the login of an application's rehearsals.
pub const SET_LOGIN: Endpoint<ApplicationId, NoQuery, Json<RehearsalLogin>, ()> = Endpoint::put(
    "/v1/applications/{application}/rehearsal-login",
    "store the login for rehearsals",
    "Store the cookie or header that rehearsals send to their copy; no request reads it back",
)
.role(UserRole::Developer);

/// Remove the login of an application's rehearsals.
pub const REMOVE_LOGIN: Endpoint<ApplicationId, NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/rehearsal-login",
    "remove the login for rehearsals",
    "Remove the cookie or header that rehearsals send to their copy",
)
.role(UserRole::Developer);

/// The default time limit, which is enough to restore tens of gigabytes.
pub const TIME_LIMIT_DEFAULT: Span = Span::seconds(3_600);
/// The longest time limit. A cluster makes one copy at a time, so other rehearsals wait that long.
pub const TIME_LIMIT_MAX: Span = Span::seconds(24 * 3_600);
/// The default limit for a lock. Harmless changes of a schema take milliseconds, and visitors notice a second.
pub const LOCK_LIMIT_DEFAULT: Span = Span::seconds(1);
/// The most paths that a user can name. Every pacemaker stores their results.
pub const PATHS_MAX: usize = 20;
/// The most changes of the schema that a user can accept, and that a result lists.
pub const CHANGES_MAX: usize = 50;
/// The longest path, with its query.
pub const PATH_MAX_BYTES: usize = 512;

/// True for a path that a rehearsal can request as it is.
pub fn is_path(text: &str) -> bool {
    text.starts_with('/') && text.len() <= PATH_MAX_BYTES && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// A request to rehearse a release.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RehearsalRequest {
    /// The release. Without it, the current release is started alone, which proves its recovery.
    pub release: Option<VersionNumber>,
    /// The choices of the caller.
    pub options: RehearsalOptions,
}

/// The things that a rehearsal tries in addition, and its limits.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RehearsalOptions {
    /// Further paths to request, at most 20. Each begins with a slash, and may have a query.
    pub paths: Vec<String>,
    /// A program and its arguments, which run in the copy at the end. Another exit code than 0 fails the rehearsal.
    pub command: Vec<String>,
    /// The longest life of the copy; an hour by default.
    pub time_limit: Option<Span>,
    /// The duration from which a lock fails the rehearsal; a second by default.
    pub lock_limit: Option<Span>,
    /// The tables and columns that the migration changes on purpose, such as `orders` or `orders.coupon`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
}

/// The results of a rehearsal. They grow while it runs.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Rehearsal {
    /// The job.
    pub job: JobId,
    /// The release that was tried; omitted for a proof of recovery.
    pub release: Option<VersionNumber>,
    /// The release that was current.
    pub current: VersionNumber,
    /// When it was requested.
    pub started: Timestamp,
    /// When its copy was gone; omitted while it runs.
    pub finished: Option<Timestamp>,
    /// The verdict; omitted until everything was tried.
    pub verdict: Option<Verdict>,
    /// The services of the current release, each with the source of its data.
    pub data: Vec<RehearsedService>,
    /// True if the data is older than the current release, whose release commands therefore ran first.
    pub migrates_first: bool,
    /// The time from the beginning of the restore until the current release ran. Omitted unless the rehearsal has
    /// proven the recovery: all data had a backup, a page worked, and none of production's pages failed.
    pub recovery_time: Option<Span>,
    /// The duration of the new release's release commands, if they have succeeded.
    pub release_command: Option<Span>,
    /// The longest lock of these commands that would have blocked visitors.
    pub lock: Option<BlockingLock>,
    /// The effects of the migration on the databases; omitted unless they could be compared.
    pub migration: Option<MigrationEffects>,
    /// The pages that were requested.
    pub pages: Vec<RehearsedPage>,
    /// The connections and name lookups that were refused, because the copy has no way out.
    pub refused: Vec<Refusal>,
    /// The reasons why it has not passed.
    pub problems: Vec<RehearsalProblem>,
    /// The things that it did not try, in words.
    pub untried: Vec<String>,
}

impl Rehearsal {
    /// The time of the oldest data that was restored.
    pub fn data_time(&self) -> Option<Timestamp> {
        self.data.iter().filter_map(|service| service.at).min()
    }

    /// True if it ran to its end without a failure, but is inconclusive because no page has worked.
    pub fn lacks_working_page(&self) -> bool {
        self.problems.iter().any(|problem| problem.kind == ProblemKind::NoWorkingPage)
    }

    /// The first problem that shows that the release which was current does not work after the migration.
    pub fn break_of_current_release(&self) -> Option<&RehearsalProblem> {
        self.problems.iter().find(|problem| problem.kind == ProblemKind::BreaksCurrentRelease)
    }

    /// The tables and columns that the migration has removed or made required, with or without harm.
    pub fn narrowed_names(&self) -> impl Iterator<Item = &SchemaName> {
        let changes = self.migration.iter().flat_map(|migration| &migration.changes);
        changes.filter(|change| change.kind != SchemaChangeKind::LostRows).map(|change| &change.name)
    }

    /// The names that a user must accept for the rehearsal to pass, with those that are accepted already. Empty if that
    /// would not be enough, because something else has failed too.
    pub fn names_to_accept(&self) -> Vec<String> {
        let changes = || self.migration.iter().flat_map(|migration| &migration.changes);
        let problem_count = changes().filter(|change| change.is_problem).count();
        if problem_count == 0 || problem_count != self.problems.len() {
            return Vec::new();
        }
        changes()
            .filter(|change| change.is_problem || change.is_accepted)
            .map(|change| change.name.to_string())
            .collect()
    }

    /// The services in which the migration has changed the schema. If none is known, these are all but the caches.
    pub fn changed_services(&self) -> Vec<&ServiceName> {
        let changes = || self.migration.iter().flat_map(|migration| &migration.changes);
        let is_changed = |service: &ServiceName| changes().any(|change| change.service() == service.as_str());
        let services = self.data.iter().filter(|data| !data.is_cache).map(|data| &data.service);
        services.filter(|service| changes().next().is_none() || is_changed(service)).collect()
    }

    /// Upgrade from format 7: leaves out the fields and the kinds of problems that its programs lack.
    pub fn downgrade(&mut self) {
        for problem in &mut self.problems {
            if problem.kind == ProblemKind::NoWorkingPage {
                problem.kind = ProblemKind::Interrupted;
            } else if problem.kind == ProblemKind::LostRows {
                problem.kind = ProblemKind::ReleaseCommandFailed;
            }
        }

        self.migration = None;
        for page in &mut self.pages {
            page.is_newer_than_data = false;
            page.is_logged_in = false;
            page.production = None;
            for result in [&mut page.before, &mut page.migrated, &mut page.new].into_iter().flatten() {
                result.location = None;
            }
        }
    }
}

/// The verdict of a rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// No problem was found, and a page has worked, or the command of an application without pages.
    Passed,
    /// The release, or the recovery, has a problem.
    Failed,
    /// No problem was found, but the rehearsal ended early, or no page has worked.
    Inconclusive,
}

impl Verdict {
    /// The stable code of the failure that this verdict gives its job; none if the job succeeds.
    pub const fn failure_code(self) -> Option<&'static str> {
        match self {
            Self::Passed => None,
            Self::Failed => Some("rehearsal_failed"),
            Self::Inconclusive => Some("rehearsal_inconclusive"),
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Inconclusive => "inconclusive",
        })
    }
}

/// A service of the copy, and the source of its data.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RehearsedService {
    /// The service.
    pub service: ServiceName,
    /// The time of its data; omitted if it started empty.
    pub at: Option<Timestamp>,
    /// The number of the backup; omitted if the data came from the archive, or if it started empty.
    pub backup: Option<u64>,
    /// True for a service that is not meant to have backups, so that a recovery is complete without its data.
    pub is_cache: bool,
}

impl RehearsedService {
    /// The name of the source, such as `backup 3`; none if it started empty.
    pub fn source(&self) -> Option<String> {
        let name = self.backup.map_or_else(|| "the archive".to_owned(), |number| format!("backup {number}"));
        self.at.map(|_| name)
    }
}

/// A page, and the response to it in each step that was reached.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RehearsedPage {
    /// The path.
    pub path: String,
    /// The instance type that was asked.
    pub instance_type: InstanceTypeName,
    /// The `Host` header; omitted if it was the copy's own hostname.
    pub host: Option<String>,
    /// True if the page is known to work in production, because it is the health path or in the access log.
    pub works_in_production: bool,
    /// True if the access log has the page only after the time of the data, which may therefore lack it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_newer_than_data: bool,
    /// True if the copy's responses are those to the stored login.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_logged_in: bool,
    /// The response of production without a login. It is only requested if the copy redirects or refuses the page.
    pub production: Option<PageResult>,
    /// The response of the current release on the restored data.
    pub before: Option<PageResult>,
    /// The response of the current release after the new release commands.
    pub migrated: Option<PageResult>,
    /// The response of the new release.
    pub new: Option<PageResult>,
}

/// The best of a few responses to the same request.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PageResult {
    /// The status; omitted without a response.
    pub status: Option<u16>,
    /// The target of a redirect, without its hostname and its query.
    pub location: Option<String>,
    /// The time until the response.
    pub time: Span,
    /// The error in the instance's log, or else the beginning of the error page; omitted if the page works.
    pub error: Option<String>,
}

/// A reason why a rehearsal has not passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RehearsalProblem {
    /// The kind of problem.
    pub kind: ProblemKind,
    /// One sentence.
    pub message: String,
    /// The error from the log, or the last lines of the output.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub output: String,
}

/// The kinds of problems, in the order of the steps that find them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// The release could not be built.
    BuildFailed,
    /// A service has data, but no backup. Only a proof of recovery fails for this.
    NoBackup,
    /// A backup could not be restored.
    RestoreFailed,
    /// The current release does not start on the restored data.
    CurrentDoesNotStart,
    /// A page of production fails on the restored data. Only a proof of recovery fails for this.
    PageNotRecovered,
    /// The new release commands have failed.
    ReleaseCommandFailed,
    /// The release commands would have blocked visitors for too long.
    LongLock,
    /// After the migration, a page or a statement of the current release fails, or the schema no longer suits it.
    BreaksCurrentRelease,
    /// The migration has deleted rows.
    LostRows,
    /// The new release does not start.
    NewDoesNotStart,
    /// A page fails in the new release.
    BrokenPage,
    /// A page is much slower in the new release.
    SlowerPage,
    /// The user's command has failed.
    CommandFailed,
    /// The rehearsal ended early for a reason that says nothing about the release.
    Interrupted,
    /// Nothing has failed, but no page of the copy shows that the release works.
    NoWorkingPage,
}
