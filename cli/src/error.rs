//! Converts errors of a node into messages with advice.

use agent::{Error, Reason};
use client::error::{CommandError, cause_of, code};
use node::tls::TlsError;
use pacemaker_client::JoinError;

/// The error of a verb, for the functions of the agent that convert their own errors to the caller's type.
pub(crate) struct NodeError(pub(crate) CommandError);

impl From<Error> for NodeError {
    fn from(error: Error) -> Self {
        Self(explain(error))
    }
}

/// The message for an error of the agent.
pub(crate) fn explain(Error { action, reason }: Error) -> CommandError {
    match &reason {
        Reason::System(error) => return CommandError::file(action, error),
        Reason::Listen(error) => {
            return CommandError::file(action, error).next("choose an address of this machine with --listen IP:PORT");
        }
        Reason::Damaged(error) => return CommandError::damaged(action, error),
        Reason::Api { url, source } => return CommandError::api(action, url, source),
        Reason::Join { endpoints, source } => {
            return join_error(action, &endpoints.join(", "), source);
        }
        _ => {}
    }

    let cause = match &reason {
        Reason::Lookup(error) => cause_of(error),
        other => host::error_chain(other),
    };

    let error = CommandError::new(code_of(&reason), action, cause);
    match next_step(&reason) {
        Some(next) => error.next(next),
        None => error,
    }
}

fn code_of(reason: &Reason) -> &'static str {
    match reason {
        Reason::DirectoryInUse { .. } | Reason::DirectoryOfDev | Reason::DirectoryOfNode | Reason::PortInUse { .. } => {
            code::IN_USE
        }
        Reason::Setting { .. } | Reason::NoNetwork | Reason::Lookup(_) | Reason::RoleNotGranted { .. } => {
            code::CONFIGURATION_INVALID
        }
        Reason::System(_)
        | Reason::Listen(_)
        | Reason::Damaged(_)
        | Reason::ForeignDirectory
        | Reason::DamagedIdentity(_)
        | Reason::Identity(_)
        | Reason::Authority(_)
        | Reason::NoAuthorityKey
        | Reason::NoPacemakers { .. } => code::FILE,
        Reason::NotJoined { .. } => code::NOT_JOINED,
        Reason::Token(_) => code::TOKEN_INVALID,
        Reason::Random(_)
        | Reason::OtherNode { .. }
        | Reason::Join { .. }
        | Reason::Api { .. }
        | Reason::Start(_)
        | Reason::Role(_)
        | Reason::End(_) => code::FAILED,
    }
}

/// The next step, with the relevant flags.
fn next_step(reason: &Reason) -> Option<String> {
    let next = match reason {
        Reason::ForeignDirectory => "choose a directory that is empty or does not exist with --data-dir",
        Reason::DirectoryInUse { .. } => "stop that process, or choose another --data-dir",
        Reason::DirectoryOfDev => "choose another directory with --data-dir",
        Reason::DirectoryOfNode => "start that node with `pm agent`, or choose another --data-dir",
        Reason::OtherNode { .. } => "restore the data directory, or start again with another --data-dir",
        Reason::PortInUse { port, settings } => {
            let flag = |setting: &&str| format!("--{}", setting.replace('_', "-"));
            let flags: Vec<String> = settings.iter().map(flag).collect();
            return Some(format!(
                "stop that process (`ss -ltnp sport = :{port}` shows it), or choose another port with {}",
                flags.join(" or ")
            ));
        }
        Reason::NoNetwork => "give the address where others reach this node: --advertise HOST:PORT",
        Reason::Lookup(_) => "make this machine able to resolve the name, or give an address with --instance-address",
        Reason::NotJoined { .. } => {
            "run `pm cluster init` on the first machine, and `pm agent --join TOKEN` on every other one, with a token \
             from `pm cluster token`"
        }
        Reason::Token(_) => "create a new one with `pm cluster token`, on a machine where you are logged in",
        Reason::DamagedIdentity(_) => {
            "restore the directory from a backup, or remove the node from the cluster and join again with \
             another --data-dir"
        }
        Reason::RoleNotGranted { .. } => {
            "leave out the role; or remove the node, and join again with another --data-dir and a token that \
             grants the role"
        }
        Reason::NoAuthorityKey => "copy ca.key from another pacemaker, and make it readable only by the agent's user",
        Reason::NoPacemakers { .. } => "write their URLs to it as a JSON list: [\"https://10.0.0.1:4250\"]",
        Reason::Role(_) => "start the agent again; applications keep running in the meantime",
        _ => return None,
    };
    Some(next.to_owned())
}

fn join_error(action: String, endpoints: &str, error: &JoinError) -> CommandError {
    match error {
        JoinError::Authority(TlsError::OtherAuthority { endpoint, .. }) => CommandError::new(
            code::OTHER_CLUSTER,
            action,
            format!("{endpoint} does not belong to the cluster of this token, so the secret was not sent"),
        )
        .next("check the address; if the cluster was created again, get a new token from `pm cluster token`"),
        JoinError::Authority(error) => CommandError::new(
            code::UNREACHABLE,
            action,
            format!("could not reach a pacemaker at {endpoints}: {}", cause_of(error)),
        )
        .next("check that a pacemaker is running there and that this machine can reach it"),
        JoinError::Refused(error) => CommandError::api(action, endpoints, error)
            .next("create a new token with `pm cluster token --roles ROLES`, on a machine where you are logged in"),
        JoinError::Key(error) | JoinError::Identity(error) => CommandError::failed(action, host::error_chain(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_port_error_suggests_the_flags_that_change_the_port() {
        for (settings, flags) in
            [(&["advertise", "listen"][..], "--advertise or --listen"), (&["router_port"], "--router-port")]
        {
            let error =
                explain(Error { action: "listen".to_owned(), reason: Reason::PortInUse { port: 4253, settings } });

            assert_eq!(error.code, code::IN_USE);
            assert_eq!(error.reason, "port 4253 is in use by another process");
            assert!(error.next.as_deref().unwrap().ends_with(flags));
        }
    }

    #[test]
    fn os_error_is_shown_without_its_number() {
        let error =
            explain(Error { action: "write a file".to_owned(), reason: std::io::Error::from_raw_os_error(28).into() });

        assert_eq!(error.code, code::FILE);
        assert_eq!(error.reason, "No space left on device");
    }
}
