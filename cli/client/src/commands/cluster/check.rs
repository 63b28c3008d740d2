//! `pm cluster check`: deploys a trial application, examines its instances from inside and outside, and deletes it.
//!
//! The trial is an ordinary application, so it gets the same unit, sandbox, firewall and router as users' applications.

mod outside;
mod trial;

use std::net::SocketAddr;

use clap::Args;
use common::api::network::VIEW;
use common::api::{NoQuery, isolation};
use common::application::image::Capability;
use common::assignment::Files;
use common::id::NodeId;
use common::node::{Node, NodeState, Role};
use futures_util::future::join_all;
use pacemaker_client::LogPosition;
use serde::Serialize;

use self::trial::{ACTION, MEMORY_BYTES, Trial};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// Arguments of `pm cluster check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArguments {
    /// The server that trial instances look up and connect to. They send nothing.
    #[arg(long, env = "PM_CHECK_TARGET", value_name = "HOST:PORT", default_value = "example.com:443")]
    check_target: common::node_settings::Endpoint,
}

/// The result of one check.
#[derive(Debug, Serialize)]
pub(crate) struct Finding {
    /// The node; none for the trial as a whole.
    node: Option<NodeId>,
    /// The expectation, to complete "a trial instance …".
    check: &'static str,
    /// The failure with its fix.
    problem: Option<String>,
}

impl Finding {
    fn new(node: &Node, check: &'static str, problem: Option<String>) -> Self {
        Self { node: Some(node.id), check, problem }
    }
}

pub(super) async fn run(connection: &Connection, arguments: &CheckArguments) -> CommandResult {
    let findings = run_checks(connection, arguments).await?;
    connection.print(&findings, |findings| human(findings))?;
    if findings.iter().all(|finding| finding.problem.is_none()) { Ok(()) } else { Err(CommandError::problems_found()) }
}

/// Runs all checks.
pub(crate) async fn run_checks(connection: &Connection, arguments: &CheckArguments) -> CommandResult<Vec<Finding>> {
    let mut nodes = connection.nodes(ACTION).await?;
    nodes.retain(|node| node.state == NodeState::Active);
    let hearts = nodes
        .iter()
        .filter(|node| node.description.roles.contains(&Role::Heart) && !node.description.builds.is_reserved);

    connection.progress.spin("running a trial instance …");
    let response = connection.client.get(&isolation::VIEW, (), &NoQuery {}).await;
    let isolation = connection.optional(response, "check the isolation of applications").filter(|view| view.is_on);
    let closed = isolation.as_ref().map(|view| closed_addresses(&nodes, &view.opened));
    let trial = Trial::deploy(connection, hearts.clone().count(), &arguments.check_target, closed.as_deref()).await;

    let mut findings = Vec::new();
    for node in hearts {
        findings.extend(check_sandbox(connection, node).await);
    }
    match &trial {
        Ok(trial) => findings.extend(check_nodes(connection, trial, &nodes, arguments).await),
        Err(error) => findings.push(Finding { node: None, check: "starts", problem: Some(error.human()) }),
    }

    if let Err(error) = trial::delete(connection).await {
        findings.push(Finding { node: None, check: "is deleted", problem: Some(error.human()) });
    }
    connection.progress.clear();
    Ok(findings)
}

/// The addresses that an isolated application must not reach: the APIs of the first few nodes, which always listen.
fn closed_addresses(nodes: &[Node], opened: &[SocketAddr]) -> Vec<SocketAddr> {
    const NODES_MAX: usize = 8;
    let apis = nodes.iter().filter_map(|node| {
        let port = node.description.api.trim_end_matches('/').rsplit(':').next()?;
        Some(SocketAddr::new(node.description.address, port.parse().ok()?))
    });
    apis.filter(|api| !opened.contains(api)).take(NODES_MAX).collect()
}

/// The features of sandboxes that a node reports as missing.
async fn check_sandbox(connection: &Connection, node: &Node) -> Option<Finding> {
    let response = connection.client.node(node.id).await;
    let isolation = connection.optional(response, &format!("check the sandboxes of node {}", node.id))?.isolation?;

    let problem = if isolation.files == Files::Shared || !isolation.has_users {
        format!(
            "{}. Run its agent as root on Linux 5.12 or later, without `isolation: none`",
            isolation.lacks.last().map_or("it has no sandboxes", String::as_str)
        )
    } else if node.description.runtimes.values().flatten().all(|version| version != Capability::Network.version()) {
        format!("images and standbys need own networks, for which it needs {}", Capability::Network.needs())
    } else {
        return None;
    };

    Some(Finding::new(node, "is isolated", Some(problem)))
}

