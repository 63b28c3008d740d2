//! Gives a recognized project the variables that no manifest can hold: generates its secrets, and asks for what only
//! its user knows.

use std::io::{self, IsTerminal as _};
use std::path::Path;

use common::api::settings::{LIST, SettingChange, SettingFilter, SettingView};
use common::api::{ApplicationView, workspaces};
use common::credentials::default_variables;
use common::id::ServiceName;
use common::manifest::service::{MONGODB, MYSQL, POSTGRES, REDIS};
use common::plan::PlanItem;
use common::secret::{Secret, is_secret_name};
use project::{ExistingApplication, ExistingType};

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::Manifest;
use crate::system::random_text;
use crate::terminal::suggestion::with_workspace;

/// The existing parts of an application.
pub(super) async fn fetch_existing(
    connection: &Connection,
    view: Option<&ApplicationView>,
    action: &str,
) -> CommandResult<ExistingApplication> {
    let has_run = |view: &&ApplicationView| view.current.or(view.previous).is_some();
    let workspaces = connection.get(&workspaces::LIST, (), action).await?;
    let workspace = workspaces.iter().find(|workspace| workspace.stub == connection.workspace);
    let mut existing = ExistingApplication {
        kept: view.filter(has_run).map(|view| view.keep.clone()),
        ..ExistingApplication::default()
    };
    if let Some(workspace) = workspace {
        let secrets = workspace.secrets.iter().map(|name| (name, ""));
        let values = workspace.variables.iter().map(|(name, value)| (name, value.as_str()));
        let variables = values.chain(secrets).map(|(name, value)| (name.to_string(), value.to_owned()));
        existing.variables.extend(variables);
    }

    if let Some(view) = view {
        add_application(view, fetch_variables(connection, view, action).await?, &mut existing);
    }
    Ok(existing)
}

/// All variables of an application.
pub(super) async fn fetch_variables(
    connection: &Connection,
    view: &ApplicationView,
    action: &str,
) -> CommandResult<Vec<SettingView>> {
    let filter = SettingFilter { release: None, inherited: Some(true) };
    connection.client.get(&LIST, view.id, &filter).await.map_err(connection.failed(action))
}

/// Adds the settings and the services of an application.
fn add_application(view: &ApplicationView, settings: Vec<SettingView>, existing: &mut ExistingApplication) {
    existing.services = view.used_services().rev().map(|service| (service.plugin, service.name)).collect();
    existing.databases = view.used_services().map(|service| service.name).collect();
    existing.extensions = view.services.iter().flat_map(|service| service.extensions.clone()).collect();

    let release = view.current.or(view.previous);
    let releases = view.versions.iter().filter(|version| Some(version.number) == release);
    for spec in releases.flat_map(|release| &release.instance_types) {
        let existing_type = ExistingType {
            is_public: spec.is_public == Some(true),
            port: spec.port,
            shares_variables: spec.interpolates && !spec.has_environment,
            has_instances: spec.quantity > 0,
        };
        existing.types.insert(spec.name.to_string(), existing_type);
        let is_kept = |path: &&String| view.keep.iter().any(|kept| kept.path() == Path::new(path));
        existing.volumes.extend(spec.volumes.iter().filter(|path| !is_kept(path)).cloned());
    }

    for setting in settings {
        let name = &setting.name;

        // Until a deployment creates a service, only its variables show that it exists.
        let service_name = setting.service.as_ref().map(ServiceName::as_str);
        if let Some(service) = service_name {
            existing.databases.insert(service.to_owned());
            existing.service_variables.insert(name.to_string());
        }
        let pending_service =
            service_name.filter(|wanted| view.services.iter().all(|service| service.name.as_str() != *wanted));

        if let Some(service) = pending_service {
            let plugins = [POSTGRES, MYSQL, MONGODB, REDIS]
                .into_iter()
                .filter(|plugin| default_variables(plugin).any(|variable| variable == name.as_str()));
            for plugin in plugins {
                existing.services.entry(plugin.to_owned()).or_insert_with(|| service.to_owned());
            }
        } else if setting.source.is_none_or(|source| source == "workspace") {
            existing.variables.insert(name.to_string(), setting.value.unwrap_or_default());
        }
    }
}

