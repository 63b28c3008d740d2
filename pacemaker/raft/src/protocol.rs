//! Which protocol versions the members of the group have, when a later one takes effect, and what is refused until
//! then.
//!
//! ```text
//! every member connected, each with version N ──► AdoptProtocol N ──► in force, for good
//! ```
//! Members report their protocol version when they connect ([`crate::peer`]). While a member is not connected, or has
//! an earlier version, no version is adopted: after an adoption, the log could contain something that stops this
//! member.
//!
//! The data of an older release has a version in force that is [too old](ProtocolVersion::is_too_old). Code outside the
//! core assumes that this is never so, and [`Proposer::admit`] refuses its commands until the adoption.

use std::sync::Arc;
use std::time::Duration;

use common::id::NodeId;
use common::protocol::{Feature, ProtocolVersion};
use pacemaker_core::State;
use pacemaker_core::command::{AdoptProtocol, Command, Rejection, RejectionCode};

use crate::{ProposeError, Proposer};

/// How long a command waits for the protocol version that it needs, if every pacemaker has that version. After the
/// last pacemaker has connected, the leader checks the group twice within this time.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(2);

/// A member of the group, and its protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProtocol {
    /// The member's number.
    pub member: u64,
    /// The last version that it reported; `None` if it was not reached since this pacemaker started.
    pub protocol: Option<ProtocolVersion>,
    /// True while the member is connected, which means that `protocol` is still current.
    pub(crate) is_connected: bool,
}

impl MemberProtocol {
    /// The member's version while it is connected. A member that is not connected may come back with another version.
    fn connected_protocol(&self) -> Option<ProtocolVersion> {
        if self.is_connected { self.protocol } else { None }
    }
}

/// The reason why a command needs a protocol version.
#[derive(Clone, Copy, Debug)]
enum Requirement {
    /// The command was derived from the state, by code that assumes at least the previous version.
    PreviousVersion,
    /// The previous release does not understand the command.
    Feature(Feature),
}

impl Requirement {
    fn of(command: &Command) -> Option<Self> {
        if leads_to_adoption(command) {
            return None;
        }
        Some(command.needs().map_or(Self::PreviousVersion, Self::Feature))
    }

    fn version(self) -> ProtocolVersion {
        match self {
            Self::PreviousVersion => ProtocolVersion::PREVIOUS,
            Self::Feature(feature) => feature.since().max(ProtocolVersion::PREVIOUS),
        }
    }

    /// The beginning of a refusal.
    fn describe(self) -> String {
        let version = self.version();
        match self {
            Self::PreviousVersion => {
                format!("the cluster accepts no changes until every pacemaker has protocol version {version} or later")
            }
            Self::Feature(feature) => format!(
                "the cluster does not support {feature} yet, because that needs protocol version {version} on every \
                 pacemaker"
            ),
        }
    }
}

/// True for the commands that a cluster may need before it can adopt a protocol version.
fn leads_to_adoption(command: &Command) -> bool {
    match command {
        Command::Once(once) => leads_to_adoption(&once.command),
        // A pacemaker may come back at another address, where the leader must reach it.
        Command::DescribeNode(_) => command.needs().is_none(),
        // In a cluster with protected applications, the removal of a lost pacemaker needs an approval.
        Command::AskApproval(_)
        | Command::DecideApproval(_)
        | Command::UseApproval(_)
        | Command::InitializeCluster(_)
        | Command::AdoptProtocol(_) => true,
        _ => false,
    }
}

impl Proposer {
    /// The protocol version of every member, including this pacemaker.
    pub fn member_protocols(&self) -> Vec<MemberProtocol> {
        let group = self.group();
        let members = group.members.iter().map(|member| {
            if member.number == group.own {
                return MemberProtocol {
                    member: member.number,
                    protocol: Some(self.peers.credentials().protocol),
                    is_connected: true,
                };
            }
            let link = self.peers.quick_link(member.number);
            MemberProtocol {
                member: member.number,
                protocol: link.as_ref().and_then(|link| link.protocol()),
                is_connected: link.is_some_and(|link| link.hello().is_some()),
            }
        });
        members.collect()
    }

