//! `pm cluster recover`: lets the pacemaker of this machine continue alone after the majority is lost.

use std::path::PathBuf;
use std::time::Duration;

use agent::{NodeDirectory, NodeSettings, now};
use clap::{Args, ValueHint};
use client::error::{CommandError, CommandResult, code};
use client::terminal::output::{Output, ago};
use client::terminal::{confirm, value};
use common::time::Timestamp;
use pacemaker::{LostMember, Survivor};
use serde::Serialize;
use tokio::net::TcpStream;

use crate::configuration;
use crate::configuration::flags::ConfigurationArguments;
use crate::error::explain;

/// Arguments of `pm cluster recover`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Run this on the machine itself, while its agent is stopped. What only the lost pacemakers knew is gone: the last
changes, or everything since the backup if the data directory is one. Applications keep running in the meantime;
afterwards, routers and hearts follow this pacemaker. If more than one pacemaker is left, stop all of them, and
recover the one with the newest entry: the highest term, and within it the highest number. The others join again,
with new data directories.")]
pub(crate) struct RecoverArguments {
    #[command(flatten)]
    configuration: ConfigurationArguments,
    /// The data directory of this machine [default: /var/lib/paasmaker].
    #[arg(long, env = "PM_DATA_DIR", value_name = "DIR", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

const ACTION: &str = "let this pacemaker continue alone";
/// How long to wait for a connection to another pacemaker.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The result that is printed.
#[derive(Serialize)]
struct RecoverOutput {
    /// This machine's node.
    node: u64,
    /// When the last change that it knows was made.
    as_of: Timestamp,
    /// The term of the last entry in its log.
    term: u64,
    /// The index of that entry.
    entry: u64,
    /// The pacemakers that are removed from the group.
    lost: Vec<LostPacemaker>,
}

/// A lost pacemaker.
#[derive(Serialize)]
struct LostPacemaker {
    /// The pacemaker's node number.
    node: u64,
    /// The pacemaker's last known address.
    address: String,
}

impl From<LostMember> for LostPacemaker {
    fn from(member: LostMember) -> Self {
        Self { node: member.node, address: member.address }
    }
}

/// Checks that the other pacemakers are lost, asks for confirmation, and recovers.
pub(crate) async fn run(arguments: &RecoverArguments, output: Output) -> CommandResult {
    let overrides = NodeSettings { data_dir: arguments.data_dir.clone(), ..NodeSettings::default() };
    let settings = configuration::settings(&arguments.configuration, overrides)?;
    // Stays locked to the end. Fails if an agent is running, because the agent holds the lock.
    let directory = NodeDirectory::lock_existing(&configuration::data_directory(&settings)).map_err(explain)?;
    let node = directory
        .record()
        .map_err(explain)?
        .node
        .ok_or_else(|| CommandError::new(code::NOT_JOINED, ACTION, "this machine has not joined a cluster"))?;

    let survivor =
        Survivor::open(&directory.role("pacemaker"), node.0).await.map_err(|error| recovery_error(&error))?;
    let last_entry = survivor.last_entry();
    let recovered = RecoverOutput {
        node: node.0,
        as_of: survivor.as_of(),
        term: last_entry.term,
        entry: last_entry.index,
        lost: survivor.others().into_iter().map(LostPacemaker::from).collect(),
    };

    check_others_down(&recovered.lost).await?;
    if !arguments.yes {
        let warning = summary(&recovered, "would be removed from the group");
        // Agents with other directories may run on this machine.
        let path = directory.path().display();
        let yes_command = format!("pm cluster recover --yes --data-dir {path}");
        confirm::ask(&warning, "alone", ACTION, &yes_command)?;
    }

    survivor.continue_alone(now()).await.map_err(|error| recovery_error(&error))?;
    output.result(&recovered, |recovered| {
        format!(
            "{}\nStart the agent: `systemctl start paasmaker`. Then remove the lost machines with `pm node remove`, \
             and add new ones with `pm cluster token --roles pacemaker,heart,router`. \
             `pm cluster bucket` lists backups in a bucket that were made later.",
            summary(recovered, "are removed from the group")
        )
    })
}

/// Fails if another pacemaker answers, because two groups at once would be worse than none.
async fn check_others_down(lost: &[LostPacemaker]) -> CommandResult {
    for LostPacemaker { node, address } in lost {
        let connecting = TcpStream::connect(address);
        if let Ok(Ok(_)) = tokio::time::timeout(ANSWER_TIMEOUT, connecting).await {
            let reason = format!("the machine of pacemaker {node} answers at {address}");
            return Err(CommandError::new(code::IN_USE, ACTION, reason).next(
                "start this agent again, and run `pm cluster status`. If the majority does not come back, stop the \
                 agents of all pacemakers, and run this command on the one with the newest entry",
            ));
        }
    }
    Ok(())
}

fn summary(recovered: &RecoverOutput, removal_text: &str) -> String {
    let RecoverOutput { node, as_of, term, entry, lost } = recovered;
    let state_summary = format!(
        "Node {node} has the state of the cluster from {} (entry {entry} of term {term}); later changes are lost.",
        ago(*as_of)
    );

    if lost.is_empty() {
        return format!("{state_summary} It is the only pacemaker.");
    }

    let lost = lost
        .iter()
        .map(|pacemaker| format!("node {} ({})", pacemaker.node, pacemaker.address))
        .collect::<Vec<_>>()
        .join(", ");
    format!("{state_summary} These pacemakers {removal_text}: {lost}.")
}

fn recovery_error(error: &dyn std::error::Error) -> CommandError {
    CommandError::failed(ACTION, host::error_chain(error))
}
