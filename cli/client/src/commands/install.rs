//! `pm install`: deploys a recipe of a catalog, after asking its questions.

mod answers;
pub(crate) mod catalog;

use std::collections::BTreeMap;

use clap::Args;
use common::api::ApplicationView;
use common::application::image::interpolation::interpolate;
use common::id::{ApplicationName, WorkspaceStub};
use common::recipe::{Recipe, RecipeQuestion, RecipeVersion, day};
use host::printable;
use serde_json::json;

use self::answers::Answers;
use self::catalog::{Catalog, CatalogArguments, Entry};
use super::deploy::{self, DeployArguments, DeployOutput, Deployment, Skip};
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::MANIFEST_FILE;
use crate::projects::temporary::TemporaryDirectory;
use crate::terminal::output::{Output, table};
use crate::terminal::suggestion::with_workspace;
use crate::terminal::value;

/// Arguments of `pm install`.
#[derive(Debug, Args)]
pub(crate) struct InstallArguments {
    /// The recipe. Without one, all are listed.
    recipe: Option<String>,
    /// The application's name [default: that of the recipe].
    #[arg(long, requires = "recipe")]
    name: Option<ApplicationName>,
    /// The answer to a question; may be repeated. For a password, give `-`, and the password on standard input.
    #[arg(long = "set", value_name = "NAME=ANSWER", value_parser = value::pair, requires = "recipe")]
    answers: Vec<(String, String)>,
    /// Update the installed application to the recipe's version, after a backup.
    #[arg(long, requires = "recipe")]
    update: bool,
    /// Exit with 3 if a recipe has a known hole, is past its support, or was not reviewed in 90 days.
    #[arg(long, conflicts_with = "recipe")]
    check: bool,
    #[command(flatten)]
    catalog: CatalogArguments,
}

/// Lists the recipes, or installs or updates one.
pub(crate) async fn run(arguments: &InstallArguments, global: &GlobalArguments) -> CommandResult {
    let catalog = Catalog::open(&arguments.catalog)?;
    let Some(recipe_name) = &arguments.recipe else {
        let output = Output::new(global.format);
        return if arguments.check { check(&catalog, output) } else { list(&catalog, output) };
    };

    let entry = catalog.find(recipe_name)?;
    let name = arguments.name.as_ref().unwrap_or(&entry.recipe.id.name);
    let verb = if arguments.update { "update" } else { "install" };
    let action = format!("{verb} `{name}`");
    let connection = Connection::to_workspace(global).await?;
    let before = deploy::find(&connection, name).await?;

    let installation = Installation { connection: &connection, entry, name, action: &action };
    installation.check(before.as_ref(), arguments.update)?;
    for warning in warnings(&entry.recipe) {
        connection.inform(&format!("warning: {}", printable(&warning)));
    }

    let answers = Answers::collect(&installation, before.as_ref(), &arguments.answers).await?;
    let deployed = installation.deploy(&answers, arguments.update).await?;

    let report = json!({
        "application": name,
        "version": deployed.version,
        "job": deployed.job,
        "urls": deployed.urls,
        "recipe": entry.recipe.id,
        "passwords": answers.generated,
        "plan": deployed.story.plan,
        "comparison": deployed.story.comparison,
        "first_steps": deployed.story.first_steps,
    });
    connection.print(&report, |_| installation.describe(&deployed, &answers, arguments.update))
}

fn list(catalog: &Catalog, output: Output) -> CommandResult {
    let recipes = || catalog.entries().map(|entry| &entry.recipe);
    let rows = recipes().map(|recipe| {
        let supported_until = recipe.id.supported_until.map(day).unwrap_or_default();
        vec![recipe.id.name.to_string(), recipe.id.version.clone(), supported_until, printable(&recipe.description)]
    });

    let report = recipes().map(|recipe| {
        let questions = recipe.questions.iter().map(|question| {
            let RecipeQuestion { name, prompt, default, is_password } = question;
            json!({ "name": name, "prompt": prompt, "default": default, "is_password": is_password })
        });
        json!({
            "name": recipe.id.name,
            "title": printable(&recipe.title),
            "version": recipe.id.version,
            "reviewed": recipe.reviewed.map(day),
            "supported_until": recipe.id.supported_until.map(day),
            "warnings": warnings(recipe),
            "description": printable(&recipe.description),
            "questions": questions.collect::<Vec<_>>(),
        })
    });

    output.result(&report.collect::<Vec<_>>(), |_| {
        let warnings = recipes().flat_map(warnings).map(|warning| format!("warning: {}\n", printable(&warning)));
        table(&["RECIPE", "VERSION", "FIXES UNTIL", "DESCRIPTION"], rows) + &warnings.collect::<String>()
    })
}

/// The warnings to show before a recipe is installed.
fn warnings(recipe: &Recipe) -> Vec<String> {
    let RecipeVersion { name, version, .. } = &recipe.id;
    let untried = recipe
        .is_untried
        .then(|| format!("{name} {version} has not been tried: its recipe was only run with a stand-in"));
    recipe.id.warnings(crate::system::now()).into_iter().chain(untried).collect()
}

fn check(catalog: &Catalog, output: Output) -> CommandResult {
    let reasons: Vec<String> =
        catalog.entries().flat_map(|entry| entry.recipe.stale_reasons(crate::system::now())).collect();
    output.result(&reasons, |reasons| match &reasons[..] {
        [] => "All recipes are current.".to_owned(),
        _ => reasons.join("\n"),
    })?;
    if reasons.is_empty() { Ok(()) } else { Err(CommandError::problems_found()) }
}

