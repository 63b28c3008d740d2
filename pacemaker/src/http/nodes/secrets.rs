//! The secrets in an assignment: its node gets them in plain text, and people see dots instead.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::{Assignment, ServiceCredentials};
use common::credentials::{self, SEALED, references};
use common::secret::{Hidden, MASK, Secret, is_secret_name, texts_to_mask};
use serde_json::Value;

use crate::auth::sealing::{OpenError, Sealer};
use crate::http::authentication::Caller;
use crate::http::error::{ApiResult, Failure};
use crate::http::log_drains::SEALED_URL;
use crate::nodes::one_off::SEALED_COMMAND;

/// The environment of an instance or a build: variables, the names of those that are secret, and credentials.
type Environment<'a> = (&'a mut BTreeMap<String, String>, &'a mut BTreeSet<String>, &'a mut ServiceCredentials);

/// Opens the secrets for the node that the assignment is for, and masks them for people.
pub(super) fn disclose(mut assignment: Assignment, caller: &Caller, sealer: &Sealer) -> ApiResult<Assignment> {
    for instance in &mut assignment.instances {
        references::resolve_application(&mut instance.env, &instance.secrets, &instance.subject.urls);
    }
    for build in &mut assignment.builds {
        references::resolve_application(&mut build.env, &build.secrets, &build.subject.urls);
    }
    if caller.user().is_some() {
        redact(&mut assignment);
        return Ok(assignment);
    }
    match open(&mut assignment, sealer) {
        Ok(()) => Ok(assignment),
        Err(error) => {
            let action = "opening the secrets of an application";
            Err(Failure::internal(action, &error))
        }
    }
}

fn environments(assignment: &mut Assignment) -> impl Iterator<Item = Environment<'_>> {
    let instances = assignment.instances.iter_mut();
    let instances = instances.map(|one| (&mut one.env, &mut one.secrets, &mut one.services));
    let builds = assignment.builds.iter_mut();
    instances.chain(builds.map(|one| (&mut one.env, &mut one.secrets, &mut one.services)))
}

/// The other sealed parts of an assignment: commands that people run, and the keys of crons.
fn others(assignment: &mut Assignment) -> (Vec<&mut Secret>, Vec<&mut Secret>) {
    let runs = assignment.builds.iter_mut();
    let commands = runs.filter_map(|one| one.run.as_mut()?.command.as_mut());
    let instances = assignment.instances.iter_mut();
    let keys = instances.filter_map(|one| one.cron_key.as_mut());
    (commands.collect(), keys.collect())
}

fn open(assignment: &mut Assignment, sealer: &Sealer) -> Result<(), OpenError> {
    for (env, secrets, services) in environments(assignment) {
        sealer.open_all(env, secrets)?;
        sealer.open_services(services, env, secrets)?;
    }
    let (commands, keys) = others(assignment);
    for command in commands {
        *command = Secret::new(sealer.open(SEALED_COMMAND, command.reveal())?);
    }
    for key in keys {
        *key = sealer.cron_key(key);
    }
    for drain in &mut assignment.log_drains {
        drain.url = Secret::new(sealer.open(SEALED_URL, drain.url.reveal())?);
    }
    Ok(())
}

fn redact(assignment: &mut Assignment) {
    for (env, secrets, services) in environments(assignment) {
        for service in services.values_mut() {
            let Value::Object(mut known) = service.reveal().clone() else {
                continue;
            };
            credentials::replace(&mut known, |name, value| {
                let text = value.as_str().unwrap_or_default();
                let is_secret = value.get(SEALED).is_some() || !texts_to_mask(name, text).is_empty();
                is_secret.then(|| MASK.into())
            });
            *service = Hidden::new(Value::Object(known));
        }
        for (name, value) in env {
            if secrets.contains(name) || is_secret_name(name) {
                MASK.clone_into(value);
            } else if let Some(filled) = credentials::fill(value, services) {
                *value = filled;
            }
        }
    }
    let (commands, keys) = others(assignment);
    for secret in commands.into_iter().chain(keys) {
        *secret = Secret::new(MASK.to_owned());
    }
    for drain in &mut assignment.log_drains {
        drain.url = Secret::new(MASK.to_owned());
    }
}
