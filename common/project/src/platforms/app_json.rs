//! `app.json`: variables and process counts for the initial setup, as on Heroku.

use common::manifest::service::REDIS;

use crate::draft::cron::{Cron, CronAction, CronPlatform, ImportedCron};
use crate::draft::database::Database;
use crate::draft::{Draft, generate_secret, label};
use crate::evidence::frameworks::{SECRET_LENGTH, URL};
use crate::formats::document::Declaration;
use crate::languages::python::settings_with;
use crate::platforms::reader;
use crate::source::Source;

pub(crate) const FILE: &str = "app.json";
/// Variables that turn off all checks of certificates if they are 0. Heroku's Redis has a self-signed certificate.
const TLS_SWITCHES: [&str; 2] = ["NODE_TLS_REJECT_UNAUTHORIZED", "PYTHONHTTPSVERIFY"];
/// The words in the names of variables for an application's own address, unlike `PAYMENTS_URL`.
const ADDRESS_WORDS: &str = "APP BASE DOMAIN HOST HOSTNAME NAME PUBLIC ROOT SERVER SITE URL";

/// Adds the content of the file, if it exists.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) {
    reader::apply(source, FILE, read, draft);
}

fn read(source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    // These keys only describe the project. React Native has a file of the same name.
    root.ignore("$schema name description keywords website repository logo expo displayName");
    add_variables(source, root, draft);

    for process in &mut draft.processes {
        if let Some(declared) =
            root.all("formation.*").into_iter().find(|declared| label(&declared.key) == process.name)
        {
            let quantity = declared.read("quantity", |number| number.trim().parse().ok());
            process.quantity = quantity.or(process.quantity);
        }
    }

    add_crons(root, draft);
    add_addons(root, draft);

    // Django's settings that check DYNO, or that read no URL, choose SQLite here, whatever the variables say.
    let ignores_url = settings_with(source, "\"DYNO\"").is_some()
        || ["DATABASE_URL", "dj_database_url", "django_heroku", "env.db"]
            .iter()
            .all(|sign| settings_with(source, sign).is_none());
    if source.has("manage.py") && ignores_url {
        for database in &mut draft.databases {
            database.is_used &= !database.reason.starts_with(FILE);
        }
    }
}

/// Adds the variables of `env`.
fn add_variables(source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    let existing = source.existing;
    let env = root.get("env").filter(|env| !env.is_item);
    for variable in env.into_iter().flat_map(|env| &env.children) {
        let name = &variable.key;
        let place = &variable.place;
        variable.ignore("description required generator");
        let declared = variable.get("value").unwrap_or(variable);
        let value = declared.read("", |text| (!declared.is_item).then_some(text));

        if variable.text("generator") == Some("secret") {
            generate_secret(existing, name, SECRET_LENGTH, place, draft);
        } else if draft.platform_variables.contains(name) {
            let file = draft.platform_file.unwrap_or_default();
            draft.notice(format!("{place}: `{name}` has the value from {file}"));
        } else if value.is_none_or(str::is_empty) && variable.text("required") == Some("true") {
            if !existing.variables.contains_key(name) && !existing.service_variables.contains(name) {
                draft.needs.required.insert(name.clone(), place.clone());
            }
        } else if let Some(value) = value {
            add_value(variable, value, draft);
        } else {
            draft.warn(format!(
                "{place}: `{name}` has no value: unless it is already set, run `pm env set APP {name}`, with \
                 --generate for a random value"
            ));
        }
    }
}

/// Sets a variable, and corrects or reports a value that only suits Heroku.
fn add_value(variable: &Declaration, value: &str, draft: &mut Draft) {
    let name = variable.key.as_str();
    let place = &variable.place;
    if TLS_SWITCHES.contains(&name) && value == "0" {
        return draft
            .notice(format!("{place}: `{name}=0` turns off the checks of TLS certificates, so it is left out"));
    }
    if let Some((start, path)) = value.split_once(".herokuapp.com") {
        let is_address_word = |word: &str| ADDRESS_WORDS.split(' ').any(|address_word| address_word == word);
        if name.split('_').all(is_address_word) {
            let is_url = start.contains("://");
            let address = if is_url { URL } else { "${{app.hostname}}" };
            draft.guess(place, &format!("{name} has the application's address"));
            return draft.set(name, format!("{address}{path}"));
        }
        draft.warn(format!(
            "{place}: `{name}` has an address at Heroku: if that is a sample, run `pm env set APP {name}`"
        ));
    }

    draft.set(name, value);
}

/// Add-ons are written `heroku-postgresql:essential-0`, or `{"plan": …, "as": "PREFIX"}`.
fn add_addons(root: &Declaration, draft: &mut Draft) {
    for addon in root.all("addons").iter().filter(|addon| addon.is_item) {
        let reason = &addon.place;
        let plan = addon.text("").or_else(|| addon.text("plan")).unwrap_or_default();
        let product = plan.split(':').next().unwrap_or_default();
        if product == "scheduler" {
            draft.notice(format!(
                "{reason}: the jobs of the add-on `scheduler` are not in the project: add them with `pm cron add APP`"
            ));
            continue;
        }
        let Some(plugin) = Database::plugin_of(product) else {
            draft.warn(format!(
                "{reason}: the add-on `{product}` does not exist here: set its variables with `pm env set APP`"
            ));
            continue;
        };

        let default_name = if plugin == REDIS { "cache" } else { "db" };
        let prefix = addon.text("as");
        let is_taken = draft.databases.iter().any(|database| database.name == default_name);
        let own_name = prefix.unwrap_or(product);
        let name = if is_taken { own_name } else { default_name };
        let mut database = Database::new(name, plugin, reason);

        let addon_prefix = match product {
            "cleardb" => Some("CLEARDB_DATABASE".to_owned()),
            _ if product.starts_with("heroku-") => None,
            _ => Some(product.to_ascii_uppercase().replace('-', "_")),
        };
        if let Some(prefix) = prefix.or(addon_prefix.as_deref()) {
            let ending = if product == "mongolab" { "URI" } else { "URL" };
            database.set(&format!("{prefix}_{ending}"), "{url}");
        }

        // A compose file may have named the same database.
        match draft.databases.iter_mut().find(|other| other.plugin == plugin && !other.reason.starts_with(FILE)) {
            Some(existing) => {
                existing.env.extend(database.env);
                existing.is_used = true;
            }
            None => draft.databases.push(database),
        }
    }
}

/// The crons of Dokku, which runs them in the application.
fn add_crons(root: &Declaration, draft: &mut Draft) {
    for cron in root.all("cron").iter().filter(|cron| cron.is_item) {
        let text = |key| cron.text(key).unwrap_or_default();
        let runspec = text("schedule");
        let command = text("command");
        let declared = Cron {
            imported: Some(ImportedCron::new(CronPlatform::Dokku, None, command)),
            ..Cron::new(runspec, CronAction::Shell(command.to_owned()), FILE)
        };
        if command.is_empty() || draft.add_cron(declared).is_none() {
            draft.notice(format!("{FILE}: `{runspec} {command}` is not a valid cron, and is left out"));
        }
    }
}
