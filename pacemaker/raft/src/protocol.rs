//! Which protocol versions the members of the group have, when a later one takes effect, and what is refused until
//! then.
//!
//! ```text
//! every member connected, each with version N ──► AdoptProtocol N ──► in force, for good
//! ```
//! Members report their protocol version when they connect ([`crate::peer`]). While a member is not connected, or has
//! an earlier version, no version is adopted: after an adoption, the log could contain something that stops this
//! member.

use std::sync::Arc;
use std::time::Duration;

use common::id::NodeId;
use common::protocol::{Feature, ProtocolVersion};
use pacemaker_core::State;
use pacemaker_core::command::{AdoptProtocol, Command, Once, Rejection, RejectionCode};

use crate::{ProposeError, Proposer};

/// How long a command waits for the protocol version that it needs, if every pacemaker may have that version. After
/// the last pacemaker has connected, the leader checks the group twice within this time.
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

    /// Prepares a command for the log. Refuses it while some pacemaker would not understand it.
    pub(super) async fn admit(&self, command: Command) -> Result<Arc<Command>, Rejection> {
        let supports_authors = self.replica.read(State::protocol).supports(Feature::Users);
        let command = if supports_authors { command } else { command.with_author(None) };
        if let Some(feature) = command.needs() {
            self.until_active(feature).await?;
        }
        self.add_fingerprint(Arc::new(command))
    }

    /// Adds a fingerprint, which tells the command from others with the same key. The proposer does this from the
    /// second protocol version on.
    pub(super) fn add_fingerprint(&self, command: Arc<Command>) -> Result<Arc<Command>, Rejection> {
        let lacks_fingerprint = matches!(&*command, Command::Once(Once { fingerprint: None, .. }));
        if !lacks_fingerprint || !self.replica.read(State::protocol).supports(Feature::Fingerprints) {
            return Ok(command);
        }
        Arc::unwrap_or_clone(command).with_fingerprint().map(Arc::new)
    }

    async fn until_active(&self, feature: Feature) -> Result<(), Rejection> {
        let mut active = self.replica.protocol();
        let is_old = |member: &MemberProtocol| member.protocol.is_some_and(|protocol| !protocol.supports(feature));
        let timeout = if self.member_protocols().iter().any(is_old) { Duration::ZERO } else { ADOPTION_TIMEOUT };
        let adopted = active.wait_for(|protocol| protocol.supports(feature));
        match tokio::time::timeout(timeout, adopted).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(self.refusal(feature)),
        }
    }

    fn refusal(&self, feature: Feature) -> Rejection {
        let mut reasons: Vec<String> = self
            .member_protocols()
            .into_iter()
            .filter(|member| member.connected_protocol().is_none_or(|protocol| !protocol.supports(feature)))
            .map(|member| self.describe(member))
            .collect();

        if reasons.is_empty() {
            reasons.push("it will be in force in a moment, so try again".to_owned());
        }

        Rejection {
            code: RejectionCode::ProtocolNotActive,
            message: format!(
                "the cluster does not support {feature} yet, because that needs protocol version {} on every \
                 pacemaker: {}",
                feature.since(),
                reasons.join("; ")
            ),
            other: None,
        }
    }

    /// Why a member keeps a later protocol version from taking effect, and what to do.
    fn describe(&self, member: MemberProtocol) -> String {
        let protocol = member.connected_protocol();
        let member = member.member;
        let name = self.replica.read(|state| {
            state.node(NodeId(member)).map_or_else(String::new, |node| format!(" ({})", node.description.name))
        });

        match protocol {
            Some(protocol) => format!(
                "node {member}{name} still has protocol version {protocol}, install the new pm there and \
                 restart its agent"
            ),
            None => {
                format!("node {member}{name} does not answer, start it or remove it (`pm cluster remove {member}`)")
            }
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
    use super::*;
    use crate::peer::PeerAddress;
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
        let term = proposer.status().term;
        proposer.adopt_protocol(term).await.unwrap();
        assert_eq!(replica.read(State::protocol), ProtocolVersion::FIRST, "no cluster yet");
        proposer.propose(initialize()).await.unwrap().unwrap();

        let once = |number| {
            Command::Once(Once {
                key: "key".to_owned(),
                command: Box::new(workspace(number)),
                fingerprint: None,
                by: None,
                story: None,
            })
        };
        let first = proposer.propose(once(1)).await.unwrap();

        proposer.adopt_protocol(proposer.status().term).await.unwrap();

        assert_eq!(replica.read(State::protocol), ProtocolVersion::CURRENT);
        // A request that is repeated after an upgrade gets the answer from before the upgrade.
        assert_eq!(proposer.propose(once(1)).await.unwrap(), first);
        let rejection = proposer.propose(once(2)).await.unwrap().unwrap_err();
        assert_eq!(rejection.code, RejectionCode::Invalid);
        let fingerprinted = proposer.add_fingerprint(Arc::new(once(3))).unwrap();
        assert!(matches!(&*fingerprinted, Command::Once(Once { fingerprint: Some(_), .. })), "{fingerprinted:?}");
    }

    #[tokio::test]
    async fn command_that_a_member_may_not_support_is_refused_naming_that_member() {
        let directory = tempfile::tempdir().unwrap();
        let (proposer, replica) = start(&directory).await;
        proposer.propose(initialize()).await.unwrap().unwrap();
        proposer.add_learner(2, PeerAddress::new("two:1")).await.unwrap();
        let newer = workspace(1).with_key("key").with_fingerprint().unwrap();

        proposer.adopt_protocol(proposer.status().term).await.unwrap();
        let refusal = proposer.propose(newer).await.unwrap().unwrap_err();

        assert_eq!(replica.read(State::protocol), ProtocolVersion::FIRST);
        assert_eq!(refusal.code, RejectionCode::ProtocolNotActive);
        assert!(refusal.message.contains("node 2 does not answer"), "{refusal}");
        assert!(refusal.message.contains("pm cluster remove 2"), "{refusal}");
    }
}