    /// Adopts the newest protocol version that every member has, if this pacemaker leads in `term`. Does nothing while
    /// the version of any member is unknown.
    pub async fn adopt_protocol(&self, term: u64) -> Result<(), ProposeError> {
        let Some(protocol) = common_protocol(&self.member_protocols()) else {
            return Ok(());
        };
        let is_newer = |state: &State| state.is_initialized() && state.protocol() < protocol;
        if !self.replica.read(is_newer) {
            return Ok(());
        }

        tracing::info!(%protocol, "every pacemaker has this protocol version: adopting it");
        let command = Command::AdoptProtocol(AdoptProtocol { protocol });
        if let Err(rejection) = self.propose_as_leader(term, command).await? {
            tracing::warn!(%rejection, "could not adopt a protocol version");
        }
        Ok(())
    }

    /// Prepares a command for the log, or refuses it while the protocol version that it needs is not in force. Every
    /// proposal passes here.
    pub(super) async fn admit(&self, command: Command) -> Result<Result<Arc<Command>, Rejection>, ProposeError> {
        if let Some(requirement) = Requirement::of(&command)
            && !self.reaches_version(requirement.version()).await?
        {
            return Ok(Err(self.refusal(requirement)));
        }
        Ok(command.with_fingerprint().map(Arc::new))
    }

    /// True if a version is in force. Waits for its adoption if no member prevents that.
    async fn reaches_version(&self, version: ProtocolVersion) -> Result<bool, ProposeError> {
        let is_in_force = || self.replica.read(State::protocol) >= version;
        if is_in_force() {
            return Ok(true);
        }

        // The adoption may be in the log, and not applied here yet.
        self.barrier().await?;
        if !self.members_without(version).is_empty() {
            return Ok(is_in_force());
        }

        let adopted = self.replica.until_protocol(|active| *active >= version);
        Ok(tokio::time::timeout(ADOPTION_TIMEOUT, adopted).await.is_ok())
    }

    /// The members that prevent the adoption of a version, because they are older or not connected.
    fn members_without(&self, version: ProtocolVersion) -> Vec<MemberProtocol> {
        let mut members = self.member_protocols();
        members.retain(|member| member.connected_protocol().is_none_or(|protocol| protocol < version));
        members
    }

    fn refusal(&self, requirement: Requirement) -> Rejection {
        let version = requirement.version();
        let mut reasons: Vec<String> =
            self.members_without(version).into_iter().map(|member| self.describe(member, version)).collect();
        if reasons.is_empty() {
            reasons.push("it will be in force in a moment, so try again".to_owned());
        }

        Rejection {
            code: RejectionCode::ProtocolNotActive,
            message: format!("{}: {}", requirement.describe(), reasons.join("; ")),
            other: None,
        }
    }

    /// Why a member keeps a later protocol version from taking effect, and what to do.
    fn describe(&self, member: MemberProtocol, wanted: ProtocolVersion) -> String {
        // A member that is too old is refused, so it is not connected either.
        let old_protocol = member.protocol.filter(|protocol| *protocol < wanted);
        let member = member.member;
        let name = self.replica.read(|state| {
            state.node(NodeId(member)).map_or_else(String::new, |node| format!(" ({})", node.description.name))
        });

        match old_protocol {
            Some(protocol) => format!(
                "node {member}{name} still has protocol version {protocol}, install the new pm there and \
                 restart its agent"
            ),
            None => format!(
                "node {member}{name} does not answer, start it with the new pm or remove it \
                 (`pm cluster remove {member}`)"
            ),
        }
    }
}

