//! `pm repository`: connects an application to a repository, from which every push is deployed.

mod connect;
mod keys;
mod previews;

use std::time::Duration;

use clap::Subcommand;
use common::api::ProblemCode;
use common::api::comparison::Consent;
use common::api::repositories::{
    DISCONNECT, FETCH, FETCH_PREVIEW, FetchPreview, FetchView, MAIN_BRANCH, RENEW, RepositoryView, VIEW,
};
use common::id::{ApplicationId, ApplicationName, JobId};
use common::repository::{FetchError, Keys};
use common::time::Timestamp;

use super::login::Secrets;
use super::promote::ApplicationRef;
use crate::connection::follow::follow;
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::output::{ago, table};
use crate::terminal::suggestion::with_workspace;

#[derive(Debug, Subcommand)]
pub(crate) enum RepositoryVerb {
    /// Add a git remote to this repository; pushing to it deploys.
    Remote(super::git::remote::RemoteArguments),
    /// Deploy an application from a repository whenever something is pushed there.
    Connect(connect::ConnectArguments),
    /// Renew the token or deploy key of a repository; nothing else changes.
    Credentials {
        /// The application.
        application: ApplicationName,
        #[command(flatten)]
        credentials: keys::KeyArguments,
    },
    /// Choose the variables, the data and the limits of previews.
    Previews(previews::PreviewsArguments),
    /// Show an application's repository, and the outcome of its latest commits.
    Show {
        /// The application.
        application: ApplicationName,
    },
    /// Fetch the newest commit and deploy it, as after a push.
    Fetch {
        /// The application.
        application: ApplicationName,
        /// Deploy this pull request instead, also if its preview was removed.
        #[arg(long, value_name = "NUMBER", conflicts_with = "yes")]
        pull_request: Option<u64>,
        /// Return immediately instead of waiting.
        #[arg(long)]
        detach: bool,
        /// Agree to the warnings of the deployment.
        #[arg(long)]
        yes: bool,
    },
    /// Stop deploying from the repository; the application keeps running.
    Disconnect {
        /// The application.
        application: ApplicationName,
    },
}

/// The time between two requests for the result of a fetch.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

pub(crate) async fn run(connection: &Connection, verb: &RepositoryVerb) -> CommandResult {
    match verb {
        RepositoryVerb::Remote(_) => unreachable!("it is dispatched without a connection"),
        RepositoryVerb::Connect(arguments) => connect::run(connection, arguments).await,
        RepositoryVerb::Credentials { application, credentials } => renew(connection, application, credentials).await,
        RepositoryVerb::Previews(arguments) => previews::run(connection, arguments).await,
        RepositoryVerb::Show { application } => {
            let id = connection.application(application).await?.id;
            let view = fetch_repository_view(connection, id, application).await?;
            connection.print(&view, describe)
        }
        RepositoryVerb::Fetch { application, pull_request, detach, yes } => {
            let consent = if *yes { Consent::AnyWarning } else { Consent::Missing };
            let id = connection.application(application).await?.id;
            let source = pull_request.map_or(FetchSource::Branch(consent), FetchSource::PullRequest);
            fetch(connection, ApplicationRef { id, name: application }, &source, *detach).await
        }
        RepositoryVerb::Disconnect { application } => {
            let id = connection.application(application).await?.id;
            // Fails if there is no repository.
            fetch_repository_view(connection, id, application).await?;
            let action = format!("disconnect the repository of `{application}`");
            connection.change(&DISCONNECT, id, &(), &action).await?;
            connection.print(&serde_json::json!({}), |_| {
                format!("Disconnected the repository of `{application}`, which keeps running.")
            })
        }
    }
}