/// The required variables that an application lacks, described for its user.
struct MissingVariables {
    /// The reason why the application cannot start.
    reason: String,
    /// The command that sets the variables.
    command: String,
}

/// Describes the required variables that are not set. None if the application lacks no variable.
fn describe_required(connection: &Connection, manifest: &Manifest) -> Option<MissingVariables> {
    let (names, places): (Vec<&str>, Vec<String>) =
        manifest.needs.required.iter().map(|(name, place)| (&**name, format!("{name} ({place})"))).unzip();
    if names.is_empty() {
        return None;
    }

    let application = with_workspace(manifest.checked.spec.application.as_str(), &connection.workspace);
    Some(MissingVariables {
        reason: format!("the application cannot start without {}", places.join(", ")),
        command: format!("`pm env set {application} {}`", names.join(" ")),
    })
}

fn is_running(before: Option<&ApplicationView>) -> bool {
    before.is_some_and(|view| view.current.is_some())
}

/// The lines of the plan about variables that stay unset. A running application gets no values: it may not need them.
pub(super) fn describe_missing_variables(
    connection: &Connection,
    manifest: &Manifest,
    before: Option<&ApplicationView>,
) -> Vec<PlanItem> {
    let application = with_workspace(manifest.checked.spec.application.as_str(), &connection.workspace);
    let mut items = Vec::new();

    let skips_prompts = is_running(before) || connection.review.is_dry_run;
    if skips_prompts && let Some(MissingVariables { reason, command }) = describe_required(connection, manifest) {
        items.push(PlanItem::warning(format!("{reason}: run {command}")));
    }
    if is_running(before) {
        items.extend(manifest.needs.generated.keys().map(|name| {
            PlanItem::warning(format!("{name} is not set: run `pm env set {application} {name} --generate`"))
        }));
    }
    if !manifest.settings.missing.is_empty() {
        let names = Vec::from_iter(manifest.settings.missing.iter().map(String::as_str)).join(" ");
        items.push(PlanItem::notice(format!(
            "the compose file uses variables that are not set; `pm env set {application} {names}` sets them"
        )));
    }

    items
}

/// The values of the variables that a new application lacks.
pub(super) fn collect_missing_values(
    connection: &Connection,
    manifest: &Manifest,
    before: Option<&ApplicationView>,
    action: &str,
) -> CommandResult<Vec<SettingChange>> {
    if is_running(before) || connection.review.is_dry_run {
        return Ok(Vec::new());
    }
    if let Some(MissingVariables { reason, command }) = describe_required(connection, manifest)
        && !(io::stdin().is_terminal() && io::stderr().is_terminal())
    {
        let next = format!("run {command}, which asks for the values, or set them as NAME=VALUE; then deploy again");
        return Err(CommandError::new(code::VARIABLES_MISSING, action, reason).next(next));
    }

    let needs = &manifest.needs;
    let mut values = Vec::new();
    for (name, place) in &needs.required {
        connection.progress.clear();
        let label = format!("{place} needs {name}: ");
        let value = ask(&label, is_secret_name(name)).map_err(|error| CommandError::file(action, &error))?;
        values.push((name, value, is_secret_name(name)));
    }
    for (name, length) in &needs.generated {
        values.push((name, random_text()?.chars().take(*length).collect(), true));
    }

    let changes = values.into_iter().filter_map(|(name, value, is_secret)| {
        Some(SettingChange {
            name: name.parse().ok()?,
            instance_type: None,
            is_secret: is_secret && !value.is_empty(),
            value: Some(Secret::new(value)),
        })
    });
    Ok(changes.collect())
}

/// Reads a value on the terminal, without an echo if it is a secret.
pub(crate) fn ask(label: &str, is_secret: bool) -> io::Result<String> {
    if is_secret {
        return rpassword::prompt_password(label);
    }

    io::Write::write_all(&mut io::stderr(), label.as_bytes())?;
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(line.trim().to_owned())
}
