//! Reads the sentences of older nodes, which have no fields for these facts. Released sentences never change.

use common::api::ApplicationView;
use common::api::network::NetworkView;
use common::id::NodeId;
use common::instance::FailureFields;
use package::PMIGNORE;

use crate::error::CommandError;

/// The words with which the first release refuses packages that we now accept.
const REFUSALS_OF_FIRST_RELEASE: [&str; 4] = [
    "is a link that leads out of the package",
    "uncompressed bytes for each compressed one",
    "which is outside the packed directory",
    "is a socket, pipe or device, which cannot be packed",
];

/// The reason why a node has not closed its ports.
pub(crate) fn firewall_failure(view: &NetworkView, node: NodeId) -> Option<String> {
    let subject = format!("node {node} (");
    let problem = view
        .problems
        .iter()
        .find(|problem| problem.contains(&subject))?;
    Some(problem.split_once(" are open: ")?.1.to_owned())
}

/// True if maintenance is on.
pub(crate) fn is_in_maintenance(view: &ApplicationView) -> bool {
    view.routing
        .iter()
        .any(|line| line.starts_with("maintenance is on"))
}

/// The fields of a failed start.
pub(crate) fn failure_fields(message: &str) -> FailureFields {
    let other = message.split_once("and serves HTTP on port ");
    FailureFields {
        used_most_memory: false,
        new_databases: Vec::new(),
        other_port: other.and_then(|(_, rest)| rest.split(' ').next()?.parse().ok()),
        is_on_loopback: ["listens only on 127.0.0.1:", "listens only on [::1]:"]
            .iter()
            .any(|words| message.contains(words)),
    }
}

/// Explains the refusal of a package that this release supports: some nodes have not been upgraded yet.
pub(crate) fn hint_at_old_cluster(error: CommandError) -> CommandError {
    let mut refusals = REFUSALS_OF_FIRST_RELEASE.iter();
    if !refusals.any(|words| error.reason.contains(words)) {
        return error;
    }
    error.next(format!(
        "upgrade the nodes with an older version of pm, which does not support this, or add it to {PMIGNORE}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::code;

    #[test]
    fn port_of_a_failed_start_is_read_from_the_sentence_of_an_older_heart() {
        let other =
            "did not listen on port 20001, and serves HTTP on port 3000 instead: read the port";
        let local =
            "the application listens only on [::1]:20001, but requests arrive at 10.0.0.5:20001";

        assert_eq!(failure_fields(other).other_port, Some(3000));
        assert!(failure_fields(local).is_on_loopback);
        assert_eq!(
            failure_fields("the process exited"),
            FailureFields::default()
        );
    }

    #[test]
    fn refusal_by_an_outdated_node_suggests_an_upgrade() {
        let next = |reason: &str| {
            let error =
                CommandError::new(code::JOB_FAILED, "deploy `shop`", reason).next("`pm why`");
            hint_at_old_cluster(error).next.clone().unwrap()
        };

        let refused = "step `register` failed (package_refused): the package is refused: \
                       `.venv/bin/python3` is a link that leads out of the package";
        assert!(next(refused).starts_with("upgrade the nodes"));
        assert_eq!(next("the package is damaged"), "`pm why`");
    }
}
