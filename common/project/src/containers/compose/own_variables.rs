//! The variables of a service with the project's own image, without sample passwords and settings for development.

use common::application::image::interpolation::interpolate;
use common::secret::{is_secret_name, texts_to_mask};

use super::file::ComposeFile;
use super::public_env::{self, Values};
use super::service::Service;
use super::{is_below, secrets::format_for};
use crate::draft::{Draft, generate_secret};
use crate::evidence::dockerfile::choice::{DEVELOPMENT, has_word};
use crate::source::Source;

/// Marks a string that depends on a secret or an unset variable.
pub(super) const UNKNOWN: char = '\0';
/// Words in values that each installation must replace.
const PLACEHOLDERS: &str = "127 change changeme example localhost replace xxx your yourdomain";
/// Words in the names of secrets that no other server must know.
const OWN_SECRETS: &str = "admin encryption jwt salt secret session superuser";
/// Beginnings of the names for the application's own address, unlike `MAIL_` or `COOKIE_`.
const OWN_PREFIXES: [&str; 6] = ["", "APP_", "BASE_", "PUBLIC_", "SERVER_", "SITE_"];

/// Replaces the references in a template, and appends [`UNKNOWN`] if the result must not be used.
pub(super) fn fill(template: &str, values: &Values) -> String {
    let mut filled = interpolate(template, &|name| values.get(name).cloned());
    if !filled.missing.is_empty() || filled.used.iter().any(|name| is_secret_name(name)) {
        filled.text.push(UNKNOWN);
    }
    filled.text
}

/// The values under `environment` or `args`.
pub(super) fn filled(service: &Service, path: &[&str], values: &Values) -> Values {
    Values::from_iter(service.pairs(path).into_iter().map(|(name, template)| {
        let template = template.unwrap_or_else(|| format!("${name}"));
        (name, fill(&template, values))
    }))
}

/// The build arguments that suit production. Defaults come before the public values, as in the name of an image.
pub(super) fn build_arguments(file: &ComposeFile, service: &Service) -> Values {
    let usable_arguments = |values: &Values| {
        let mut arguments = filled(service, &["build", "args"], values);
        arguments.retain(|name, value| is_usable(name, value));
        arguments
    };

    let mut arguments = usable_arguments(&file.public_values);
    arguments.extend(usable_arguments(&Values::new()));
    arguments
}

/// Names the build arguments that Docker would take from `.env`, and that get no value from a public file or a setting.
pub(super) fn name_unset_arguments(source: &Source<'_>, file: &ComposeFile, service: &Service, draft: &mut Draft) {
    let arguments = build_arguments(file, service);
    for (name, template) in service.pairs(&["build", "args"]) {
        let has_setting = source.existing.variables.contains_key(&name);
        if template.is_some() || has_setting || arguments.contains_key(&name) {
            continue;
        }

        let advice = if is_secret_name(&name) {
            format!("run `pm env set APP {name}`, and read it with `RUN --mount=type=secret,id={name}`")
        } else {
            format!("`pm env set APP {name}=VALUE` sets it")
        };
        draft.notice(format!("{}: the build argument {name} has no value: {advice}", service.cause));
    }
}

/// The variables of a service, including those of its env files.
pub(super) fn read(source: &Source<'_>, file: &ComposeFile, service: &Service, draft: &mut Draft) -> Values {
    let mut values = Values::new();
    for (layer, node) in service.items("env_file") {
        let path = file.fill(node.get("path").unwrap_or(node).text().unwrap_or_default());
        values.extend(public_env::read(source, &layer.directory, &path).unwrap_or_else(|| {
            draft.notice(format!(
                "{}: {path} is private or missing, and has no sample: `pm env import APP FILE` sets its variables",
                layer.file
            ));
            draft.variables_without_value = None;
            Values::new()
        }));
    }

    values.extend(filled(service, &["environment"], &file.public_values));
    values
}