async fn renew(connection: &Connection, name: &ApplicationName, arguments: &keys::KeyArguments) -> CommandResult {
    let action = format!("renew the credentials for the repository of `{name}`");
    let id = connection.application(name).await?.id;
    let url = fetch_repository_view(connection, id, name).await?.url;

    let mut credentials = keys::obtain_credentials(arguments, name, &url, &action)?;
    if credentials.keys == Keys::default() {
        // The cluster keeps the user name, so only the password is needed.
        credentials.keys.password = Some(Secrets::new(&action).ask("New token or password")?);
    }

    connection.change(&RENEW, id, &credentials.keys, &action).await?;
    let output = serde_json::json!({ "public_key": credentials.public_key });
    connection.print(&output, |_| match &credentials.public_key {
        Some(key) if credentials.is_new => format!("Add this new deploy key to {url}:\n  {key}"),
        Some(_) | None => format!("Renewed the credentials for {url}."),
    })
}

async fn fetch_repository_view(
    connection: &Connection,
    id: ApplicationId,
    name: &ApplicationName,
) -> CommandResult<RepositoryView> {
    connection.get(&VIEW, id, &format!("show the repository of `{name}`")).await
}

fn describe(view: &RepositoryView) -> String {
    let branch = view.branch.as_deref().unwrap_or("the main branch");
    let mut text = format!(
        "repository     {}\nbranch         {branch}\npull requests  {}\nwebhook        {}\n",
        view.url,
        if view.has_previews { "yes" } else { "no" },
        view.hook
    );

    for (name, path) in [("directory", &view.folder.directory), ("manifest", &view.folder.manifest)] {
        text.extend(path.iter().map(|path| format!("{name:<15}{path}\n")));
    }
    let options = [("polls", view.polls), ("checks first", view.waits_for_checks), ("rehearses", view.rehearses)];
    for (name, is_on) in options {
        text += &format!("{name:<15}{}\n", if is_on { "yes" } else { "no" });
    }
    if view.rehearses {
        text += &format!("requires pass  {}\n", if view.requires_pass { "yes" } else { "no" });
    }
    text.extend(view.not_live.iter().map(|reason| format!("not live       {reason}\n")));
    text.extend(view.previews.as_ref().map(previews::describe_settings));
    for source in &view.waiting {
        text += &match view.waits_for.get(source) {
            Some(reason) => format!("waiting        {source}, for {reason}\n"),
            None => format!("under way      {source}\n"),
        };
    }
    text.extend(view.previews.as_ref().map(previews::describe_pull_requests));

    if view.fetches.is_empty() {
        return text;
    }

    let rows = view.fetches.iter().rev().map(|fetch| {
        let FetchView { source, ended, fetched, .. } = fetch;
        let version = fetched.version.map(|version| format!("release {version}"));
        let failure = fetch.error().and_then(|error| error.why.lines().next().map(str::to_owned));
        vec![
            source.clone(),
            ago(*ended),
            fetched.revision.as_ref().map(ToString::to_string).unwrap_or_default(),
            failure.or(version).or_else(|| fetch.is_skipped().then(|| "no preview".to_owned())).unwrap_or_default(),
            fetched.url.clone().unwrap_or_default(),
        ]
    });
    text = text + "\n" + &table(&["SOURCE", "WHEN", "COMMIT", "RESULT", "URL"], rows);

    let newest = view.fetches.last();
    if let Some((newest, error)) = newest.and_then(|fetch| Some((fetch, fetch.error()?))) {
        text = text + "\n" + &command_error(error, &format!("deploy {}", newest.source)).human();
    }
    text
}

fn command_error(fetch: FetchError, action: &str) -> CommandError {
    let needs_consent = fetch.code == ProblemCode::ConsentRequired;
    let code = if needs_consent { ProblemCode::ConsentRequired.as_str() } else { code::JOB_FAILED };
    let mut error = CommandError::new(code, action, fetch.why);
    error.next = fetch.next;
    error.output = fetch.output;
    error.job = fetch.job;
    error
}

/// The thing whose newest commit is deployed.
enum FetchSource {
    /// The deployed branch, with the user's consent to its warnings.
    Branch(Consent),
    PullRequest(u64),
}

