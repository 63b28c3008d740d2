//! `pm env`: the variables of an application, separate from its code.

mod file;
mod pull;
mod set;

pub(crate) use self::set::Assignment;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueHint};
use common::api::settings::{
    CHANGE, ChangeSettings, LIST, REVEAL, RevealRequest, SettingChange, SettingFilter, SettingView, SettingsImport,
    describe_overrides,
};
use common::credentials::platform_variables;
use common::id::{ApplicationName, InstanceTypeName, VersionNumber};
use common::secret::Secret;
use common::settings::VariableName;
use host::printable;
use node::dotenv;

use super::job::finish;
use crate::connection::queue::when_idle;
use crate::connection::{Connection, new_application};
use crate::error::CommandResult;
use crate::terminal::output::table;
use crate::terminal::suggestion::with_workspace;
use crate::terminal::value;

const COLUMNS: [&str; 4] = ["NAME", "FOR", "VALUE", "SOURCE"];

#[derive(Debug, Subcommand)]
pub(crate) enum EnvVerb {
    /// List an application's variables and their sources, without the values of secrets.
    List {
        /// The application.
        application: ApplicationName,
    },
    /// Print the value of one variable, even a secret. The audit log records this.
    Get {
        /// The application.
        application: ApplicationName,
        /// The name of the variable.
        name: VariableName,
        /// The value that this instance type has.
        #[arg(long = "type", value_name = "TYPE")]
        instance_type: Option<InstanceTypeName>,
    },
    /// Set variables, all in one release.
    Set(set::SetArguments),
    /// Remove settings; the manifest's `env` applies again.
    Unset {
        /// The application.
        application: ApplicationName,
        /// The names of the variables.
        #[arg(required = true)]
        names: Vec<VariableName>,
        #[command(flatten)]
        target: SettingTarget,
    },
    /// Set the variables of a `.env` file or a JSON object, as secrets.
    ///
    /// Existing secrets, references and the variables of services keep their values, unless `--replace` names them.
    Import {
        /// The application; it need not be deployed yet.
        application: ApplicationName,
        /// The file, or `-` for standard input.
        #[arg(default_value = ".env", value_parser = value::path(), value_hint = ValueHint::FilePath)]
        file: PathBuf,
        /// Leave out these variables.
        #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
        except: Vec<String>,
        /// Give these variables the file's value, even if that replaces a secret or a service.
        #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
        replace: Vec<VariableName>,
        /// Let `pm env list` and `pm env export` show the values, except passwords and keys.
        #[arg(long)]
        plain: bool,
        #[command(flatten)]
        target: SettingTarget,
    },
    /// Write all variables of an application to a file, with secrets, and with tunnels to its databases.
    Pull(pull::PullArguments),
    /// Print the settings as a `.env` file, without the secrets.
    Export {
        /// The application.
        application: ApplicationName,
    },
}

/// Which instances the settings are for, and whether to wait.
#[derive(Debug, Args)]
pub(crate) struct SettingTarget {
    /// Only for this instance type.
    #[arg(long = "type", value_name = "TYPE")]
    instance_type: Option<InstanceTypeName>,
    /// Return immediately instead of waiting for the release.
    #[arg(long)]
    detach: bool,
}

pub(crate) async fn run(connection: &Connection, verb: &EnvVerb) -> CommandResult {
    match verb {
        EnvVerb::List { application } => {
            // Programs expect only settings, which they can unset.
            let filter = SettingFilter { release: None, inherited: (!connection.output.is_json()).then_some(true) };
            let settings = list(connection, application, &filter).await?;
            connection.print(&settings, |settings| describe_with_platform(settings))
        }
        EnvVerb::Get { application, name, instance_type } => {
            let request = RevealRequest { name: name.clone(), instance_type: instance_type.clone() };
            get(connection, application, &request).await
        }
        EnvVerb::Export { application } => export(connection, application).await,
        EnvVerb::Set(arguments) => set::run(connection, arguments).await,
        EnvVerb::Pull(arguments) => pull::run(connection, arguments).await,
        EnvVerb::Unset { application, names, target } => {
            let changes = names.iter().map(|name| SettingChange {
                name: name.clone(),
                instance_type: target.instance_type.clone(),
                value: None,
                is_secret: false,
            });
            let changes = Changes { settings: changes.collect(), import: None, retry: None };
            change(connection, application, changes, target).await
        }
        EnvVerb::Import { application, file, except, replace, plain, target } => {
            let variables = file::read(connection, file, except)?.variables;
            let changes = variables.into_iter().map(|(name, value)| SettingChange {
                name,
                instance_type: target.instance_type.clone(),
                value: Some(Secret::new(value)),
                is_secret: !plain,
            });
            new_application::warn_if_new(connection, application).await;
            let import = Some(SettingsImport { replace: replace.clone() });
            let changes = Changes { settings: changes.collect(), import, retry: None };
            change(connection, application, changes, target).await
        }
    }
}

/// Prints a value as it is, so that a key can be redirected to a file. A single line gets a line break.
async fn get(connection: &Connection, name: &ApplicationName, request: &RevealRequest) -> CommandResult {
    let action = format!("read `{}` of `{name}`", request.name);
    let application = connection.application(name).await?.id;
    let variable = connection.change(&REVEAL, application, request, &action).await?;
    if let (None, Some(owner)) = (&request.instance_type, &variable.instance_type) {
        connection.inform(&format!("this is the value of `{owner}`; --type chooses another type"));
    }

    let value = variable.value.reveal();
    if connection.output.is_json() || io::stdout().is_terminal() {
        return connection.print(&variable, |_| printable(value));
    }
    let ending = if value.contains('\n') { "" } else { "\n" };
    connection.output.bytes(format!("{value}{ending}").as_bytes())
}

