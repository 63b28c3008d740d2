//! The secrets in an assignment: its node gets them in plain text, and people see dots instead.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::{AssignedBuild, Assignment, ServiceCredentials};
use common::credentials::{self, SEALED, references};
use common::secret::{Hidden, MASK, Secret, is_secret_name, texts_to_mask};
use pacemaker_core::records::settings::Sealed;
use serde_json::Value;

use crate::auth::sealing::{OpenError, Sealer};
use crate::http::authentication::Caller;
use crate::http::error::{ApiResult, Failure};
use crate::http::log_drains::SEALED_URL;
use crate::nodes::one_off::SEALED_COMMAND;

/// The environment of an instance or a build.
struct Environment<'a> {
    env: &'a mut BTreeMap<String, String>,
    /// The names of the variables that are secret.
    secrets: &'a mut BTreeSet<String>,
    services: &'a mut ServiceCredentials,
}

/// Resolves the references to the application in each environment. Then opens the secrets for the node that the
/// assignment is for, or masks them for people.
pub(super) fn disclose(mut assignment: Assignment, caller: &Caller, sealer: &Sealer) -> ApiResult<Assignment> {
    for instance in assignment.all_instances_mut() {
        references::resolve_application(&mut instance.env, &instance.secrets, &instance.subject.urls);
    }
    for build in &mut assignment.builds {
        references::resolve_application(&mut build.env, &build.secrets, &build.subject.urls);
    }

    let is_person = caller.user().is_some();
    if is_person {
        mask_secrets(&mut assignment);
        return Ok(assignment);
    }

    if let Some(fences) = &mut assignment.fences {
        fences.key = sealer.password("the leases of standbys");
    }
    open_secrets(&mut assignment, sealer)
        .map_err(|error| Failure::internal("opening the secrets of an application", &error))?;
    Ok(assignment)
}

fn environments(assignment: &mut Assignment) -> impl Iterator<Item = Environment<'_>> {
    let commands = assignment.commands.iter_mut().map(|command| &mut command.instance);
    let instances = assignment.instances.iter_mut().map(|instance| &mut **instance).chain(commands).map(|instance| {
        Environment { env: &mut instance.env, secrets: &mut instance.secrets, services: &mut instance.services }
    });
    let builds = assignment.builds.iter_mut().map(|build| Environment {
        env: &mut build.env,
        secrets: &mut build.secrets,
        services: &mut build.services,
    });
    instances.chain(builds)
}

fn one_off_commands(assignment: &mut Assignment) -> impl Iterator<Item = &mut Secret> {
    assignment.builds.iter_mut().filter_map(|build| build.run.as_mut()?.command.as_mut())
}

fn cron_keys(assignment: &mut Assignment) -> impl Iterator<Item = &mut Secret> {
    assignment.all_instances_mut().filter_map(|instance| instance.cron_key.as_mut())
}

/// Opens the secrets that were set like plain values, and passes them on as such, so that an `ARG` of a Dockerfile gets
/// them. The node recognizes them too, and masks them in the output.
fn open_build_arguments(build: &mut AssignedBuild, sealer: &Sealer) -> Result<(), OpenError> {
    if build.run.is_some() || build.is_release_command {
        return Ok(());
    }

    for (name, value) in &mut build.env {
        if Sealed::is_recognized(value) && build.secrets.remove(name) {
            *value = sealer.open(name, value)?;
        }
    }
    Ok(())
}

fn open_secrets(assignment: &mut Assignment, sealer: &Sealer) -> Result<(), OpenError> {
    for build in &mut assignment.builds {
        open_build_arguments(build, sealer)?;
    }
    for Environment { env, secrets, services } in environments(assignment) {
        sealer.open_all(env, secrets)?;
        sealer.open_services(services, env, secrets)?;
    }

    for command in one_off_commands(assignment) {
        *command = Secret::new(sealer.open(SEALED_COMMAND, command.reveal())?);
    }
    for key in cron_keys(assignment) {
        *key = sealer.cron_key(key);
    }
    for drain in &mut assignment.log_drains {
        drain.url = Secret::new(sealer.open(SEALED_URL, drain.url.reveal())?);
    }
    Ok(())
}

/// Masks the secret values in the credentials of all services.
fn mask_credentials(services: &mut ServiceCredentials) {
    for service in services.values_mut() {
        let Value::Object(mut fields) = service.reveal().clone() else {
            continue;
        };
        credentials::replace(&mut fields, |name, value| {
            let text = value.as_str().unwrap_or_default();
            let is_sealed = value.get(SEALED).is_some();
            let is_secret = is_sealed || !texts_to_mask(name, text).is_empty();
            is_secret.then(|| MASK.into())
        });
        *service = Hidden::new(Value::Object(fields));
    }
}

fn mask_secrets(assignment: &mut Assignment) {
    for Environment { env, secrets, services } in environments(assignment) {
        // The credentials come first, because variables are filled in from them below.
        mask_credentials(services);

        for (name, value) in env {
            if secrets.contains(name) || is_secret_name(name) {
                MASK.clone_into(value);
            } else if let Some(filled) = credentials::fill(value, services) {
                *value = filled;
            } else if references::is_secret_variable(name, value) {
                MASK.clone_into(value);
            }
        }
    }

    for command in one_off_commands(assignment) {
        *command = Secret::new(MASK.to_owned());
    }
    for key in cron_keys(assignment) {
        *key = Secret::new(MASK.to_owned());
    }
    for drain in &mut assignment.log_drains {
        drain.url = Secret::new(MASK.to_owned());
    }
}
