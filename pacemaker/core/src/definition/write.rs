//! Checks a definition, and stores the parts that belong to the application instead of a release.

use std::collections::BTreeMap;

use common::api::documents::DomainDocument;
use common::application::SLEEP_MIN;
use common::id::{HostPattern, InstanceTypeName};
use common::previews::{LIMIT_MAX, PreviewOptions};
use common::protocol::Feature;
use common::rules::Maintenance;
use common::settings::{SETTINGS_MAX, Settings, VALUE_MAX_BYTES, VariableName};

use crate::crons::{added, versions};
use crate::definition::{invalid, stopping, variable_name};
use crate::limits::{
    ADDED_CRONS_MAX, ADDED_SERVICES_MAX, APPLICATIONS_MAX, CHANNELS_MAX, CHANNELS_PER_AUTHOR_MAX,
    LOG_DRAINS_PER_APPLICATION_MAX,
};
use crate::log_drains::insert_log_drain;
use crate::lookups::services::check_offered_service;
use crate::lookups::{definitions, releases};
use crate::managed_servers;
use crate::notifications::channels::insert_channel;
use crate::records::applications::Application;
use crate::records::definitions::{Definition, Variables};
use crate::records::notifications::Subscription;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::settings::{Value, check_settings};
use crate::records::users::Scope;
use crate::replay::ReplayRule;
use crate::repositories::previews::set_repository;
use crate::repositories::watch::inherit_from;
use crate::routes::claims::release_claims;
use crate::routes::domains::{check_domain, check_primary, domains_max, make_primary};
use crate::routes::rules::{check_rules, store_rule};
use crate::services::attached::check_service_name;
use crate::state::State;
use crate::transition::Transition;

/// The settings with these variables.
pub fn settings_of(variables: &Variables) -> Result<Settings<Value>, Rejection> {
    let mut settings = Settings::default();
    for (key, value) in variables {
        let name: VariableName = variable_name(key).parse().map_err(invalid)?;
        if matches!(value, Value::Plain(text) if text.len() > VALUE_MAX_BYTES || text.contains('\0')) {
            return Err(invalid(format!("`{name}` has more than {VALUE_MAX_BYTES} bytes, or a null character")));
        }

        let target = match key.split_once('/') {
            Some((type_name, _)) => {
                settings.types.entry(InstanceTypeName::parse(type_name).map_err(invalid)?).or_default()
            }
            None => &mut settings.all,
        };
        target.insert(name, value.clone());
    }

    check_settings(&settings)?;
    Ok(settings)
}

/// A copy of an application with a new definition. Refuses whatever the commands for the single parts would refuse.
pub(crate) fn with_definition(
    state: &State,
    mut application: Application,
    wanted: &Definition,
    author: Option<&str>,
) -> Result<Application, Rejection> {
    let Definition {
        code: _,
        overrides,
        variables,
        quantities: _,
        services,
        keep,
        domains,
        access,
        maintenance,
        error_pages,
        crons,
        drains: _,
        channels: _,
        repository,
        previews,
        stopped,
    } = wanted.clone();
    check_sizes(state, &application, wanted, author)?;

    if application.current.is_none() {
        application.settings = settings_of(&variables)?;
        application.overrides = overrides;
    }
    for service in services.iter().filter(|service| !application.attached.contains(service)) {
        check_service_name(&service.name)?;
        check_offered_service(
            state,
            &managed_servers::stub_of(state, application.workspace)?,
            Some(&application),
            service,
        )?;
    }
    define_domains(state, &mut application, domains)?;

    let rules = &mut application.rules;
    rules.pages.clear();
    rules.access = access;
    rules.maintenance =
        maintenance.map(|(notice, html)| Maintenance { page: html.map(|html| store_rule(rules, html)), ..notice });
    rules.error_pages = error_pages.into_iter().map(|(status, html)| (status, store_rule(rules, html))).collect();
    check_rules(rules)?;

    settings_of(&previews.variables)?;
    check_preview_options(&previews.options)?;
    Ok(Application {
        attached: services,
        keep,
        added_crons: crons,
        repository: repository.map(Box::new),
        previews,
        stopped,
        ..application
    })
}

fn check_preview_options(options: &PreviewOptions) -> Result<(), Rejection> {
    if options.limit.is_some_and(|limit| !(1..=LIMIT_MAX).contains(&limit)) {
        return Err(invalid(format!("the limit of previews must be between 1 and {LIMIT_MAX}")));
    }
    if [options.sleep, options.expiry].into_iter().flatten().any(|time| time < SLEEP_MIN) {
        return Err(invalid(format!("previews cannot sleep or expire sooner than after {SLEEP_MIN}")));
    }
    Ok(())
}

/// Adds new domains one by one, so that no redirects form a circle.
fn define_domains(
    state: &State,
    application: &mut Application,
    domains: BTreeMap<HostPattern, DomainDocument>,
) -> Result<(), Rejection> {
    let redirects = &mut application.rules.redirects;
    application
        .domains
        .retain(|name, _| domains.get(name).is_some_and(|domain| domain.redirect_to.as_ref() == redirects.get(name)));
    redirects.retain(|name, _| application.domains.contains_key(name));

    application.rules.primary_domains.clear();
    for (name, domain) in domains {
        if !application.domains.contains_key(&name) {
            check_domain(state, application, &name, domain.redirect_to.as_ref())?;
        }
        application.rules.redirects.extend(domain.redirect_to.map(|target| (name.clone(), target)));
        application.domains.insert(name.clone(), domain.instance_type);
        if domain.primary == Some(true) {
            check_primary(&name, application.rules.redirects.get(&name))?;
            make_primary(application, &name);
        }
    }
    Ok(())
}

