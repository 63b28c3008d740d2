//! Assembles the definition of an application from its records.

use std::collections::BTreeMap;

use common::api::documents::DomainDocument;
use common::digest::Digest;
use common::id::{ApplicationId, ChannelId};
use common::settings::Settings;

use crate::records::applications::{Application, Version};
use crate::records::definitions::{Definition, Variables};
use crate::records::notifications::Subscription;
use crate::records::procedures::{Return, Work};
use crate::records::repositories::Repository;
use crate::records::rules::ApplicationRules;
use crate::records::settings::{Value, setting_key};
use crate::records::users::Scope;
use crate::state::State;

/// The definition of an application with its current release.
pub fn definition_of(state: &State, application: &Application) -> Definition {
    #[rustfmt::skip]
    let Application {
        id, settings, overrides, attached, keep, domains, rules, added_crons, repository, previews, stopped,
        // The platform's own records, and the fields that belong to the data or to the name.
        workspace: _, name: _, last_version: _, versions: _, current: _, previous: _, exclusive_owner: _,
        handover: _, job: _, procedure: _, runs: _, switch: _, warm: _, changed: _, crons: _, crons_version: _,
        crons_changed: _, cron_key: _, gone: _, services: _, data_node: _, is_held: _, has_files: _, lost: _,
        last_builder: _, serves: _, upgrade: _, old_data: _, replication: _, file_standby: _, servers: _,
        backups: _, rotations: _, detached: _, borrowed: _, services_being_removed: _, exempt_services: _,
        origins: _, carry_over: _, read_only_passwords: _, account_owners: _,
        scalings: _, expires: _, is_resuming: _, needs_release: _, last_set: _, followed: _, page_check: _,
        baseline_starts: _, installer: _, earlier_assets: _,
        watch: _, trouble: _, update: _, update_sets: _, protection: _, server_major: _, fallback_until: _,
        scaled_quantities: _, restore_hold: _, has_older_queue: _, is_air_gapped: _, server_settings: _,
        copy_of: _, rehearsals: _, rehearsal_login: _, proof_schedule: _, once_plain_secrets: _, preview_records: _,
    } = application;
    let ApplicationRules {
        access,
        maintenance,
        error_pages,
        pages,
        redirects,
        primary_domains,
        trial: _,
        failed_trial: _,
    } = &**rules;

    let html = |digest: &Digest| pages.get(digest).cloned();
    let domains = domains.iter().map(|(name, instance_type)| {
        (
            name.clone(),
            DomainDocument {
                instance_type: instance_type.clone(),
                redirect_to: redirects.get(name).cloned(),
                primary: primary_domains.contains(name).then_some(true),
            },
        )
    });
    let definition = Definition {
        code: None,
        overrides: overrides.clone(),
        variables: variables_of(settings),
        quantities: BTreeMap::new(),
        services: attached.clone(),
        keep: keep.clone(),
        domains: domains.collect(),
        access: access.clone(),
        maintenance: maintenance.as_ref().map(|notice| (notice.clone(), notice.page.as_ref().and_then(html))),
        error_pages: error_pages.iter().filter_map(|(status, page)| Some((*status, html(page)?))).collect(),
        crons: added_crons.clone(),
        drains: state.log_drains(*id).iter().map(|drain| (drain.receiver.clone(), drain.url.clone())).collect(),
        channels: shared_channels(state, *id).map(|(_, channel)| channel).collect(),
        repository: repository.as_deref().map(Repository::settings),
        previews: previews.clone(),
        stopped: *stopped,
    };

    match application.current_version() {
        Some(version) => rolled_back(definition, version),
        None => definition,
    }
}

pub(crate) fn shared_channels(state: &State, id: ApplicationId) -> impl Iterator<Item = (ChannelId, Subscription)> {
    state
        .channels()
        .map(|(number, channel)| (number, &channel.subscription))
        .filter(move |(_, subscription)| subscription.scope == Scope::Application(id) && subscription.user.is_none())
        .map(|(number, subscription)| (number, Subscription { scope: Scope::Cluster, ..subscription.clone() }))
}

/// Converts settings to the variables of a definition.
pub fn variables_of(settings: &Settings<Value>) -> Variables {
    settings.iter().map(|setting| (setting_key(setting.instance_type, setting.name), setting.value.clone())).collect()
}

/// The definition with another of its releases, with the settings and quantities of that release.
#[must_use]
pub fn rolled_back(definition: Definition, release: &Version) -> Definition {
    Definition {
        code: Some(release.code()),
        overrides: release.overrides.clone(),
        variables: variables_of(&release.settings),
        quantities: release.quantities.clone(),
        services: definition.services,
        keep: definition.keep,
        domains: definition.domains,
        access: definition.access,
        maintenance: definition.maintenance,
        error_pages: definition.error_pages,
        crons: definition.crons,
        drains: definition.drains,
        channels: definition.channels,
        repository: definition.repository,
        previews: definition.previews,
        stopped: definition.stopped,
    }
}

/// The return that is in progress for an application.
pub fn return_of<'a>(state: &'a State, application: &Application) -> Option<&'a Return> {
    let Work::Return(work) = &state.procedures.get(&application.procedure?)?.work else {
        return None;
    };
    Some(work.as_ref())
}

/// The definition of an application, without the stop that a return ends by itself.
pub(crate) fn lasting_definition(state: &State, application: &Application) -> Definition {
    let mut definition = definition_of(state, application);
    if let Some(work) = return_of(state, application) {
        definition.stopped = work.wanted.stopped;
    }
    definition
}
