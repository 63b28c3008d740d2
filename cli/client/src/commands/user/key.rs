//! `pm user key`: manages the keys with which users run `pm` over SSH.

use std::path::{Path, PathBuf};

use clap::{Subcommand, ValueHint};
use common::api::ProblemCode;
use common::api::ssh_keys::{ADD, LIST, NewSshKey, REMOVE, SshKeyView};
use common::id::TokenId;
use common::user::UserName;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{ago, table};
use crate::terminal::{text_file, value};

#[derive(Debug, Subcommand)]
pub(crate) enum KeyVerb {
    /// Add a public key. Sessions with it have all the rights of its user.
    Add {
        /// The file, such as ~/.ssh/id_ed25519.pub; `-` is standard input.
        #[arg(value_parser = value::path(), value_hint = ValueHint::FilePath)]
        file: PathBuf,
        /// Add it to this user, as an administrator [default: you].
        #[arg(long, value_name = "NAME")]
        user: Option<UserName>,
    },
    /// List your keys; administrators see all.
    List,
    /// Remove a key, and end its connections.
    Remove {
        /// The key's number, as in `pm user key list`.
        key: u64,
    },
}

pub(super) async fn run(connection: &Connection, verb: &KeyVerb) -> CommandResult {
    let output = connection.output;
    match verb {
        KeyVerb::Add { file, user } => add(connection, file, user.clone()).await,
        KeyVerb::List => {
            let keys = connection.get(&LIST, (), LIST.action).await?;
            let header = ["KEY", "USER", "NAME", "LAST USED", "FINGERPRINT"];
            output.result(&keys, |keys| table(&header, keys.iter().map(row)))
        }
        KeyVerb::Remove { key } => {
            let action = format!("remove the SSH key {key}");
            connection.change(&REMOVE, TokenId(*key), &(), &action).await?;
            output.result(&serde_json::json!({ "removed": key }), |_| format!("Removed the SSH key {key}."))
        }
    }
}

async fn add(connection: &Connection, file: &Path, user: Option<UserName>) -> CommandResult {
    let action = format!("add the SSH key in {}", file.display());
    let public_key = text_file::read(file)?;
    // The cluster refuses a private key too, but the key must not even leave this machine.
    if public_key.contains("PRIVATE KEY") || public_key.contains("PuTTY-User-Key-File") {
        let error = CommandError::usage(action, "this is a private key");
        return Err(error.next("add the public one, whose file ends with `.pub`"));
    }

    let request = NewSshKey { public_key, user };
    let added = connection.change(&ADD, (), &request, &action).await.map_err(|error| {
        if error.code == ProblemCode::NoSession {
            error.next("name the user with --user NAME; `pm user invite NAME` creates one")
        } else {
            error
        }
    })?;
    connection.print(&added, |key| format!("Added the key {} to `{}`.", key.fingerprint, key.user))
}

fn row(key: &SshKeyView) -> Vec<String> {
    vec![
        key.id.to_string(),
        key.user.to_string(),
        key.name.clone(),
        key.last_used.map_or_else(|| "-".to_owned(), ago),
        key.fingerprint.clone(),
    ]
}
