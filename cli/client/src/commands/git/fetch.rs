//! A task of the cluster: fetches a repository, deploys it, and reports the outcome to the forge.

use std::io::{self, Read as _};
use std::time::Duration;

use clap::Args;
use common::api::ProblemCode;
use common::api::rehearsals::Rehearsal;
use common::forge::api::TokenHeader;
use common::forge::{Progress, Status, path_of};
use common::id::ApplicationName;
use common::repository::{FetchError, FetchResult, FetchTask, Fetched};
use common::revision::Revision;
use reqwest::{RequestBuilder, Response};

use super::failed;
use crate::commands::deploy::rehearsed::PromotionRule;
use crate::commands::deploy::{DeployOutput, Deployment};
use crate::connection::access::GlobalArguments;
use crate::error::{CommandError, CommandResult};
use crate::projects::revision;
use crate::projects::source::{Credentials, RemoteRevision, Source, is_repository};
use crate::terminal::output::Output;
use crate::terminal::progress::write_stderr;
use crate::terminal::suggestion::with_workspace;

/// The variable that says what to fetch.
pub(super) const REQUEST_VARIABLE: &str = "PM_FETCH";
/// The largest request on standard input: far more than a private key.
const REQUEST_MAX_BYTES: u64 = 1 << 20;
/// The time limit of a request to a forge.
const FORGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Arguments of `pm git fetch`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct FetchArguments {
    /// The application.
    application: ApplicationName,
    /// Has no effect.
    // Upgrade from format 7: its pacemakers pass this flag if the task names a folder.
    #[arg(long)]
    folder: bool,
    /// Deploy this commit instead of the newest.
    #[arg(long)]
    commit: Option<String>,
    /// Rehearse the commit first. It is also deployed if the only problem is that no page has worked.
    #[arg(long)]
    rehearse: bool,
    /// Rehearse the commit first, and deploy it only if it passes.
    #[arg(long)]
    require_pass: bool,
    /// Agree to the warnings of the deployment.
    #[arg(long)]
    yes: bool,
}

impl FetchArguments {
    /// None if the commit is not rehearsed.
    fn promotion_rule(&self) -> Option<PromotionRule> {
        if self.require_pass {
            return Some(PromotionRule::RequirePass);
        }
        self.rehearse.then_some(PromotionRule::AllowNoWorkingPage)
    }
}

pub(super) async fn run(arguments: &FetchArguments, global: &GlobalArguments) -> CommandResult {
    let action = format!("fetch the repository of `{}`", arguments.application);
    let request = std::env::var(REQUEST_VARIABLE)
        .ok()
        .and_then(|text| serde_json::from_str::<FetchTask>(&text).ok())
        .ok_or_else(|| failed(&action, &"this command is only for the cluster"))?;

    let mut fetched = Fetched::default();
    let mut global = global.clone();
    global.review.agrees = arguments.yes;
    let deployed = fetch_and_deploy(&request, arguments, &global, &mut fetched).await;

    let error = deployed.as_ref().err().map(|error| FetchError {
        code: error.code.clone(),
        why: error.reason.clone(),
        next: error.next.clone(),
        output: format!("{}{}", error.rendered, error.output),
        job: error.job,
    });
    let text = serde_json::to_string(&FetchResult { fetched, error }).map_err(|error| failed(&action, &error))?;
    Output::new(global.format).bytes(text.as_bytes())?;
    deployed
}

/// Deploys a commit, or else the newest commit. `fetched` gets each fact as soon as it is known.
async fn fetch_and_deploy(
    request: &FetchTask,
    arguments: &FetchArguments,
    global: &GlobalArguments,
    fetched: &mut Fetched,
) -> CommandResult {
    let application = &arguments.application;
    let application_argument = with_workspace(application.as_str(), &global.workspace);
    let next = format!("`pm repository credentials {application_argument} --user NAME` asks for a new token");
    let mut source = fetch(request, arguments.commit.as_deref(), &next)?;
    fetched.revision = revision::detect(&source.directory);

    let reporter = Reporter {
        request,
        revision: fetched.revision.as_ref(),
        context: format!("{application} in {}", global.workspace),
    };
    let rule = arguments.promotion_rule();
    let description = if rule.is_some() { "It is being rehearsed." } else { "It is being deployed." };
    reporter.report(Progress::Begun, description, None).await;

    let deployed = match Deployment::of_folder(application, &mut source, &request.folder) {
        Ok(deployment) if let Some(rule) = rule => Box::pin(deployment.rehearse_and_promote(rule, global)).await,
        Ok(deployment) => deployment.connect_and_deploy(global).await,
        Err(error) => Err(error),
    };
    let consent_command = format!("pm repository fetch {application_argument} --yes");
    let deployed = deployed.map_err(|error| error.consent_with(&consent_command));

    match &deployed {
        Ok(DeployOutput { version, urls, rehearsal, .. }) => {
            let message = if rehearsal.as_deref().is_some_and(Rehearsal::lacks_working_page) {
                format!("It is release {version}. Its rehearsal was inconclusive: no page has worked.")
            } else {
                format!("It is release {version}.")
            };
            let url = urls.first().map(String::as_str);
            reporter.report(Progress::Deployed, &message, url).await;
            fetched.version = Some(*version);
            fetched.url = urls.first().cloned();
        }
        // Forges cut a long description, so it has the command instead of the warnings.
        Err(error) if error.code == ProblemCode::ConsentRequired => {
            let message = format!("It has a warning, and needs consent: {consent_command}");
            reporter.report(Progress::Failed, &message, None).await;
        }
        Err(error) => reporter.report(Progress::Failed, &error.reason, None).await,
    }
    deployed.map(drop)
}