/// The newest protocol version that all members have; `None` while the version of any member is unknown.
fn common_protocol(members: &[MemberProtocol]) -> Option<ProtocolVersion> {
    let protocols: Option<Vec<ProtocolVersion>> = members.iter().map(MemberProtocol::connected_protocol).collect();
    protocols?.into_iter().min()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use pacemaker_core::command::DecideApproval;

    use super::*;
    use crate::peer::{PeerAddress, PeerResponse};
    use crate::tests::{initialize, start, workspace};

    #[test]
    fn common_protocol_version_is_the_lowest_and_needs_all_members_connected() {
        let check = |members: &[(Option<u32>, bool)], common: Option<u32>| {
            let members: Vec<MemberProtocol> = (1..)
                .zip(members)
                .map(|(member, (protocol, is_connected))| MemberProtocol {
                    member,
                    protocol: protocol.map(ProtocolVersion),
                    is_connected: *is_connected,
                })
                .collect();
            assert_eq!(common_protocol(&members), common.map(ProtocolVersion), "{members:?}");
        };

        check(&[(Some(2), true)], Some(2));
        check(&[(Some(2), true), (Some(2), true), (Some(1), true)], Some(1));
        check(&[(Some(3), true), (Some(2), true)], Some(2));
        check(&[(Some(2), true), (None, false)], None);
        // A member that is not connected may start again with another version of `pm`.
        check(&[(Some(2), true), (Some(2), false)], None);
        check(&[], None);
    }

    #[tokio::test]
    async fn lone_pacemaker_adopts_its_protocol_version_and_fingerprints_keyed_commands() {
        let directory = tempfile::tempdir().unwrap();
        let (proposer, replica) = start(&directory).await;
        proposer.adopt_protocol(proposer.status().term).await.unwrap();
        assert!(replica.awaits_adoption(), "no cluster yet");
        proposer.propose(initialize()).await.unwrap().unwrap();

        proposer.adopt_protocol(proposer.status().term).await.unwrap();

        assert_eq!(replica.read(State::protocol), ProtocolVersion::CURRENT);
        let admitted = proposer.admit(workspace(1).with_key("key")).await.unwrap().unwrap();
        assert!(matches!(&*admitted, Command::Once(once) if once.fingerprint.is_some()), "{admitted:?}");
    }

    /// Creates a cluster of protocol version 6, whose member 2 does not answer.
    async fn create_old_cluster(proposer: &Proposer) {
        proposer.propose(initialize()).await.unwrap().unwrap();
        let adoption = AdoptProtocol { protocol: ProtocolVersion(6) };
        proposer.propose(Command::AdoptProtocol(adoption)).await.unwrap().unwrap();
        proposer.add_learner(2, PeerAddress::new(&testing::reserved_address().to_string())).await.unwrap();
        proposer.wait_until(|metrics| metrics.membership_config.nodes().count() == 2, true).await;
    }

    #[tokio::test]
    async fn old_cluster_refuses_changes_and_names_the_missing_member() {
        let directory = tempfile::tempdir().unwrap();
        let (proposer, replica) = start(&directory).await;
        create_old_cluster(&proposer).await;
        let term = proposer.status().term;

        proposer.adopt_protocol(term).await.unwrap();
        let PeerResponse::Proposed { outcome: forwarded, .. } = proposer.propose_for_peer(Arc::new(workspace(1))).await
        else {
            panic!("the peer gets no outcome");
        };
        let proposed = proposer.propose(workspace(1)).await.unwrap();
        let decided = proposer.propose_as_leader(term, workspace(1)).await.unwrap();

        for outcome in [forwarded, proposed, decided] {
            let refusal = outcome.unwrap_err();
            assert_eq!(refusal.code, RejectionCode::ProtocolNotActive);
            assert!(refusal.message.contains("node 2 does not answer"), "{refusal}");
            assert!(refusal.message.contains("pm cluster remove 2"), "{refusal}");
        }
        assert!(replica.awaits_adoption());
        assert_eq!(replica.read(State::workspaces).len(), 1);
    }

    #[tokio::test]
    async fn old_cluster_accepts_changes_once_the_missing_member_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let (proposer, replica) = start(&directory).await;
        create_old_cluster(&proposer).await;
        let decision = Command::DecideApproval(DecideApproval { number: 1, login: None }).with_key("key");
        assert!(proposer.admit(decision).await.unwrap().is_ok(), "the removal may need an approval");

        proposer.remove_member(2, BTreeSet::new()).await.unwrap();
        proposer.wait_until(|metrics| metrics.membership_config.nodes().count() == 1, true).await;
        let (proposed, adopted) =
            tokio::join!(proposer.propose(workspace(1)), proposer.adopt_protocol(proposer.status().term));

        adopted.unwrap();
        proposed.unwrap().unwrap();
        assert_eq!(replica.read(State::protocol), ProtocolVersion::CURRENT);
    }
}
