//! `pm machine`: the steps of `pm up`, `pm cluster upgrade` and `uninstall` that run on a server, as root.
//!
//! The caller uploads its own `pm` first, so both ends are the same program, and this protocol has no versions. The
//! request is a line of JSON on standard input, which keeps secrets out of the list of processes. The response is the
//! last line of standard output. Every step can be repeated after an interruption.

mod changes;
mod facts;
pub(crate) mod firewall;
mod membership;
pub(crate) mod service;
mod uninstall;

use std::io::{self, BufRead as _};

use common::digest::Digest;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use heart::machine::software;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::changes::Changes;
pub(crate) use self::facts::{MachineFacts, NodeFacts};
pub(crate) use self::membership::find_pacemaker;
pub(crate) use self::uninstall::DataChoice;
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::Output;

/// A step, and what it returns.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Changes nothing, and returns [`MachineFacts`].
    Inspect,
    /// Installs this program and the service, unless the machine is a node that has them.
    Install,
    /// Returns the packages that are missing for this software.
    FindMissing { names: Vec<String> },
    /// Installs them, and returns the reason if that fails.
    AddSoftware { names: Vec<String> },
    /// Creates a cluster.
    Create { hostname: String },
    /// Restores a cluster from the backup that follows on standard input.
    Restore {
        made: Timestamp,
        passphrase: Option<Secret>,
    },
    /// Notes that the restore is complete.
    EndRestore,
    /// Returns one of these addresses at which a pacemaker of the cluster responds.
    FindPacemaker {
        apis: Vec<String>,
        fingerprint: Digest,
    },
    /// Joins a cluster.
    Join { token: Secret },
    /// Starts the agent, unless it is running.
    Start,
    /// Returns a new token for an administrator.
    CreateToken { name: String, ttl: Option<Span> },
    /// Returns the addresses among these to which a firewall drops or rejects connections.
    Probe { addresses: Vec<(String, u16)> },
    /// Replaces the installed program with this one, and restarts the agent.
    Upgrade,
    /// Returns the nodes of its cluster, if its pacemaker responds.
    ListNodes,
    /// Undoes `pm up`, and returns phrases for what is left.
    Uninstall(DataChoice),
}

/// The error of a step.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StepError {
    pub(crate) code: String,
    pub(crate) doing: String,
    pub(crate) why: String,
    pub(crate) next: Option<String>,
}

/// Carries out the step on standard input.
pub(crate) async fn run(global: &GlobalArguments) -> CommandResult {
    let action = "read the step";
    let mut line = String::new();
    let read = io::stdin().lock().read_line(&mut line);
    read.map_err(|error| CommandError::file(action, &error))?;
    let step = serde_json::from_str(&line);
    let step = step.map_err(|_| CommandError::usage(action, "this verb is only for `pm up`"))?;
    let response = execute(step, global).await.map_err(|error| StepError {
        code: error.code.clone(),
        doing: error.action.clone(),
        why: format!("{}\n{}", error.reason, error.rendered),
        next: error.next.clone(),
    });
    Output::new(global.format).bytes(format!("\n{}\n", json!(response)).as_bytes())
}

async fn execute(step: Step, global: &GlobalArguments) -> CommandResult<Value> {
    let not_recorded = |error| CommandError::file("record the changes to the machine", &error);
    if matches!(step, Step::Install | Step::AddSoftware { .. }) {
        Changes::begin(service::has_unit()).map_err(not_recorded)?;
    }
    Ok(match step {
        Step::Inspect => json!(facts::inspect()?),
        Step::Install => json!(service::install(facts::node()?.is_some())?),
        Step::FindMissing { names } => {
            let missing = software::missing_packages(&names);
            json!(missing.map_err(|error| CommandError::file("look for packages", &error))?)
        }
        Step::AddSoftware { names } => match software::install(&names) {
            Ok(packages) => json!(Changes::add_packages(packages).map_err(not_recorded)?),
            Err(error) => json!(error.to_string()),
        },
        Step::Create { hostname } => json!(membership::create(&hostname)?),
        Step::Restore { made, passphrase } => {
            json!(Box::pin(membership::restore(made, passphrase.as_ref())).await?)
        }
        Step::EndRestore => json!(membership::end_restore()?),
        Step::FindPacemaker { apis, fingerprint } => {
            json!(find_pacemaker(&apis, &fingerprint).await)
        }
        Step::Join { token } => json!(membership::join(&token).await?),
        Step::Start => json!(service::start(&facts::data_directory()?).await?),
        Step::CreateToken { name, ttl } => {
            json!(membership::create_token(name, ttl, global).await?)
        }
        Step::Probe { addresses } => json!(firewall::find_blocked(addresses).await),
        Step::ListNodes => match Connection::for_node(&facts::data_directory()?, global) {
            Ok(connection) => json!(connection.client.nodes().await.ok()),
            Err(_) => Value::Null,
        },
        Step::Uninstall(choice) => json!(uninstall::run(choice).await?),
        Step::Upgrade => {
            let ports = facts::node()?
                .map(|node| node.router_ports())
                .unwrap_or_default();
            json!(service::upgrade(&facts::data_directory()?, &ports).await?)
        }
    })
}
