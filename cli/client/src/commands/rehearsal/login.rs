//! `pm release login`: stores the cookie or header with which rehearsals request the pages behind a login.

use std::io::{self, IsTerminal as _};
use std::path::Path;

use clap::Args;
use common::api::rehearsals::{REMOVE_LOGIN, RehearsalLogin, SET_LOGIN};
use common::id::ApplicationName;
use serde_json::json;

use crate::commands::login::Secrets;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::suggestion::with_workspace;
use crate::terminal::text_file;
use crate::terminal::value::STANDARD_STREAM;

/// Arguments of `pm release login`.
#[derive(Debug, Args)]
pub(crate) struct LoginArguments {
    /// The application.
    application: ApplicationName,
    /// Read cookies such as `sessionid=VALUE` from standard input, or ask for them. This is the default.
    #[arg(long, group = "source")]
    cookie_stdin: bool,
    /// Read a header such as `Authorization: Bearer VALUE` instead.
    #[arg(long, group = "source")]
    header_stdin: bool,
    /// Remove the stored login.
    #[arg(long, group = "source")]
    remove: bool,
}

pub(crate) async fn run(connection: &Connection, arguments: &LoginArguments) -> CommandResult {
    let name = &arguments.application;
    let id = connection.application(name).await?.id;

    if arguments.remove {
        connection.change(&REMOVE_LOGIN, id, &(), &format!("remove the login for rehearsals of `{name}`")).await?;
        let result = json!({ "application": name, "header": null });
        return connection.print(&result, |_| format!("Rehearsals of `{name}` no longer log in.\n"));
    }

    let action = format!("store the login for rehearsals of `{name}`");
    let login = read_login(arguments, &action)?;
    connection.change(&SET_LOGIN, id, &login, &action).await?;

    let application = with_workspace(name.as_str(), &connection.workspace);
    connection.print(&json!({ "application": name, "header": login.header }), |_| {
        format!(
            "Stored the login for rehearsals of `{name}`.\n\
             The copy only knows a session that is in its backup: `pm service backup {application} --all` makes one.\n"
        )
    })
}

fn read_login(arguments: &LoginArguments, action: &str) -> CommandResult<RehearsalLogin> {
    let label = if arguments.header_stdin { "Header, as `Name: value`" } else { "Cookie, as `name=value`" };
    let text = if io::stdin().is_terminal() {
        Secrets::new(action).ask(label)?.reveal().to_owned()
    } else {
        text_file::read(Path::new(STANDARD_STREAM))?
    };

    let login =
        if arguments.header_stdin { RehearsalLogin::from_header(&text) } else { RehearsalLogin::from_cookie(&text) };
    login.map_err(|error| CommandError::usage(action, error.to_string()))
}
