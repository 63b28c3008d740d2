//! `pm cluster status`: the group of pacemakers and its problems, in words.

use common::api::{ClusterStatus, MemberView};
use common::id::NodeId;
use common::size::ByteSize;

use crate::connection::Connection;
use crate::connection::credentials::Logins;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{in_future, table, variant_name};

/// Shows the status. Problems have their own exit code, so that scripts can tell them from a failed request.
pub(crate) async fn run(connection: &Connection) -> CommandResult {
    let mut status = connection.cluster_status("read the cluster's status").await?;
    for row in &mut status.outdated {
        if let (Some(script), Some(node)) = (&row.script, row.node)
            // Without saved logins, the cluster's own command is the best guess.
            && let Ok(logins) = Logins::load()
            && let Some(login) = logins.get(&connection.url)
            && let Some(destination) = login.machines.get(&node.0)
        {
            row.command = root_command(destination.as_deref(), script);
        }
    }

    connection.print(&status, human)?;
    if status.problems.is_empty() { Ok(()) } else { Err(CommandError::problems_found()) }
}

/// The command that runs a script as root at the destination that `pm up` used, or else on this machine.
fn root_command(destination: Option<&str>, script: &str) -> String {
    // The user may be root on a machine without sudo.
    let as_root = format!("$(command -v sudo) sh -c \"{script}\"");
    match destination.map(common::text::shell_word) {
        Some(target) if target.starts_with("root@") => format!("ssh -t {target} '{script}'"),
        Some(target) => format!("ssh -t {target} '{as_root}'"),
        None => as_root,
    }
}

fn human(status: &ClusterStatus) -> String {
    let leader = status.leader.map_or_else(|| "none".to_owned(), |leader| format!("node {leader}"));
    let mut text = format!(
        "cluster    {}\nleader     {leader}, term {}\ncommitted  {}, applied {} on node {}\nprotocol   {}\n\n",
        status.id,
        status.term,
        status.committed,
        status.applied,
        status.answered_by,
        describe_protocol(status),
    );

    text.push_str(&table(
        &["NODE", "NAME", "PART", "STATE", "REACHES", "LAG", "DISK FREE", "CERTIFICATE", "RELEASE", "API"],
        status.members.iter().map(row),
    ));
    text.push('\n');

    for row in &status.outdated {
        let [subject, reason, command] = [&row.subject, &row.reason, &row.command].map(|part| host::printable(part));
        text.push_str(&format!("out of date: {subject}: {reason}\n  {command}\n"));
    }
    // The risk of losing a machine is in both lists.
    for advice in status.advice.iter().filter(|advice| !status.problems.contains(advice)) {
        text.push_str(&format!("advice: {}\n", host::printable(advice)));
    }
    for problem in &status.application_problems {
        text.push_str(&format!("application: {}\n", host::printable(problem)));
    }

    if status.problems.is_empty() && status.application_problems.is_empty() {
        let has_remarks = !status.outdated.is_empty() || !status.advice.is_empty();
        text.push_str(if has_remarks { "All is well otherwise.\n" } else { "All is well.\n" });
    }
    for problem in &status.problems {
        text.push_str("problem: ");
        text.push_str(problem);
        text.push('\n');
    }
    text
}

/// The protocol version in use, and the pacemakers that a newer version waits for.
fn describe_protocol(status: &ClusterStatus) -> String {
    let active = status.protocol;
    let newest = status.members.iter().filter_map(|member| member.known_protocol).max();
    let Some(newest) = newest.filter(|newest| *newest > active) else {
        return active.to_string();
    };

    let blockers: Vec<String> = status
        .members
        .iter()
        .filter(|member| member.known_protocol < Some(newest) || !member.is_reachable)
        .map(|member| format!("node {}", member.node))
        .collect();
    if blockers.is_empty() {
        return format!("{active}, soon {newest}");
    }
    format!("{active}, until every pacemaker supports {newest}: waiting for {}", blockers.join(", "))
}

