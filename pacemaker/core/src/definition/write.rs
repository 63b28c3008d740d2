//! Checks a definition, and stores the parts that belong to the application instead of a release.

use std::collections::BTreeMap;

use common::api::documents::DomainDocument;
use common::id::{HostPattern, InstanceTypeName};
use common::protocol::Feature;
use common::rules::Maintenance;
use common::settings::{Settings, VALUE_MAX_BYTES, VariableName};

use super::{invalid, variable_name};
use crate::applications::domains::check_domain;
use crate::limits::{
    ADDED_CRONS_MAX, ADDED_SERVICES_MAX, APPLICATIONS_MAX, CHANNELS_MAX, CHANNELS_PER_AUTHOR_MAX,
    HOSTNAMES_PER_VERSION_MAX, LOG_DRAINS_PER_APPLICATION_MAX,
};
use crate::records::applications::Application;
use crate::records::definitions::{Definition, DefinitionUndo, Variables};
use crate::records::notifications::Subscription;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::settings::{Value, check_settings};
use crate::records::users::Scope;
use crate::state::State;
use crate::transition::Transition;

/// The settings with these variables.
pub(crate) fn settings_of(variables: &Variables) -> Result<Settings<Value>, Rejection> {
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

impl State {
    /// A copy of an application with a new definition. Refuses whatever the commands for the single parts would refuse.
    pub(crate) fn with_definition(
        &self,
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
        self.check_sizes(&application, wanted, author)?;

        if application.current.is_none() {
            application.settings = settings_of(&variables)?;
            application.overrides = overrides;
        }
        for service in services.iter().filter(|service| !application.attached.contains(service)) {
            crate::services::attached::check_service_name(&service.name)?;
            self.check_service(&self.stub_of(application.workspace)?, Some(&application), service)?;
        }
        self.define_domains(&mut application, domains)?;

        let rules = &mut application.rules;
        rules.pages.clear();
        rules.access = access;
        rules.maintenance =
            maintenance.map(|(notice, html)| Maintenance { page: html.map(|html| rules.store(html)), ..notice });
        rules.error_pages = error_pages.into_iter().map(|(status, html)| (status, rules.store(html))).collect();
        rules.check()?;

        settings_of(&previews.variables)?;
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

    /// Adds new domains one by one, so that no redirects form a circle.
    fn define_domains(
        &self,
        application: &mut Application,
        domains: BTreeMap<HostPattern, DomainDocument>,
    ) -> Result<(), Rejection> {
        let redirects = &mut application.rules.redirects;
        application.domains.retain(|name, _| {
            domains.get(name).is_some_and(|domain| domain.redirect_to.as_ref() == redirects.get(name))
        });
        redirects.retain(|name, _| application.domains.contains_key(name));

        for (name, domain) in domains {
            if !application.domains.contains_key(&name) {
                check_domain(self, application, &name, domain.redirect_to.as_ref())?;
            }
            application.rules.redirects.extend(domain.redirect_to.map(|target| (name.clone(), target)));
            application.domains.insert(name, domain.instance_type);
        }
        Ok(())
    }

    fn check_sizes(
        &self,
        application: &Application,
        wanted: &Definition,
        author: Option<&str>,
    ) -> Result<(), Rejection> {
        let is_new = !self.applications.contains_key(&application.id);
        let existing: Vec<_> = self.shared_channels(application.id).map(|(_, channel)| channel).collect();
        let added = wanted.channels.iter().filter(|channel| !existing.contains(channel)).count();
        let channels_of_author = self.channels().filter(|(_, channel)| channel.added_by.as_deref() == author).count();
        let override_sizes =
            wanted.overrides.values().flatten().map(|(key, value)| key.len().saturating_add(value.len()));

        let sizes = [
            ("applications", self.applications.len().saturating_add(usize::from(is_new)), APPLICATIONS_MAX),
            ("channels", self.channels().count().saturating_add(added), CHANNELS_MAX),
            ("channels from one user", channels_of_author.saturating_add(added), CHANNELS_PER_AUTHOR_MAX),
            ("log drains", wanted.drains.len(), LOG_DRAINS_PER_APPLICATION_MAX),
            ("added crons", wanted.crons.len(), ADDED_CRONS_MAX),
            ("domains", wanted.domains.len(), HOSTNAMES_PER_VERSION_MAX),
            ("kept paths", wanted.keep.len(), common::application::keep::PATHS_MAX),
            ("added services", wanted.services.len(), ADDED_SERVICES_MAX),
            ("bytes of overrides", override_sizes.sum(), VALUE_MAX_BYTES),
            ("bytes of a command", wanted.previews.scrub.as_ref().map_or(0, String::len), VALUE_MAX_BYTES),
        ];

        match sizes.into_iter().find(|(_, count, limit)| count > limit) {
            Some((what, count, limit)) => {
                Err(RejectionCode::LimitExceeded
                    .with(format!("there would be {count} {what}, but the limit is {limit}")))
            }
            None => self.check_crons(Some(application), wanted.crons.len()),
        }
    }
}

impl Transition<'_> {
    /// Stores the result of [`State::with_definition`]. A release may have changed the other fields of the record since.
    pub(super) fn write_definition(&mut self, mut defined: Application, before: &Definition, wanted: &Definition) {
        let id = defined.id;
        let index = self.index();
        let remembers_commits = self.state.supports(Feature::HeldCommits);
        if let Some(application) = self.application(id) {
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
                    repository.inherit_from(application);
                    repository.watch.changed = index;
                }
                application.repository = defined.repository;
            }
        }

        self.release_claims(id);
        self.state.claims.extend(wanted.domains.keys().map(|name| (name.to_string(), id)));
        self.set_stopped(id, defined.stopped);

        for key in before.crons.keys().filter(|key| wanted.crons.get(key) != before.crons.get(key)) {
            self.retire_cron(id, key, "the cron was changed");
            self.redefine_cron(id, key);
        }

        let remaining_drains: Vec<_> = self
            .state
            .log_drains(id)
            .iter()
            .filter(|drain| wanted.drains.iter().any(|(_, url)| *url == drain.url))
            .map(|drain| drain.id)
            .collect();
        self.remove_log_drains(id, |drain| !remaining_drains.contains(&drain));
        for (receiver, url) in wanted.drains.iter().filter(|drain| !before.drains.contains(drain)) {
            self.insert_log_drain(id, receiver, url);
        }

        let removed =
            self.state.shared_channels(id).filter(|(_, subscription)| !wanted.channels.contains(subscription));
        for (channel, _) in removed.collect::<Vec<_>>() {
            self.state.notifications.channels.remove(&channel);
        }
        for channel in wanted.channels.iter().filter(|channel| !before.channels.contains(channel)) {
            self.insert_channel(Subscription { scope: Scope::Application(id), ..channel.clone() });
        }
    }
}

impl Application {
    pub(crate) fn undo_definition(&mut self, DefinitionUndo { services, keep, followed }: DefinitionUndo) {
        // A path whose files were carried over is kept by all releases.
        let release_paths = self.current_version().map(|version| version.spec.keep.clone()).unwrap_or_default();
        self.keep.retain(|path| keep.contains(path) || path.is_in(&release_paths));
        self.attached = services;

        if let Some(new) = &mut self.followed {
            **new = Definition {
                access: new.access.clone(),
                error_pages: new.error_pages.clone(),
                ..*followed.unwrap_or_default()
            };
        }
    }
}
