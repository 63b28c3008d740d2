//! The settings that go with a deployment: the values in the `.env` files of a compose project, and answers.

use common::api::settings::{CHANGE, ChangeSettings, LIST, SettingChange, SettingFilter};

use super::plan::Plan;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::error::CommandResult;
use crate::projects::manifest::Manifest;

/// The values in the project's files. The cluster decides which of them become settings.
pub(super) fn imports(manifest: &Manifest) -> Vec<SettingChange> {
    let settings = &manifest.settings;
    let changes = settings.values.iter().filter_map(|((of, name), value)| {
        Some(SettingChange {
            name: name.parse().ok()?,
            instance_type: of.as_deref().and_then(|of| of.parse().ok()),
            value: Some(value.clone()),
            is_secret: of.is_some() || !settings.plain.contains(name),
        })
    });
    changes.collect()
}

/// Stores the settings in a cluster that cannot take them with a deployment. Only a new application gets imports.
pub(super) async fn store_separately(connection: &Connection, plan: &Plan) -> CommandResult {
    let mut changes = imports(&plan.manifest);
    if let Some(view) = &plan.before
        && !changes.is_empty()
    {
        let known = connection
            .client
            .get(&LIST, view.id, &SettingFilter::default())
            .await;
        let known = known.map_err(connection.failed(&plan.action))?;
        changes.retain(|change| {
            view.current.is_none() && known.iter().all(|setting| setting.name != change.name)
        });
    }
    changes.extend(plan.settings.iter().cloned());
    if changes.is_empty() || connection.review.is_dry_run {
        return Ok(());
    }
    let request = ChangeSettings {
        workspace: connection.workspace.clone(),
        application: plan.application().clone(),
        changes,
    };
    match connection
        .change(&CHANGE, (), &request, &plan.action)
        .await?
        .job
    {
        Some(started) => follow(connection, started.job, &plan.action)
            .await
            .map(drop),
        None => Ok(()),
    }
}
