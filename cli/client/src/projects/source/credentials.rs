//! Credentials that git uses to read a repository. They are passed in environment variables and private files, where
//! other users cannot see them.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::Command;

use common::repository::Keys;

use crate::error::{CommandError, CommandResult};
use crate::projects::temporary::TemporaryDirectory;

/// The variables with the name and the password.
const USER_VARIABLE: &str = "PM_GIT_USER";
const PASSWORD_VARIABLE: &str = "PM_GIT_PASSWORD";
/// A shell command that gives both to git. The shell does not interpret the values of the variables.
const CREDENTIAL_HELPER: &str = r#"!f() { printf 'username=%s\npassword=%s\n' "$PM_GIT_USER" "$PM_GIT_PASSWORD"; }; f"#;

/// The credentials for one repository. By default there are none, and the user's own configuration of git applies.
#[derive(Debug, Default)]
pub(crate) struct Credentials {
    variables: Vec<(&'static str, OsString)>,
    /// The files with the keys, which are deleted when the credentials are dropped.
    _files: Option<TemporaryDirectory>,
}

impl Credentials {
    /// Uses only these credentials for the repository at this address, because nobody can be asked.
    pub(crate) fn from_keys(keys: &Keys, address: &str) -> CommandResult<Self> {
        let mut variables: Vec<(&'static str, OsString)> = vec![
            ("GIT_TERMINAL_PROMPT", "0".into()),
            // Gives up if the server sends nothing for a minute.
            ("GIT_HTTP_LOW_SPEED_LIMIT", "1".into()),
            ("GIT_HTTP_LOW_SPEED_TIME", "60".into()),
        ];
        if let Some(password) = &keys.password {
            // Some forges only check the token, but all of them need a name.
            let user = keys.user.as_deref().unwrap_or("git");
            variables.extend([
                (USER_VARIABLE, user.into()),
                (PASSWORD_VARIABLE, password.reveal().into()),
                ("GIT_CONFIG_COUNT", "1".into()),
                // Limited to this host, because submodules may be on anyone's server.
                ("GIT_CONFIG_KEY_0", format!("credential.{}.helper", host_of(address)).into()),
                ("GIT_CONFIG_VALUE_0", CREDENTIAL_HELPER.into()),
            ]);
        }

        let files =
            TemporaryDirectory::new().map_err(|error| CommandError::file("create a directory for keys", &error))?;
        let key_file = files.path().join("key");
        let known_hosts_file = files.path().join("known_hosts");
        let mut ssh = format!(
            "ssh -o BatchMode=yes -o ConnectTimeout=15 -o ServerAliveInterval=15 -o StrictHostKeyChecking=yes -o \
             UserKnownHostsFile={}",
            known_hosts_file.display()
        );
        if let Some(private_key) = &keys.private_key {
            // Ssh rejects a key without a final line break.
            let text = format!("{}\n", private_key.reveal().trim_end());
            host::write_private(&key_file, text.as_bytes())
                .map_err(|error| CommandError::file("store the SSH key for git", &error))?;
            ssh += &format!(" -o IdentitiesOnly=yes -i {}", key_file.display());
        }
        host::write_private(&known_hosts_file, keys.known_hosts.as_deref().unwrap_or_default().as_bytes())
            .map_err(|error| CommandError::file("store the known SSH hosts for git", &error))?;

        variables.push(("GIT_SSH_COMMAND", ssh.into()));
        Ok(Self { variables, _files: Some(files) })
    }

    /// True if nobody can read messages or answer questions.
    pub(super) fn is_unattended(&self) -> bool {
        !self.variables.is_empty()
    }

    pub(super) fn add_to(&self, command: &mut Command) {
        for (name, value) in &self.variables {
            command.env(name, value);
        }
    }
}

/// The part of an address that a password belongs to: `https://host:port`.
fn host_of(address: &str) -> String {
    let (scheme, rest) = address.split_once("://").unwrap_or(("https", address));
    let host = rest.split('/').next().unwrap_or_default();
    format!("{scheme}://{host}")
}

/// The public part of a private key.
pub(crate) fn public_part(private: &Path) -> io::Result<String> {
    let output = Command::new("ssh-keygen").arg("-y").arg("-f").arg(private).output()?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(stderr.trim().to_owned()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
