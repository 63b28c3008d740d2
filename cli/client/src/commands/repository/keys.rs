//! The credentials with which the cluster reads a repository: asked for, read from a file, or created.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use clap::{Args, ValueHint};
use common::id::ApplicationName;
use common::repository::Keys;
use common::secret::Secret;

use crate::commands::login::Secrets;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::source::public_part;
use crate::projects::temporary::TemporaryDirectory;
use crate::terminal::value;

/// The largest file that is accepted as a key.
const KEY_MAX_BYTES: u64 = 64 * 1024;

/// The flags that choose the credentials.
#[derive(Debug, Args)]
pub(crate) struct KeyArguments {
    /// The user whose token or password is asked for, for an https address.
    #[arg(long, value_name = "NAME")]
    pub(super) user: Option<String>,
    /// A file with a private key without a passphrase, for ssh [default: a new key].
    #[arg(long, value_name = "FILE", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    pub(super) key: Option<PathBuf>,
}

/// The credentials, and what the user has to know about them.
#[derive(Debug, Default)]
pub(super) struct GeneratedKeys {
    pub(super) keys: Keys,
    /// The public part of a private key.
    pub(super) public_key: Option<String>,
    /// True if the key was just created, so the forge does not know it yet.
    pub(super) is_new: bool,
}

/// Gets the credentials that an address needs.
pub(super) fn obtain_credentials(
    arguments: &KeyArguments,
    application: &ApplicationName,
    url: &str,
    action: &str,
) -> CommandResult<GeneratedKeys> {
    let usage_error = |reason: &str| Err(CommandError::usage(action, reason));
    let Some((host, port)) = ssh_host(url) else {
        if arguments.key.is_some() {
            return usage_error("a key only works with ssh: use the address that begins with git@ or ssh://");
        }
        if url.split_once("://").is_some_and(|(_, rest)| rest.split('/').next().unwrap_or_default().contains('@')) {
            return usage_error(
                "the address contains credentials, which others could read: \
                 give the name with --user, and type the password when asked",
            );
        }

        let Some(user) = &arguments.user else {
            return Ok(GeneratedKeys::default());
        };
        let password = Secrets::new(action).ask(&format!("Token or password of {user}"))?;
        let keys = Keys { user: Some(user.clone()), password: Some(password), ..Keys::default() };
        return Ok(GeneratedKeys { keys, ..GeneratedKeys::default() });
    };
    if arguments.user.is_some() {
        return usage_error("a user and a password only work with https; ssh uses a key");
    }

    let failed = |error: &std::io::Error| CommandError::file(action, error);
    let temp_dir = TemporaryDirectory::new().map_err(|error| failed(&error))?;
    let new_key_path = temp_dir.path().join("key");
    let path = arguments.key.as_ref().unwrap_or(&new_key_path);
    if arguments.key.is_none() {
        let comment = format!("paasmaker {application}");
        let mut command = Command::new("ssh-keygen");
        command.args(["-q", "-t", "ed25519", "-N", "", "-C", &comment, "-f"]);
        capture_stdout(command.arg(&new_key_path), action)?;
    } else if fs::metadata(path).is_ok_and(|file| file.len() > KEY_MAX_BYTES) {
        return usage_error("the file is too large for a private key");
    }

    let private_key = fs::read_to_string(path).map_err(|error| failed(&error))?;
    let public_key = public_part(path).map_err(|error| {
        CommandError::new(code::FILE, action, format!("{}: {error}", path.display()))
            .next("a deploy key must be a private key without a passphrase; without --key, a new one is created")
    })?;

    let mut command = Command::new("ssh-keyscan");
    command.args(port.iter().flat_map(|port| ["-p", port])).arg(host);
    let known_hosts = capture_stdout(&mut command, action)?;
    if known_hosts.is_empty() {
        let reason = format!("{host} has no host key, so the cluster could not verify it later");
        return Err(CommandError::failed(action, reason));
    }

    Ok(GeneratedKeys {
        keys: Keys { private_key: Some(Secret::new(private_key)), known_hosts: Some(known_hosts), ..Keys::default() },
        public_key: Some(public_key),
        is_new: arguments.key.is_none(),
    })
}

/// The host and optional port of an ssh address; `None` for other addresses.
fn ssh_host(url: &str) -> Option<(&str, Option<&str>)> {
    let after_login = |text: &'_ str| text.rfind('@').map_or(0, |at| at + 1);
    if let Some(rest) = url.strip_prefix("ssh://") {
        let authority = rest.split('/').next()?;
        let authority = authority.get(after_login(authority)..)?;
        return Some(match authority.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
            _ => (authority, None),
        });
    }

    if url.contains("://") {
        return None;
    }
    let (authority, _) = url.split_once(':')?;
    Some((authority.get(after_login(authority)..)?, None))
}

/// Runs a program of OpenSSH and returns its output.
fn capture_stdout(command: &mut Command, action: &str) -> CommandResult<String> {
    let output = command.output().map_err(|error| {
        let reason = format!("could not start a program of OpenSSH: {error}");
        CommandError::new(code::FILE, action, reason).next("install it: apt-get install openssh-client")
    })?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(CommandError::failed(action, stderr.trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_found_in_every_kind_of_address() {
        for (address, host) in [
            ("git@github.com:acme/shop.git", Some(("github.com", None))),
            ("ssh://git@example.com:2222/acme/shop", Some(("example.com", Some("2222")))),
            ("ssh://example.com/acme/shop", Some(("example.com", None))),
            ("https://example.com/acme/shop", None),
        ] {
            assert_eq!(ssh_host(address), host, "{address}");
        }
    }
}
