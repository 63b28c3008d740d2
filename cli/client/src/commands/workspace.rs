//! `pm workspace`: manages workspaces and their limits.

mod change;

use clap::{Args, Subcommand};
use common::api::workspaces::{DELETE, LIMIT, QUOTA, QuotaView, WorkspaceChange};
use common::api::{CreateWorkspace, NoQuery, ProblemCode};
use common::id::WorkspaceStub;
use common::manifest::quantity::memory_bytes;
use common::node_settings::NodeTag;
use common::workspace::WorkspaceLimits;
use indicatif::BinaryBytes;

use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::output::table;

#[derive(Debug, Subcommand)]
pub(crate) enum WorkspaceVerb {
    /// List the workspaces.
    List,
    /// Create a workspace.
    Create(CreateArguments),
    /// Change the variables, secrets, tags and policy of a workspace, and show them.
    Set(change::SetArguments),
    /// Delete a workspace that has no applications.
    Delete {
        /// The workspace's stub.
        stub: WorkspaceStub,
        /// Skip the confirmation prompt about its deleted applications.
        #[arg(long)]
        yes: bool,
    },
    /// Limit what the applications of a workspace may use together, and show what they use.
    Limit(LimitArguments),
}

/// Arguments of `pm workspace create`.
#[derive(Debug, Args)]
pub(crate) struct CreateArguments {
    /// The workspace's name in hostnames and on the command line.
    stub: WorkspaceStub,
    /// The display name [default: the stub].
    #[arg(long)]
    name: Option<String>,
    /// A tag that applications see in PM_METADATA; may be repeated.
    #[arg(long = "tag", value_name = "KEY=VALUE")]
    tags: Vec<NodeTag>,
    /// Start with the limits, variables and policy of another workspace, or of `free`: three instances, no custom
    /// domains, sleep after six hours, and deletion after 30 days.
    #[arg(long, value_name = "WORKSPACE")]
    like: Option<WorkspaceStub>,
}

/// Arguments of `pm workspace limit`.
#[derive(Debug, Args)]
pub(crate) struct LimitArguments {
    /// The workspace's stub.
    stub: WorkspaceStub,
    /// The maximum number of instances, or `none`.
    #[arg(long, value_name = "N")]
    instances: Option<Limit>,
    /// The maximum sum of `limits.memory` over all instances, such as 16GiB, or `none`.
    #[arg(long, value_name = "SIZE")]
    memory: Option<Limit>,
    /// The maximum number of services, or `none`.
    #[arg(long, value_name = "N")]
    services: Option<Limit>,
}

/// A number, a size, or `none`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit(pub(crate) Option<u64>);

impl std::str::FromStr for Limit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("none") {
            return Ok(Self(None));
        }
        memory_bytes(text).map(|number| Self(Some(number))).ok_or_else(|| {
            format!("`{text}` is not a limit: write a number such as 20, a size such as 16GiB, or `none`")
        })
    }
}

pub(crate) async fn run(connection: &Connection, verb: &WorkspaceVerb) -> CommandResult {
    match verb {
        WorkspaceVerb::List => list(connection).await,
        WorkspaceVerb::Create(arguments) => create(connection, arguments).await,
        WorkspaceVerb::Set(arguments) => set(connection, arguments).await,
        WorkspaceVerb::Delete { stub, yes } => delete(connection, stub, *yes).await,
        WorkspaceVerb::Limit(arguments) => change_limits(connection, arguments).await,
    }
}

async fn list(connection: &Connection) -> CommandResult {
    let workspaces = connection.workspaces("list the workspaces").await?;
    connection.print(&workspaces, |workspaces| {
        let rows = workspaces.iter().map(|workspace| {
            vec![
                workspace.stub.to_string(),
                workspace.name.clone(),
                serde_json::to_string(&workspace.tags).unwrap_or_default(),
            ]
        });
        table(&["WORKSPACE", "NAME", "TAGS"], rows)
    })
}

