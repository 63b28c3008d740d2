//! Plans for a cluster that has not adopted protocol version 8, and so can store no pins.
// Upgrade from format 7: the next release deletes this file.

use std::collections::BTreeSet;

use common::api::{ApplicationView, cluster};
use common::protocol::Feature;
use common::suggestions::FORMAT_7_PLAN;

use super::needs::fetch_variables;
use super::pins::how_to_accept;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::Manifest;

/// True if the cluster still has the protocol version of format 7.
pub(super) async fn is_in_use(connection: &Connection, action: &str) -> CommandResult<bool> {
    let view = connection.get(&cluster::PROTOCOL, (), action).await?;
    Ok(view.adopted.is_none_or(|protocol| !protocol.supports(Feature::OnePlan)))
}

/// Refuses a plan that would need pins: the application has earlier rules than the last ones of format 7, or it would
/// get other types.
pub(super) async fn check_unchanged(
    connection: &Connection,
    before: &ApplicationView,
    next: &Manifest,
    action: &str,
) -> CommandResult {
    let last = before.current.or(before.previous);
    let Some(release) = before.versions.iter().find(|version| Some(version.number) == last) else {
        return Ok(());
    };

    let next_types = &next.checked.spec.instance_types;
    let variables = fetch_variables(connection, before, action).await?;
    let had_variable = |name: &str| variables.iter().any(|variable| variable.name.as_str() == name);
    let has_variable = |name: &str| next_types.iter().any(|spec| spec.env.contains_key(name));
    let has_same_rules = FORMAT_7_PLAN.iter().all(|(name, _)| had_variable(name) || !has_variable(name));

    let names: BTreeSet<_> = next_types.iter().map(|spec| &spec.name).collect();
    let has_same_types = names == release.instance_types.iter().map(|spec| &spec.name).collect();
    if has_same_rules && has_same_types {
        return Ok(());
    }

    let reason = "the application's plan would change, and a cluster of format 7 cannot keep its running values";
    Err(CommandError::new(code::PLAN_CHANGED, action, reason)
        .next(format!("run `pm cluster upgrade` first; or, {}", how_to_accept(before))))
}
