//! How a verb connects to the cluster: URL, token and workspace.

pub mod access;
pub mod credentials;
pub(crate) mod follow;
pub(crate) mod format_7;
pub(crate) mod last_output;
pub(crate) mod new_application;
pub(crate) mod queue;
pub(crate) mod review;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Mutex;

use common::api::comparison::Consent;
use common::api::{ApplicationView, ClusterStatus, ClusterView, Endpoint, Form, Json, Names, NoQuery, ProblemCode};
use common::id::{ApplicationId, ApplicationName, NodeId, WorkspaceStub};
use common::node::Node;
use common::plan::PlanItem;
use common::workspace::Workspace;
use node::tls::{NodeIdentity, Tls, fingerprint};
use pacemaker_client::{Client, ResponseForm};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::connection::access::{Access, GlobalArguments};
use crate::connection::credentials::Logins;
use crate::error::{CommandError, CommandResult, code};
use crate::system::random_text;
use crate::terminal::output::{Format, Output};
use crate::terminal::progress::Progress;
use crate::terminal::session;
use crate::terminal::suggestion::with_workspace;
use crate::terminal::value::NodeArgument;

/// The longest wait for the list of workspaces, which adds to the time that an unreachable cluster takes.
const WORKSPACES_LIMIT: std::time::Duration = std::time::Duration::from_secs(2);

/// Everything that a verb needs to talk to the cluster and to the user.
#[derive(Debug)]
pub struct Connection {
    /// The client of the cluster.
    pub client: Client,
    /// The cluster's URL, for messages.
    pub url: String,
    /// The workspace of the applications.
    pub workspace: WorkspaceStub,
    /// Where results go.
    pub output: Output,
    /// Where progress goes.
    pub progress: Progress,
    /// How the effects of a change are shown and confirmed before it is made.
    pub(crate) review: review::Review,
    /// The value of `--confirms`, until the change that it is for has begun.
    pub(crate) confirms: std::cell::RefCell<Option<String>>,
}

impl Connection {
    /// Chooses the cluster: `--url`, `PM_URL` or the login. Does not connect yet.
    pub(crate) fn open(global: &GlobalArguments) -> CommandResult<Self> {
        let mut connection = Self::to(Access::choose(global)?, global.workspace.clone(), Output::new(global.format))?;
        connection.progress.is_verbose = global.verbose;
        Ok(Self { review: global.review.clone(), confirms: global.review.confirms.clone().into(), ..connection })
    }

    /// Like [`open`](Self::open), but with the user's only workspace unless another one was named.
    pub(crate) async fn to_workspace(global: &GlobalArguments) -> CommandResult<Self> {
        let mut connection = Self::open(global)?;
        // If this fails, so does the verb's own request, which explains it better.
        if global.is_workspace_unnamed
            && let Ok(Ok(workspaces)) = tokio::time::timeout(WORKSPACES_LIMIT, connection.client.workspaces()).await
            && let [only] = workspaces.as_slice()
        {
            connection.workspace = only.stub.clone();
        }
        Ok(connection)
    }

    /// A connection to the agent of this machine, authenticated as its node.
    pub fn for_node(identity: NodeIdentity, url: String, global: &GlobalArguments) -> CommandResult<Self> {
        let failed = |error: &dyn std::error::Error| {
            CommandError::failed("show the node's certificate", host::error_chain(error))
        };
        let tls = Tls::new(identity).map_err(|error| failed(&error))?;
        let client = Client::with_tls(std::slice::from_ref(&url), &tls);
        let output = Output::new(global.format);
        Ok(Self {
            client: client.map_err(|error| failed(&error))?,
            url,
            workspace: global.workspace.clone(),
            output,
            progress: Progress::new(output),
            review: review::Review::default(),
            confirms: None.into(),
        })
    }

    /// A connection to a known cluster.
    pub fn to(access: Access, workspace: WorkspaceStub, output: Output) -> CommandResult<Self> {
        Ok(Self {
            client: if output.is_json() && !session::is_mcp() {
                access.client()?
            } else {
                access.client()?.reporting_notices(report_notice)
            },
            url: access.url,
            workspace,
            output,
            progress: Progress::new(output),
            review: review::Review::default(),
            confirms: None.into(),
        })
    }

    /// The URL of a live pacemaker, for commands and links that other people will use. Prefers a public address.
    pub(crate) async fn public_url(&self) -> String {
        // Without a response, the last URL is still the best guess.
        let public_api = self.client.cluster().await.ok().and_then(|cluster| cluster.public_api);
        let last_url = self.client.last_endpoint();
        let is_private = last_url
            .parse::<common::node_settings::Endpoint>()
            .ok()
            .and_then(|endpoint| endpoint.host.parse().ok())
            .is_some_and(common::network::is_private);
        if is_private { public_api.unwrap_or(last_url) } else { last_url }
    }