fn check_sizes(
    state: &State,
    application: &Application,
    wanted: &Definition,
    author: Option<&str>,
) -> Result<(), Rejection> {
    let is_new = !state.applications.contains_key(&application.id);
    let existing: Vec<_> = definitions::shared_channels(state, application.id).map(|(_, channel)| channel).collect();
    let added = wanted.channels.iter().filter(|channel| !existing.contains(channel)).count();
    let channels_of_author = state.channels().filter(|(_, channel)| channel.added_by.as_deref() == author).count();
    let override_sizes = wanted.overrides.values().flatten().map(|(key, value)| key.len().saturating_add(value.len()));
    let previews = &wanted.previews.options;

    let sizes = [
        ("applications", state.applications.len().saturating_add(usize::from(is_new)), APPLICATIONS_MAX),
        ("channels", state.channels().count().saturating_add(added), CHANNELS_MAX),
        ("channels from one user", channels_of_author.saturating_add(added), CHANNELS_PER_AUTHOR_MAX),
        ("log drains", wanted.drains.len(), LOG_DRAINS_PER_APPLICATION_MAX),
        ("added crons", wanted.crons.len(), ADDED_CRONS_MAX),
        ("domains", wanted.domains.len(), domains_max(state)),
        ("kept paths", wanted.keep.len(), common::application::keep::PATHS_MAX),
        ("added services", wanted.services.len(), ADDED_SERVICES_MAX),
        ("bytes of overrides", override_sizes.sum(), VALUE_MAX_BYTES),
        ("bytes of a command", wanted.previews.scrub.as_ref().map_or(0, String::len), VALUE_MAX_BYTES),
        ("bytes of a command", previews.seed.as_ref().map_or(0, String::len), VALUE_MAX_BYTES),
        ("bytes of paths for previews", previews.files.iter().map(String::len).sum(), VALUE_MAX_BYTES),
        ("shared variables", previews.shared.len(), SETTINGS_MAX),
    ];

    match sizes.into_iter().find(|(_, count, limit)| count > limit) {
        Some((what, count, limit)) => {
            Err(RejectionCode::LimitExceeded.with(format!("there would be {count} {what}, but the limit is {limit}")))
        }
        None => releases::check_crons(state, Some(application), wanted.crons.len()),
    }
}

/// Stores the result of `with_definition`. A release may have changed the other fields of the record since.
pub(super) fn write_definition(
    change: &mut Transition<'_>,
    mut defined: Application,
    before: &Definition,
    wanted: &Definition,
) {
    let id = defined.id;
    let index = change.index();
    let remembers_commits = change.state.follows(ReplayRule::HeldCommits);
    if let Some(application) = change.application(id) {
        application.settings = defined.settings;
        application.overrides = defined.overrides;
        application.attached = defined.attached;
        application.keep = defined.keep;
        application.domains = defined.domains;
        application.rules = defined.rules;
        application.added_crons = defined.added_crons;
        application.previews = defined.previews;
        if before.repository != wanted.repository {
            if remembers_commits && let Some(repository) = &mut defined.repository {
                inherit_from(repository, application);
                repository.watch.changed = index;
            }
            set_repository(application, defined.repository);
        }
    }

    release_claims(change, id);
    change.state.claims.extend(wanted.domains.keys().map(|name| (name.to_string(), id)));
    stopping::set_stopped(change, id, defined.stopped);

    for key in before.crons.keys().filter(|key| wanted.crons.get(key) != before.crons.get(key)) {
        versions::retire_cron(change, id, key, "the cron was changed");
        added::redefine_cron(change, id, key);
    }

    let remaining_drains: Vec<_> = change
        .state
        .log_drains(id)
        .iter()
        .filter(|drain| wanted.drains.iter().any(|(_, url)| *url == drain.url))
        .map(|drain| drain.id)
        .collect();
    change.remove_log_drains(id, |drain| !remaining_drains.contains(&drain));
    for (receiver, url) in wanted.drains.iter().filter(|drain| !before.drains.contains(drain)) {
        insert_log_drain(change, id, receiver, url);
    }

    let removed = definitions::shared_channels(change.state, id)
        .filter(|(_, subscription)| !wanted.channels.contains(subscription));
    for (channel, _) in removed.collect::<Vec<_>>() {
        change.state.notifications.channels.remove(&channel);
    }

    // These channels are copies. They must not be removed with the user who publishes or undeletes the application.
    let added_by = if change.state.supports(Feature::ChannelsLeaveWithUsers) { None } else { change.author.clone() };
    for channel in wanted.channels.iter().filter(|channel| !before.channels.contains(channel)) {
        insert_channel(change, Subscription { scope: Scope::Application(id), ..channel.clone() }, added_by.clone());
    }
}