/// The dry run of the console's form, which keeps the credentials out of the arguments.
pub(super) async fn plan(
    application: &ApplicationName,
    assume_command: Option<String>,
    global: &GlobalArguments,
) -> CommandResult {
    let action = format!("fetch the repository of `{application}`");
    let request: FetchTask = serde_json::from_reader(io::stdin().take(REQUEST_MAX_BYTES))
        .map_err(|_| failed(&action, &"this command is only for the console"))?;
    if !is_repository(&request.url) {
        return Err(failed(&action, &"its address must begin like `https://` or `git@`"));
    }

    let mut source = fetch(&request, None, "enter the credentials under “Private repository”")?;
    let mut deployment = Deployment::of_folder(application, &mut source, &request.folder)?;
    deployment.arguments.assume_command = assume_command;

    let mut global = global.clone();
    global.review.is_dry_run = true;
    deployment.run(&global).await
}

/// Fetches the repository of a task. `next` is the advice if the repository refuses access.
fn fetch(request: &FetchTask, commit: Option<&str>, next: &str) -> CommandResult<Source> {
    let remote = RemoteRevision {
        address: &request.url,
        branch: request.branch.as_deref(),
        commit,
        credentials: &Credentials::from_keys(&request.keys, &request.url)?,
    };
    remote.fetch().map_err(|error| mark_refusal(error, next))
}

/// Gives an error of git its own code and the advice in `next`, if the repository has refused access.
pub(super) fn mark_refusal(mut error: CommandError, next: &str) -> CommandError {
    // The last pattern is GitHub's response to a fine-grained token that may not read the contents.
    let patterns = ["could not read Username", "Authentication failed", "access to repository not granted"];
    if patterns.iter().any(|pattern| error.reason.contains(pattern)) {
        FetchError::ACCESS_REFUSED.clone_into(&mut error.code);
        error.next(next)
    } else {
        error
    }
}

/// The client for the API of a forge.
pub(super) fn forge_client() -> reqwest::Result<reqwest::Client> {
    node::http::builder().timeout(FORGE_TIMEOUT).build()
}

/// Sends a request, and follows the redirect of a renamed repository with the same method. A redirect to another
/// origin is not followed, because the request contains the token.
pub(super) async fn send_to_forge(request: RequestBuilder) -> reqwest::Result<Response> {
    let copy = request.try_clone().map(RequestBuilder::build_split);
    let response = request.send().await?;

    let target = response.headers().get("location").and_then(|text| response.url().join(text.to_str().ok()?).ok());
    if let (Some((client, Ok(mut copy))), Some(target)) = (copy, target)
        && matches!(response.status().as_u16(), 301 | 307 | 308)
        && target.origin() == response.url().origin()
    {
        *copy.url_mut() = target;
        return client.execute(copy).await;
    }
    Ok(response)
}

/// Reports the status of a commit to a forge.
struct Reporter<'a> {
    request: &'a FetchTask,
    revision: Option<&'a Revision>,
    /// The application and its workspace.
    context: String,
}

impl Reporter<'_> {
    /// If the forge refuses the status, this only prints a notice.
    async fn report(&self, progress: Progress, description: &str, url: Option<&str>) {
        let FetchTask { url: repository, keys, forge, .. } = self.request;
        let (Some(forge), Some(token), Some(revision)) = (forge, &keys.password, self.revision) else {
            return;
        };
        let status = Status { commit: &revision.commit, progress, description, url, context: &self.context };
        let Some(request) = forge.status(repository, &status) else {
            return;
        };

        let TokenHeader { name, prefix } = request.authorization;
        let sending = async {
            let post = forge_client()?
                .post(&request.url)
                .header(name, format!("{prefix}{}", token.reveal()))
                .json(&request.body);
            send_to_forge(post).await?.error_for_status()
        };
        if let Err(error) = sending.await {
            let error = error.without_url();
            write_stderr(&format!(
                "notice: could not report the status of {} to {forge}: {error}",
                path_of(repository)
            ));
        }
    }
}