    /// The arguments with which `pm login` finds and trusts this cluster on another computer.
    pub(crate) async fn login_arguments(&self) -> CommandResult<String> {
        let authority = Logins::load()?
            .get(&self.url)
            .and_then(|login| login.authority.clone())
            // An SSH session has no login.
            .or_else(|| std::env::var("PM_CA").ok());
        let url = self.public_url().await;

        Ok(match authority.and_then(|text| fingerprint(&text).ok()) {
            Some(fingerprint) => format!("{url} --fingerprint {fingerprint}"),
            None => url,
        })
    }

    /// The same connection for an application that `pm` itself has made up: without progress, and without questions.
    pub(crate) fn silent(&self) -> Self {
        let progress = Progress::new(Output::new(Format::Json));
        Self {
            client: self.client.clone(),
            url: self.url.clone(),
            workspace: self.workspace.clone(),
            output: self.output,
            progress,
            review: review::Review { asks: false, agrees: true, ..self.review.clone() },
            confirms: self.confirms.clone(),
        }
    }

    /// Converts an error of the API. `action` completes "could not …" in the message.
    pub fn failed(&self, action: impl Into<String>) -> impl FnOnce(pacemaker_client::Error) -> CommandError {
        let action = action.into();
        move |error| CommandError::api(action, &self.url, &error)
    }

    /// Prints the result of a verb: `value` as JSON, or the text that `human` returns.
    pub(crate) fn print<T: Serialize>(&self, value: &T, human: impl FnOnce(&T) -> String) -> CommandResult {
        self.output.result(value, human)
    }

    /// Prints a line of progress.
    pub fn inform(&self, text: &str) {
        self.progress.line(text);
    }

    /// Prints a warning.
    pub fn warn(&self, text: impl Into<String>) {
        self.progress.item(&PlanItem::warning(text));
    }

    /// Reads a resource. `action` completes "could not …" in the error.
    pub(crate) async fn get<P: Names + Send, A: DeserializeOwned>(
        &self,
        endpoint: &Endpoint<P, NoQuery, (), Json<A>>,
        names: P,
        action: &str,
    ) -> CommandResult<A> {
        self.client.get(endpoint, names, &NoQuery {}).await.map_err(self.failed(action))
    }

    /// The response to a request that the command can do without. Prints a warning if the request has failed, unless
    /// the resource is gone or a leader is being elected.
    pub(crate) fn optional<T>(&self, response: Result<T, pacemaker_client::Error>, action: &str) -> Option<T> {
        let error = match response {
            Ok(value) => return Some(value),
            Err(error) => error,
        };

        let is_missing = error.status() == Some(404);
        let is_election = error.problem().is_some_and(|problem| problem.code == ProblemCode::NoLeader);
        if !is_missing && !is_election {
            self.warn(self.failed(action)(error).to_string());
        }
        None
    }

    /// Reads the cluster's identity and addresses.
    pub(crate) async fn cluster(&self, action: &str) -> CommandResult<ClusterView> {
        self.client.cluster().await.map_err(self.failed(action))
    }

    /// Reads the cluster's status.
    pub(crate) async fn cluster_status(&self, action: &str) -> CommandResult<ClusterStatus> {
        self.client.cluster_status().await.map_err(self.failed(action))
    }

    /// Lists the nodes.
    pub(crate) async fn nodes(&self, action: &str) -> CommandResult<Vec<Node>> {
        self.client.nodes().await.map_err(self.failed(action))
    }

    /// Lists the workspaces.
    pub(crate) async fn workspaces(&self, action: &str) -> CommandResult<Vec<Workspace>> {
        self.client.workspaces().await.map_err(self.failed(action))
    }