fn row(member: &MemberView) -> Vec<String> {
    let unknown = || "-".to_owned();
    let state = match (member.is_leader, member.is_reachable) {
        (true, _) => "leads",
        (false, true) => "follows",
        (false, false) => "silent",
    };

    vec![
        member.node.to_string(),
        member.name.clone(),
        variant_name(&member.part),
        state.to_owned(),
        member.cannot_reach.as_deref().map_or_else(unknown, reachable_nodes),
        member.lag.map_or_else(unknown, |lag| lag.to_string()),
        member.disk_available.map_or_else(unknown, |bytes| ByteSize(bytes).to_string()),
        member.certificate_expires.map_or_else(unknown, in_future),
        program(member).unwrap_or_else(unknown),
        member.api.clone(),
    ]
}

/// The nodes that a member reaches, given the nodes that it cannot reach.
fn reachable_nodes(unreachable: &[NodeId]) -> String {
    if unreachable.is_empty() {
        return "all".to_owned();
    }
    let unreachable: Vec<String> = unreachable.iter().map(ToString::to_string).collect();
    format!("all but {}", unreachable.join(", "))
}

/// The protocol version that a member knows, and the version of its program.
fn program(member: &MemberView) -> Option<String> {
    match (member.known_protocol, &member.release) {
        (Some(protocol), Some(version)) => Some(format!("{protocol} ({version})")),
        (Some(protocol), None) => Some(protocol.to_string()),
        (None, version) => version.clone(),
    }
}

#[cfg(test)]
mod tests {
    use common::api::MemberPart;
    use common::id::Generation;
    use common::protocol::ProtocolVersion;

    use super::*;

    #[test]
    fn system_is_updated_as_the_user_who_installed_it() {
        let [root, other] = ["root@one", "ubuntu@one"].map(|target| root_command(Some(target), "a; b"));

        assert_eq!(root, "ssh -t root@one 'a; b'");
        assert_eq!(other, r#"ssh -t ubuntu@one '$(command -v sudo) sh -c "a; b"'"#);
    }

    #[test]
    fn status_describes_cluster_problems() {
        let mut status = ClusterStatus {
            id: "c1".to_owned(),
            answered_by: NodeId(1),
            leader: Some(NodeId(1)),
            term: 3,
            committed: Generation(9),
            applied: Generation(9),
            protocol: ProtocolVersion(7),
            members: vec![MemberView {
                node: NodeId(1),
                name: "one".to_owned(),
                api: "https://10.0.0.1:4250".to_owned(),
                part: MemberPart::Voter,
                is_leader: true,
                is_reachable: true,
                lag: None,
                disk_available: Some(5 << 30),
                certificate_expires: None,
                release: Some("0.1.0".to_owned()),
                known_protocol: Some(ProtocolVersion(7)),
                clock_ahead_ms: Some(0),
                cannot_reach: Some(vec![NodeId(4), NodeId(5)]),
            }],
            problems: Vec::new(),
            application_problems: Vec::new(),
            outdated: Vec::new(),
            advice: Vec::new(),
        };

        let text = human(&status);
        assert!(text.contains("leader     node 1, term 3"), "{text}");
        assert!(text.contains("all but 4, 5"), "{text}");
        assert!(text.contains("5 GiB"), "{text}");
        assert!(text.contains("protocol   7\n"), "{text}");
        assert!(text.contains("7 (0.1.0)"), "{text}");
        assert!(text.ends_with("All is well.\n"), "{text}");

        let upgraded = MemberView {
            node: NodeId(2),
            known_protocol: Some(ProtocolVersion(8)),
            is_leader: false,
            ..status.members[0].clone()
        };
        status.members.push(upgraded);
        let text = human(&status);
        let protocol_line = "protocol   7, until every pacemaker supports 8: waiting for node 1\n";
        assert!(text.contains(protocol_line), "{text}");

        let advised = ClusterStatus { advice: vec!["node 2 lacks redis".to_owned()], ..status.clone() };
        assert!(human(&advised).ends_with("\n\nadvice: node 2 lacks redis\nAll is well otherwise.\n"));

        status.application_problems.push("shop is down".to_owned());
        assert!(human(&status).ends_with("\n\napplication: shop is down\n"));

        status.problems.push("node 2 is silent".to_owned());
        assert!(human(&status).ends_with("problem: node 2 is silent\n"));

        status.problems.push("use a bucket".to_owned());
        status.advice.push("use a bucket".to_owned());
        assert_eq!(human(&status).matches("use a bucket").count(), 1);
    }
}
