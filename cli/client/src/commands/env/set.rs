//! `pm env set`: sets variables, and asks for the values of secrets.

use clap::Args;
use common::api::settings::SettingChange;
use common::id::{ApplicationName, VersionNumber};
use common::secret::Secret;
use common::settings::{VariableName, VariableNameError};

use super::{Changes, SettingTarget, change};
use crate::commands::login::Secrets;
use crate::connection::{Connection, new_application};
use crate::error::{CommandError, CommandResult};
use crate::system::random_text;
use crate::terminal::session;

/// Arguments of `pm env set`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm env set shop LOG_LEVEL=debug WORKERS=4
  pm env set shop DATABASE_PASSWORD         # asks for the value, or reads it from standard input
  pm env set shop SECRET_KEY --generate     # makes a random value
  pm env set shop 'PGHOST=${{services.db.hostname}}' 'ORIGIN=${{app.url}}'
Other users of this machine can read what you write after `=`. The cluster keeps a value secret if its name or its
text shows that it is one. The current release restarts with the new settings, without losing a request.")]
pub(crate) struct SetArguments {
    /// The application; it need not be deployed yet.
    application: ApplicationName,
    /// The variables to set; the value of a NAME alone is asked for, and kept secret.
    #[arg(required = true, value_name = "NAME=VALUE|NAME")]
    settings: Vec<Assignment>,
    /// Generate random secrets of 64 characters instead of asking for values.
    #[arg(long)]
    generate: bool,
    /// Try this failed release again with the variables, instead of restarting the current release.
    #[arg(long, value_name = "RELEASE", value_parser = crate::terminal::value::release)]
    retry: Option<VersionNumber>,
    #[command(flatten)]
    target: SettingTarget,
}

/// `NAME=VALUE`, or a `NAME` whose value is not written there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    /// The text before the first equals sign.
    pub(crate) name: VariableName,
    /// The text after the first equals sign; none if there is no equals sign.
    pub(crate) value: Option<String>,
}

impl std::str::FromStr for Assignment {
    type Err = VariableNameError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, value) = match text.split_once('=') {
            Some((name, _)) if name.is_empty() || name.ends_with(' ') => {
                return Err(VariableNameError {
                    found: "=".to_owned(),
                    reason: "must follow a name: write NAME=VALUE without spaces",
                });
            }
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (text, None),
        };
        Ok(Self { name: name.parse()?, value })
    }
}

pub(super) async fn run(connection: &Connection, arguments: &SetArguments) -> CommandResult {
    let action = format!("set variables of `{}`", arguments.application);
    let mut secrets = Secrets::new(&action);
    if arguments.generate
        && let Some(with_value) = arguments.settings.iter().find(|setting| setting.value.is_some())
    {
        let reason = format!("--generate creates the values, but `{}` already has one", with_value.name);
        return Err(CommandError::usage(action, reason));
    }

    // This warning comes before the prompts, so that users do not type a secret for the wrong application.
    new_application::warn_if_new(connection, &arguments.application).await;
    let prompt_count = arguments.settings.iter().filter(|setting| setting.value.is_none()).count();
    if let [Assignment { name, value: None }, Assignment { name: next, value: None }] = arguments.settings.as_slice()
        && next.as_str().contains(|character: char| character.is_ascii_lowercase())
        && !arguments.generate
    {
        let hint = format!(
            "asking for the values of two secrets; if you meant `{name}=VALUE`, press Ctrl-C and write it with `=`"
        );
        connection.inform(&hint);
    }

    let mut changes = Vec::new();
    for setting in &arguments.settings {
        let name = &setting.name;
        let value = match &setting.value {
            Some(value) => {
                if session::has_lost_quotes(value) {
                    connection.inform(&format!(
                        "quotes or backslashes were removed from the value of `{name}`; \
                         check it with `env list`, and to keep them, quote twice or send the value on standard input"
                    ));
                }
                Secret::new(value.clone())
            }
            None if arguments.generate => Secret::new(random_text()?),
            None if prompt_count == 1 => secrets.read_multiline(name.as_str())?,
            None => secrets.ask(name.as_str())?,
        };
        changes.push(SettingChange {
            name: name.clone(),
            instance_type: arguments.target.instance_type.clone(),
            value: Some(value),
            is_secret: setting.value.is_none(),
        });
    }

    let changes = Changes { settings: changes, import: None, retry: arguments.retry };
    change(connection, &arguments.application, changes, &arguments.target).await
}
