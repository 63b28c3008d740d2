//! Plans for a cluster that has not adopted protocol version 8, and so can store no pins.
// Upgrade from format 7: the next release deletes this file.

use std::collections::BTreeSet;

use common::api::{ProblemCode, cluster};
use common::protocol::Feature;
use common::suggestions::FORMAT_7_PLAN;
use project::ExistingApplication;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::Manifest;

/// True if the cluster still has the protocol version of format 7.
pub(super) async fn is_in_use(connection: &Connection, action: &str) -> CommandResult<bool> {
    match connection.get(&cluster::PROTOCOL, (), action).await {
        Ok(protocol) => Ok(!protocol.supports(Feature::OnePlan)),
        Err(error) if error.code == ProblemCode::PathNotFound => Ok(true),
        Err(error) => Err(error),
    }
}

/// Refuses a plan that would need pins: the application has earlier rules than the last ones of format 7, or it would
/// get other types.
pub(super) fn check_unchanged(existing: &ExistingApplication, next: &Manifest, action: &str) -> CommandResult {
    let spec = &next.checked.spec;
    let has_variable = |name: &str| existing.manifest_variables.contains(name) || existing.variables.contains_key(name);
    let is_marked = |name: &str| spec.instance_types.iter().any(|spec| spec.env.contains_key(name));
    let has_same_rules = FORMAT_7_PLAN.iter().all(|(name, _)| has_variable(name) || !is_marked(name));

    let types: BTreeSet<&str> = spec.instance_types.iter().map(|spec| spec.name.as_str()).collect();
    let has_same_types = existing.types.keys().map(String::as_str).eq(types);

    let has_run = existing.kept.is_some();
    if !has_run || (has_same_rules && has_same_types) {
        return Ok(());
    }

    let reason = "the application's plan would change, and a cluster of format 7 cannot keep its running values";
    Err(CommandError::new(code::PLAN_CHANGED, action, reason).next(
        "run `pm cluster upgrade` first, or review the new plan with `pm deploy --replan --dry-run`, and accept it \
         with `pm deploy --replan`",
    ))
}