async fn check_nodes(
    connection: &Connection,
    trial: &Trial,
    nodes: &[Node],
    arguments: &CheckArguments,
) -> Vec<Finding> {
    let response = connection.client.get(&VIEW, (), &NoQuery {}).await;
    let firewall = response.map_err(|error| connection.failed(VIEW.action)(error).to_string());

    let checks = nodes.iter().map(async |node| {
        let mut findings = Vec::new();
        let instance = trial.instances.iter().find(|instance| instance.node == node.id);
        if let Some(instance) = instance {
            match connection.client.instance_log(instance.id, LogPosition::After(0), false).await {
                Ok(log) => {
                    let log = String::from_utf8_lossy(&log.bytes);
                    findings.extend(inside(node, &log, &arguments.check_target));
                    if trial.is_confined {
                        findings.extend(confinement(node, &log));
                    }
                }
                Err(error) => findings.push(Finding::new(node, "has a log", Some(host::error_chain(&error)))),
            }
        } else if node.description.roles.contains(&Role::Heart) {
            connection.inform(&format!("notice: node {} got no trial instance", node.id));
        }

        if node.description.roles.contains(&Role::Router) {
            findings.push(Finding::new(
                node,
                "answers through the router",
                outside::request_trial_page(node, &trial.url).await.err(),
            ));
        }

        if let Some(port) = instance.and_then(|instance| instance.port) {
            findings
                .push(outside::check_instance_port(node, port, nodes, firewall.as_ref().map_err(String::as_str)).await);
        }
        findings
    });

    join_all(checks).await.into_iter().flatten().collect()
}

/// Interprets the lines that `trial.sh` has printed.
fn inside(node: &Node, log: &str, target: &common::node_settings::Endpoint) -> Vec<Finding> {
    let id = node.id;
    let expect = |line: &str, check, fix: String| {
        Finding::new(node, check, (!log.lines().any(|printed| printed == line)).then_some(fix))
    };

    let mut findings = vec![
        expect(
            "isolated",
            "is isolated",
            format!(
                "it is root, or sees the files or processes of the machine: \
                 `pm node show {id}` says what the machine lacks"
            ),
        ),
        expect(
            &format!("memory {MEMORY_BYTES}"),
            "reads its memory limit",
            format!(
                "its control group does not show the limit. The kernel needs the memory controller (boot with \
                 `cgroup_enable=memory`), and the agent must be allowed to use it: see `pm node show {id}`"
            ),
        ),
        expect(
            "resolves",
            "resolves names",
            format!(
                "it found no address for {}. Check the name servers in /etc/resolv.conf, and that the firewall lets \
                 the interfaces pm-veth* reach them. Without internet, name another server with --check-target",
                target.host
            ),
        ),
    ];

    if log.lines().any(|line| line == "resolves") {
        findings.push(expect(
            "connects",
            "connects out",
            format!(
                "it could not connect to {target}. If the machine itself can, a rule in `nft list ruleset` drops the \
                 forwarded packets of the interfaces pm-veth*: accept them there"
            ),
        ));
    }
    findings
}

/// Interprets the lines about the isolation of applications.
fn confinement(node: &Node, log: &str) -> [Finding; 2] {
    [
        ("confined", "cannot reach the programs of the nodes", "it connected to the API of a node"),
        ("filtered", "has its system calls filtered", "it has no filter, or created a user namespace"),
    ]
    .map(|(line, check, failure)| {
        let problem = format!("{failure}: `pm cluster isolate show` says what is not isolated");
        Finding::new(node, check, log.lines().all(|printed| printed != line).then_some(problem))
    })
}

/// A line for each check, followed by its failures.
pub(crate) fn human(findings: &[Finding]) -> String {
    let mut text = "A trial instance …\n".to_owned();
    let mut seen = std::collections::BTreeSet::new();
    for check in findings.iter().map(|finding| finding.check).filter(|check| seen.insert(*check)) {
        let problems: String = findings
            .iter()
            .filter(|finding| finding.check == check)
            .filter_map(|finding| {
                let node = finding.node.map(|node| format!("node {node}: ")).unwrap_or_default();
                let problem = finding.problem.as_ref()?.trim_end().replace('\n', "\n          ");
                Some(format!("          {node}{problem}\n"))
            })
            .collect();
        text += &format!("  {:<8}{check}\n{problems}", if problems.is_empty() { "ok" } else { "FAILED" });
    }
    text
}