/// True for a value that is not a secret, a placeholder or a setting for development.
pub(super) fn is_usable(name: &str, value: &str) -> bool {
    let is_off = ["0", "false", "no", "off"].contains(&&*value.to_lowercase());
    let is_password = name.ends_with("PASS") || has_word(name, "pw");
    let is_secret = is_password || is_secret_name(name) || !texts_to_mask(name, value).is_empty();
    let is_sample = has_word(value, PLACEHOLDERS) || value.contains([UNKNOWN, '$', '<', '@']);
    // `AUTH_DISABLED=true` and `REQUIRE_LOGIN=false` both let everyone in.
    let is_login = has_word(name, "auth authentication login") && !has_word(name, "mail smtp");
    let skips_login = is_login && is_off != has_word(name, "disable disabled no skip");
    let is_unsafe = has_word(name, DEVELOPMENT) || has_word(value, DEVELOPMENT);

    let is_production_value = !(value.is_empty() || is_secret || is_sample || is_unsafe);
    !skips_login && (is_off || is_production_value)
}

/// The application's address, in the form of the sample that a variable such as `DOMAIN` has for it.
fn own_address(name: &str, sample: &str) -> Option<&'static str> {
    let prefix = name.trim_end_matches("_NAME").strip_suffix("DOMAIN")?;
    let (host, address) = match sample.split_once("://") {
        Some((_, host)) => (host, "${{app.url}}"),
        None => (sample, "${{app.hostname}}"),
    };
    let is_sample = has_word(host, PLACEHOLDERS) && !host.contains([UNKNOWN, '/', '[']);
    (is_sample && OWN_PREFIXES.contains(&prefix)).then_some(address)
}

/// The service that variables belong to.
#[derive(Clone, Copy)]
pub(super) struct ServiceContext<'a> {
    /// The file and the line of the service.
    pub(super) reason: &'a str,
    pub(super) port: &'a str,
    /// The services that do not run the project's own image.
    pub(super) others: &'a [Service],
}

/// Keeps the values that suit production, generates the application's own secrets, and names the remaining variables.
pub(super) fn adapt(
    source: &Source<'_>,
    ServiceContext { reason, port, others }: ServiceContext<'_>,
    values: &mut Values,
    draft: &mut Draft,
) {
    let mut left_out = Vec::new();
    let local_url = format!("http://localhost:{port}");
    values.retain(|name, _| draft.databases.iter().all(|database| !database.env.contains_key(name)));

    for (name, value) in std::mem::take(values) {
        let is_address = value.contains(':') || name.ends_with("HOST");
        let is_peer = |host| is_address && others.iter().any(|other| other.name == host);
        let is_fit = is_usable(&name, &value) && !value.split([':', '/']).any(is_peer);
        let is_stored = draft.disks.iter().any(|disk| is_below(&value, disk));
        // An empty password usually turns a feature off.
        let is_set_secret = !value.is_empty() && has_word(&name, OWN_SECRETS);
        let is_own_secret = has_word(&name, "secret") || is_set_secret;

        if !value.contains(UNKNOWN) && (is_fit || is_stored || is_below(&value, &local_url)) {
            values.insert(name, value.replace(&local_url, "${{app.url}}"));
        } else if let Some(address) = own_address(&name, &value) {
            draft.guess(reason, &format!("{name} is `{address}`"));
            values.insert(name, address.to_owned());
        } else if is_own_secret && format_for(&name).is_some() {
            // Ciphers refuse a longer key, and frameworks a shorter secret.
            let length = if name.contains("ENCRYPTION") { 32 } else { 64 };
            generate_secret(source.existing, &name, length, reason, draft);
        } else if !value.is_empty() {
            left_out.push(name);
        }
    }

    if let Some(first) = left_out.first() {
        draft.warn(format!(
            "{reason}: the values of {} are unset, samples or for development, and are left out: \
             `pm env set APP {first}` sets your own",
            left_out.join(", ")
        ));
    }
    if let Some(open) = &mut draft.variables_without_value {
        open.append(&mut left_out);
    }
}