/// The settings of a release, or the current ones.
pub(crate) async fn list(
    connection: &Connection,
    name: &ApplicationName,
    filter: &SettingFilter,
) -> CommandResult<Vec<SettingView>> {
    let application = connection.application(name).await?.id;
    connection
        .client
        .get(&LIST, application, filter)
        .await
        .map_err(connection.failed(format!("list the settings of `{name}`")))
}

/// A table of settings, without the values of secrets.
pub(crate) fn describe(settings: &[SettingView]) -> String {
    let rows = settings.iter().map(|setting| row(setting, settings));
    table(&COLUMNS, rows)
}

fn describe_with_platform(settings: &[SettingView]) -> String {
    let platform = platform_variables(settings).map(|(name, description)| {
        vec![name.to_owned(), "all types".to_owned(), format!("({description})"), "platform".to_owned()]
    });
    let rows = settings.iter().map(|setting| row(setting, settings));
    table(&COLUMNS, rows.chain(platform))
}

/// Formats a `.env` file, and names the values that a library may misread.
fn format_dotenv<'a>(connection: &Connection, variables: impl Iterator<Item = (&'a str, &'a str)> + Clone) -> String {
    let names: Vec<&str> =
        variables.clone().filter(|(_, value)| !dotenv::is_portable(value)).map(|(name, _)| name).collect();
    if !names.is_empty() {
        connection.inform(&format!(
            "notice: libraries disagree about the quotes, backslashes or `$` in {}: check what yours reads",
            names.join(", ")
        ));
    }
    dotenv::write(variables)
}

fn row(setting: &SettingView, settings: &[SettingView]) -> Vec<String> {
    let instance_type = setting.instance_type.as_ref();
    vec![
        setting.name.to_string(),
        instance_type.map_or_else(|| "all types".to_owned(), ToString::to_string),
        setting.value.clone().unwrap_or_else(|| "•••".to_owned()),
        setting.describe_source(settings),
    ]
}

async fn export(connection: &Connection, name: &ApplicationName) -> CommandResult {
    let settings = list(connection, name, &SettingFilter::default()).await?;
    connection.print(&settings, |settings| {
        let for_all_types: Vec<&SettingView> =
            settings.iter().filter(|setting| setting.instance_type.is_none()).collect();
        let values =
            for_all_types.iter().filter_map(|setting| Some((setting.name.as_str(), setting.value.as_deref()?)));

        let secret_comments: String = for_all_types
            .iter()
            .filter(|setting| setting.value.is_none())
            .map(|setting| format!("# {} is a secret\n", setting.name))
            .collect();
        let type_comment = match settings.len().saturating_sub(for_all_types.len()) {
            0 => String::new(),
            count => format!("# {count} more apply to a single instance type: see `pm env list`\n"),
        };

        format_dotenv(connection, values) + &secret_comments + &type_comment
    })
}

/// The changes of one command.
struct Changes {
    settings: Vec<SettingChange>,
    /// None if the user has typed each name.
    import: Option<SettingsImport>,
    /// The failed release to start with these changes, instead of the current one.
    retry: Option<VersionNumber>,
}

async fn change(
    connection: &Connection,
    application: &ApplicationName,
    Changes { settings: changes, import, retry }: Changes,
    target: &SettingTarget,
) -> CommandResult {
    let action = format!("change the settings of `{application}`");
    let sets_a_value = changes.iter().any(|change| change.value.is_some());
    let request = ChangeSettings {
        workspace: connection.workspace.clone(),
        application: application.clone(),
        changes,
        retry,
        import,
    };
    let send = async || connection.change(&CHANGE, (), &request, &action).await;
    let changed = when_idle(connection, application, send).await?;

    let mut target_arguments = with_workspace(application.as_str(), &connection.workspace);
    if let Some(instance_type) = &target.instance_type {
        target_arguments = format!("{target_arguments} --type {instance_type}");
    }
    for warning in describe_overrides(&changed.overrides, &target_arguments) {
        connection.inform(&warning);
    }
    if !changed.skipped.is_empty() {
        let names: Vec<&str> = changed.skipped.iter().map(VariableName::as_str).collect();
        connection.inform(&format!(
            "notice: did not import {}, because that would replace a secret, a reference or the variable of a \
             service. To use the file's values, add `--replace {}`",
            names.join(", "),
            names.join(",")
        ));
    }
    if !changed.read_by_build.is_empty() {
        let names: Vec<&str> = changed.read_by_build.iter().map(VariableName::as_str).collect();
        connection.inform(&format!(
            "notice: the build probably read {}, and its result has not changed: \
             run `pm deploy --rebuild {target_arguments}`",
            names.join(", ")
        ));
    }
    for name in &changed.unused {
        connection.inform(&format!(
            "notice: no type uses {name}, because each has only its own variables: \
             add --type TYPE, or refer to `${{{name}}}` under `environment`"
        ));
    }

    if let Some(started) = &changed.job {
        finish(connection, started, &action, target.detach).await?;
    } else {
        let text = match (changed.is_changed, sets_a_value) {
            (false, _) => "Nothing changed.",
            (true, true) => "Saved. The settings take effect with the next deployment or start.",
            (true, false) => "Unset.",
        };
        connection.output.result(&changed, |_| text.to_owned())?;
    }

    if changed.is_changed && changed.read_by_build.is_empty() {
        super::set::suggest_retry(connection, application).await;
    }
    Ok(())
}