    /// Shows the effects of a change, and makes it once, even if the request has to be repeated.
    pub(crate) async fn change<P: Names + Clone + Send, B: Form<Value: Serialize + Sync>, A: ResponseForm>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        body: &B::Value,
        action: &str,
    ) -> CommandResult<A::Value> {
        loop {
            let consent = self.confirm(endpoint, names.clone(), body, action).await?;
            let key = idempotency_key()?;
            let response = self.client.change_with_consent(endpoint, names.clone(), body, &key, &consent).await;
            match response.map_err(self.failed(action)) {
                // The cluster has kept written files first, and the change now has other effects.
                Err(error) if error.code == ProblemCode::FilesPending => {}
                result => return result,
            }
        }
    }

    /// Sends a request that deletes data for good. The user must have answered the verb's question, or given `--yes`.
    pub(crate) async fn destroy<P: Names + Send, A: ResponseForm>(
        &self,
        endpoint: &Endpoint<P, NoQuery, (), A>,
        names: P,
        action: &str,
    ) -> CommandResult<A::Value> {
        let key = idempotency_key()?;
        let response = self.client.change_with_consent(endpoint, names, &(), &key, &Consent::AnyWarning).await;
        response.map_err(self.failed(action))
    }

    /// Fails if the workspace does not exist, because a misspelled workspace would look like an empty workspace.
    pub(crate) async fn check_workspace(&self) -> CommandResult {
        self.check_other_workspace(&self.workspace).await
    }

    async fn check_other_workspace(&self, wanted: &WorkspaceStub) -> CommandResult {
        let action = format!("look into workspace `{wanted}`");
        let workspaces = self.workspaces(&action).await?;
        let names: Vec<&str> = workspaces.iter().map(|workspace| workspace.stub.as_str()).collect();
        if names.contains(&wanted.as_str()) {
            return Ok(());
        }
        let next = format!("workspaces: {}", names[..names.len().min(NAMES_LISTED)].join(", "));
        let reason = "there is no such workspace, or you have no role in it";
        Err(CommandError::new(code::NOT_FOUND, action, reason).next(next))
    }

    /// Looks an application up by its name.
    pub(crate) async fn application(&self, name: &ApplicationName) -> CommandResult<ApplicationView> {
        self.application_in(&self.workspace, name).await
    }

    /// The application with this name, if there is one.
    pub(crate) async fn application_if_any(&self, name: &str) -> CommandResult<Option<ApplicationView>> {
        let Ok(name) = ApplicationName::parse(name) else {
            return Ok(None);
        };
        match self.application(&name).await {
            Err(error) if error.code == code::NOT_FOUND => Ok(None),
            lookup => lookup.map(Some),
        }
    }

    /// Looks an application up in any workspace.
    pub(crate) async fn application_in(
        &self,
        workspace: &WorkspaceStub,
        name: &ApplicationName,
    ) -> CommandResult<ApplicationView> {
        let action = format!("find `{name}` in workspace `{workspace}`");
        let matches = self
            .client
            .applications(Some(workspace), Some(name.as_str()))
            .await
            .map_err(self.failed(action.clone()))?;
        if let Some(view) = matches.into_iter().find(|view| name.is_same(&view.name)) {
            return Ok(view);
        }

        let others = self.client.applications(Some(workspace), None).await.map_err(self.failed(action.clone()))?;
        if others.is_empty() {
            self.check_other_workspace(workspace).await?;
        }
        let names: Vec<&str> = others.iter().map(|view| view.name.as_str()).collect();
        let hint = not_found_hint(name.as_str(), &names, workspace);
        Err(CommandError::new(code::NOT_FOUND, action, NO_SUCH_APPLICATION).next(hint))
    }

    /// The ID of the application that a flag or an optional argument names.
    pub(crate) async fn application_id(&self, name: Option<&ApplicationName>) -> CommandResult<Option<ApplicationId>> {
        match name {
            Some(name) => Ok(Some(self.application(name).await?.id)),
            None => Ok(None),
        }
    }

    /// The number of a node that is given by number or name.
    pub(crate) async fn node(&self, node: &NodeArgument) -> CommandResult<NodeId> {
        let name = match node {
            NodeArgument::Number(number) => return Ok(*number),
            NodeArgument::Name(name) => name,
        };

        let action = format!("find node `{name}`");
        let nodes = self.nodes(&action).await?;
        let matches: Vec<NodeId> =
            nodes.iter().filter(|node| node.description.name.eq_ignore_ascii_case(name)).map(|node| node.id).collect();
        let reason = match matches.as_slice() {
            [node] => return Ok(*node),
            [] => "no node has that name".to_owned(),
            several => {
                let numbers: Vec<String> = several.iter().map(ToString::to_string).collect();
                format!("several nodes have that name: {}", numbers.join(", "))
            }
        };
        Err(CommandError::new(code::NOT_FOUND, action, reason)
            .next("`pm node list` shows the nodes; a number identifies exactly one"))
    }
}

/// The reason in the error for an unknown application.
pub(crate) const NO_SUCH_APPLICATION: &str = "no application there has that name";

/// How many names a message lists; more would not help.
const NAMES_LISTED: usize = 10;

fn not_found_hint(name: &str, names: &[&str], workspace: &WorkspaceStub) -> String {
    let mut hint = if names.is_empty() {
        format!(
            "deploy it first with `pm deploy {}`, or name another workspace with --workspace",
            with_workspace("DIR", workspace)
        )
    } else {
        let mut hint = format!("applications there: {}", names[..names.len().min(NAMES_LISTED)].join(", "));
        if names.len() > NAMES_LISTED {
            write!(hint, " and {} more", names.len() - NAMES_LISTED).expect("writing to a String cannot fail");
        }
        hint
    };

    if name.bytes().all(|byte| byte.is_ascii_digit()) {
        write!(hint, "; `pm why job:{name}` explains a job, and `pm logs instance:{name}` shows an instance's log")
            .expect("writing to a String cannot fail");
    }
    hint
}

/// An idempotency key, which lets an invocation retry a change without applying it twice.
pub(crate) fn idempotency_key() -> CommandResult<String> {
    Ok(format!("pm-{}", random_text()?))
}

/// Prints a message of the cluster once. Of the points to return to, it prints only the first of each application,
/// because returning to a later point would undo only a part of the command.
fn report_notice(text: &str) {
    static PRINTED_SUBJECTS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let subject = text.split_once("--restore").map_or(text, |(before, _)| before);
    if PRINTED_SUBJECTS.lock().is_ok_and(|mut printed| printed.insert(subject.to_owned())) {
        crate::terminal::progress::write_stderr(text);
    }
}