async fn set(connection: &Connection, arguments: &change::SetArguments) -> CommandResult {
    let stub = &arguments.stub;
    let before = change::find(connection, stub).await?;
    let mut wanted = arguments.change(&before.policy);
    arguments.add_secrets(&before, &mut wanted)?;
    if wanted != WorkspaceChange::default() {
        change::send(connection, stub, &wanted).await?;
        connection.inform("Each application gets this with its next deployment or restart.");
    }
    connection.print(&change::find(connection, stub).await?, change::describe)
}

async fn create(connection: &Connection, arguments: &CreateArguments) -> CommandResult {
    let stub = &arguments.stub;
    let name = arguments.name.as_deref();
    let tags = arguments.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect();

    let mut template = None;
    if let Some(like) = &arguments.like {
        // Creating is repeatable, but must not let the applications of an existing workspace expire.
        if change::find(connection, stub).await.is_ok() {
            let error = CommandError::failed(format!("create workspace `{stub}`"), "it already exists");
            return Err(error.next("change it with `pm workspace set` and `pm workspace limit`"));
        }
        template = Some(change::load_template(connection, like).await?);
    }

    let mut workspace = connection
        .client
        .create_workspace(
            &CreateWorkspace { name: name.unwrap_or(stub.as_str()).to_owned(), stub: stub.clone(), tags },
            &idempotency_key()?,
        )
        .await
        .map_err(connection.failed(format!("create workspace `{stub}`")))?;
    if let Some((limits, wanted)) = template {
        let action = format!("limit the new workspace `{stub}`");
        connection.change(&LIMIT, stub.clone(), &limits, &action).await?;
        change::send(connection, stub, &wanted).await?;
        workspace = change::find(connection, stub).await?;
    }

    connection.print(&workspace, |workspace| {
        format!("Created workspace `{}`; `pm --workspace {0} deploy DIR` deploys to it.", workspace.stub)
    })
}

async fn delete(connection: &Connection, stub: &WorkspaceStub, is_confirmed: bool) -> CommandResult {
    let action = format!("delete workspace `{stub}`");
    let result = if is_confirmed {
        connection.destroy(&DELETE, stub.clone(), &action).await
    } else {
        connection.change(&DELETE, stub.clone(), &(), &action).await
    };
    match result {
        Err(error) if error.code == ProblemCode::ConsentRequired => {
            let warning = format!("The deleted applications of `{stub}` can then no longer be brought back.");
            confirm::ask(&warning, stub.as_str(), &action, &format!("pm workspace delete {stub} --yes"))?;
            connection.destroy(&DELETE, stub.clone(), &action).await?;
        }
        result => result?,
    }
    connection.print(&stub, |stub| format!("Deleted workspace `{stub}`."))
}

/// Changes the given limits, and shows all of them.
async fn change_limits(connection: &Connection, arguments: &LimitArguments) -> CommandResult {
    let stub = &arguments.stub;
    let action = format!("limit workspace `{stub}`");
    let client = &connection.client;
    let fetch = || client.get(&QUOTA, stub.clone(), &NoQuery {});
    let mut quota = fetch().await.map_err(connection.failed(action.clone()))?;

    let LimitArguments { stub: _, instances, memory, services } = arguments;
    let before = quota.limits;
    let limits = WorkspaceLimits {
        instances: instances.map_or(before.instances, |limit| limit.0),
        memory: memory.map_or(before.memory, |limit| limit.0),
        services: services.map_or(before.services, |limit| limit.0),
    };
    if limits != before {
        connection.change(&LIMIT, stub.clone(), &limits, &action).await?;
        quota.limits = limits;
    }

    connection.print(&quota, |QuotaView { limits, used }| {
        let count = |number: Option<u64>| number.map(|number| number.to_string());
        let size = |bytes: Option<u64>| bytes.map(|bytes| BinaryBytes(bytes).to_string());
        let rows = [
            ("instances", count(used.instances), count(limits.instances)),
            ("memory", size(used.memory), size(limits.memory)),
            ("services", count(used.services), count(limits.services)),
        ];
        let row = |(resource, used, maximum): (&str, Option<String>, Option<String>)| {
            let maximum = maximum.unwrap_or_else(|| "-".to_owned());
            vec![resource.to_owned(), used.unwrap_or_default(), maximum]
        };
        table(&["OF", "USED", "AT MOST"], rows.map(row))
    })
}