impl FetchSource {
    /// Its name in the lists of a repository.
    fn name_in(&self, view: &RepositoryView) -> String {
        match self {
            Self::Branch(_) => view.branch.clone().unwrap_or_else(|| MAIN_BRANCH.to_owned()),
            Self::PullRequest(number) => format!("#{number}"),
        }
    }

    /// Its latest result.
    fn last_fetch<'a>(&self, view: &'a RepositoryView) -> Option<&'a FetchView> {
        let name = self.name_in(view);
        view.fetches.iter().rev().find(|fetch| fetch.source == name)
    }
}

/// Deploys the newest commit, and shows the progress.
async fn fetch(
    connection: &Connection,
    ApplicationRef { id, name }: ApplicationRef<'_>,
    source: &FetchSource,
    is_detached: bool,
) -> CommandResult {
    let action = fetch_action(name);
    let before = source.last_fetch(&fetch_repository_view(connection, id, name).await?).map(|fetch| fetch.ended);
    match source {
        FetchSource::Branch(consent) => {
            let key = idempotency_key()?;
            let sent = connection.client.change_with_consent(&FETCH, id, &(), &key, consent).await;
            sent.map_err(connection.failed(&action))?;
        }
        &FetchSource::PullRequest(pull_request) => {
            connection.change(&FETCH_PREVIEW, id, &FetchPreview { pull_request }, &action).await?;
        }
    }
    if is_detached {
        let line =
            format!("`pm repository show {}` shows the result.", with_workspace(name.as_str(), &connection.workspace));
        connection.inform(&line);
        return Ok(());
    }

    connection.progress.spin("fetching");
    let outcome = wait_for_outcome(connection, ApplicationRef { id, name }, source, before).await;
    connection.progress.clear();
    let outcome = outcome?;
    if let Some(error) = outcome.error() {
        return Err(command_error(error, &action));
    }

    connection.print(&outcome, |outcome| {
        let fetched = &outcome.fetched;
        if outcome.is_skipped() {
            return format!("{} has no preview, because it does not change the folder of `{name}`.", outcome.source);
        }
        let version = fetched.version.map(|version| version.to_string());
        let commit = fetched.revision.as_ref().map(ToString::to_string);
        let url = fetched.url.as_ref().map(|url| format!("{url}\n"));
        format!(
            "Deployed release {} of `{name}`: commit {}.\n{}",
            version.unwrap_or_default(),
            commit.unwrap_or_default(),
            url.unwrap_or_default()
        )
    })
}

fn fetch_action(name: &ApplicationName) -> String {
    format!("deploy `{name}` from its repository")
}

/// Waits for a result that is newer than `before`, and follows the jobs until then.
async fn wait_for_outcome(
    connection: &Connection,
    ApplicationRef { id, name }: ApplicationRef<'_>,
    source: &FetchSource,
    before: Option<Timestamp>,
) -> CommandResult<FetchView> {
    let action = &fetch_action(name);
    let mut ticker = host::ticker(POLL_INTERVAL);
    let mut followed_job: Option<JobId> = None;

    loop {
        ticker.tick().await;
        let view = fetch_repository_view(connection, id, name).await?;
        let is_done = !view.waiting.contains(&source.name_in(&view));
        if let Some(outcome) = source.last_fetch(&view).filter(|fetch| is_done && Some(fetch.ended) > before) {
            return Ok(outcome.clone());
        }
        if matches!(source, FetchSource::PullRequest(_)) {
            continue;
        }

        // If this fails, the job's progress is not shown yet. The next round asks again.
        let job = connection.client.application(id).await.ok().and_then(|application| application.job);
        if let Some(job) = job.filter(|job| Some(*job) != followed_job) {
            followed_job = Some(job);
            // A failed job is no error here, because the outcome of the fetch has the reason.
            if let Err(error) = follow(connection, job, action).await
                && error.exit_code == crate::connection::follow::INTERRUPTED_EXIT_CODE
            {
                return Err(error);
            }
        }
    }
}