/// The recipe of an application's current release.
fn installed_recipe(view: &ApplicationView) -> Option<&RecipeVersion> {
    let current = view.versions.iter().find(|version| version.is_current)?;
    current.recipe.as_ref()
}

/// A line for each application whose recipe has a newer version, and the warnings about the installed recipes.
pub(super) fn describe_updates(
    views: &[ApplicationView],
    arguments: &CatalogArguments,
    workspace: &WorkspaceStub,
) -> String {
    if views.iter().all(|view| installed_recipe(view).is_none()) {
        return String::new();
    }

    let catalog = match Catalog::open(arguments) {
        Ok(catalog) => catalog,
        Err(error) => {
            return format!("could not look for newer recipes: {}\n", printable(&error.reason));
        }
    };

    let lines = views.iter().filter_map(|view| {
        let current = installed_recipe(view)?;
        let entry = catalog.find(current.name.as_str()).ok().filter(|entry| entry.is_origin_of(view))?;
        let newest = &entry.recipe.id;
        let command = with_workspace(&format!("{} --name {} --update", newest.name, view.name), workspace);
        newest.is_newer_than(current).then(|| {
            format!(
                "{}: version {} is available, and {} is installed: run `pm install {command}`\n",
                view.name, newest.version, current.version
            )
        })
    });

    let warnings = views.iter().flat_map(|view| {
        let warnings = installed_recipe(view).into_iter().flat_map(|recipe| recipe.warnings(crate::system::now()));
        warnings.map(|warning| format!("{}: warning: {}\n", view.name, printable(&warning)))
    });
    warnings.chain(lines).collect()
}

/// A recipe, and the application that it becomes.
struct Installation<'a> {
    connection: &'a Connection,
    entry: &'a Entry,
    name: &'a ApplicationName,
    action: &'a str,
}

impl Installation<'_> {
    /// Refuses to replace another application, or to go back to an older version, whose data may be newer.
    fn check(&self, before: Option<&ApplicationView>, is_update: bool) -> CommandResult {
        let name = self.name;
        let wanted = &self.entry.recipe.id;
        let refused = |reason: String| CommandError::new(code::FILE, self.action, reason);
        let Some(before) = before.filter(|view| view.current.or(view.previous).is_some()) else {
            return if is_update {
                Err(refused(format!("`{name}` is not installed"))
                    .next("name the application with --name, or leave out --update"))
            } else {
                Ok(())
            };
        };

        match installed_recipe(before).filter(|recipe| recipe.name == wanted.name) {
            None => {
                Err(refused(format!("`{name}` exists, and runs something else"))
                    .next("choose another name with --name"))
            }
            Some(_) if !self.entry.is_origin_of(before) => {
                Err(refused(format!("`{name}` was installed from another catalog"))
                    .next("name that one with --catalog"))
            }
            Some(current) if !is_update => Err(refused(format!("version {} is installed already", current.version))
                .next("add --update to update it, or choose another name with --name")),
            Some(current) if current.is_newer_than(wanted) => Err(refused(format!(
                "version {} is installed, and the recipe has the older {}",
                current.version, wanted.version
            ))
            .next("use a newer `pm` or catalog")),
            Some(_) => Ok(()),
        }
    }

    async fn deploy(&self, answers: &Answers, is_update: bool) -> CommandResult<DeployOutput> {
        let failed = |error: std::io::Error| CommandError::file(self.action, &error);
        let directory = TemporaryDirectory::new().map_err(failed)?;
        std::fs::write(directory.path().join(MANIFEST_FILE), &self.entry.text).map_err(failed)?;

        let deployment = Deployment {
            arguments: DeployArguments {
                directory: directory.path().to_owned(),
                alias: Some(self.name.clone()),
                backup: is_update,
                ..DeployArguments::default()
            },
            label: Some(format!("the recipe {}", self.entry.recipe.id.name)),
            origin: self.entry.origin(),
            settings: answers.changes.clone(),
            // An update stops the application, so a script that runs every night must not repeat it.
            skip_condition: if is_update { Skip::SameFiles } else { Skip::Never },
            ..Deployment::default()
        };
        deployment.deploy(self.connection).await
    }

    fn describe(&self, deployed: &DeployOutput, answers: &Answers, is_update: bool) -> String {
        let name = self.name;
        let recipe = &self.entry.recipe;
        let state = match (is_update, deployed.job) {
            (false, _) => format!("Installed `{name}`"),
            (true, Some(_)) => format!("Updated `{name}`"),
            (true, None) => format!("`{name}` is up to date"),
        };
        let url = deployed.urls.first().map_or("", |url| url.trim_end_matches('/'));
        let mut lines = vec![format!("{state}: {} {}.", recipe.id.name, recipe.id.version)];
        lines.extend(deployed.urls.iter().cloned());

        let application_argument = with_workspace(name.as_str(), &self.connection.workspace);
        if !is_update {
            let built_in = BTreeMap::from([("URL", url), ("APP", &application_argument)]);
            let steps = interpolate(&recipe.first_steps, &|key| {
                let answer = answers.visible.get(key).map(String::as_str);
                built_in.get(key).copied().or(answer).map(str::to_owned)
            });
            lines.extend(steps.text.lines().map(printable));
        }
        for (key, password) in &answers.generated {
            lines.push(format!(
                "{key} is {}. `pm env get {application_argument} {key}` shows it again.",
                password.reveal()
            ));
        }
        if !is_update {
            for key in &answers.earlier_passwords {
                lines.push(format!("{key} was set before: `pm env get {application_argument} {key}` shows it."));
            }
        }
        lines.join("\n")
    }
}
