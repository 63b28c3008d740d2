//! The definition of an application: all that users have specified for it.
//!
//! ```text
//! records ─definition─► Definition ─an operation─► Definition ─compile─► Define ─► records, and perhaps a release
//!                            └──────────── compare ────────┘
//! ```
//!
//! Operations name every field, so a new field does not compile until each of them handles it. Commands that change a
//! single part, such as `Scale`, are compared in the same way: see [`Baseline`].

mod baseline;
mod compare;
mod compile;
pub(crate) mod define;
mod deleted;
mod document;
mod operations;
mod previews;
mod release_effects;
mod returning;
mod risks;
mod rollbacks;
pub(crate) mod stopping;
mod transfer;
mod update;
mod write;

use std::collections::BTreeMap;

use common::api::documents::DomainDocument;
use common::application::keep::KeptPath;
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::credentials::references::reveals_secret;
use common::digest::Digest;
use common::id::{ApplicationId, ApplicationName, ChannelId, InstanceTypeName, WorkspaceStub};
use common::manifest::overrides::Overrides;
use common::settings::Settings;

use crate::records::applications::{Application, Version};
use crate::records::definitions::{Code, Definition, Variables};
use crate::records::notifications::Subscription;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::repositories::Repository;
use crate::records::rules::ApplicationRules;
use crate::records::settings::{Value, setting_key};
use crate::records::users::Scope;
use crate::state::State;

pub use self::baseline::{Baseline, Rehearsal};
pub use self::compile::read_manifest;
pub use self::define::Operation;
pub use self::document::Unmentioned;
pub(crate) use self::write::settings_of;

impl State {
    /// The definition of an application; blank if it does not exist.
    pub fn definition(&self, workspace: &WorkspaceStub, name: &ApplicationName) -> Definition {
        self.deployed_to(workspace, name).map(|application| self.definition_of(application)).unwrap_or_default()
    }

    /// The definition of an application with its current release.
    pub fn definition_of(&self, application: &Application) -> Definition {
        #[rustfmt::skip]
        let Application {
            id, settings, overrides, attached, keep, domains, rules, added_crons, repository, previews, stopped,
            // The platform's own records, and the fields that belong to the data or to the name.
            workspace: _, name: _, last_version: _, versions: _, current: _, previous: _, exclusive_owner: _,
            handover: _, job: _, procedure: _, runs: _, switch: _, warm: _, changed: _, crons: _, crons_version: _,
            crons_changed: _, cron_key: _, gone: _, services: _, data_node: _, is_held: _, has_files: _, lost: _,
            last_builder: _, serves: _, upgrade: _, old_data: _, replication: _, file_standby: _, servers: _,
            backups: _, rotations: _, detached: _, borrowed: _, services_being_removed: _, exempt_services: _, origins: _, carry_over: _,
            scalings: _, expires: _, is_resuming: _, needs_release: _, last_set: _, followed: _, page_check: _,
            watch: _, trouble: _, update: _, update_sets: _, protection: _, server_major: _,
        } = application;
        let ApplicationRules { access, maintenance, error_pages, pages, redirects, trial: _, failed_trial: _ } =
            &**rules;

        let html = |digest: &Digest| pages.get(digest).cloned();
        let domains = domains.iter().map(|(name, instance_type)| {
            (
                name.clone(),
                DomainDocument { instance_type: instance_type.clone(), redirect_to: redirects.get(name).cloned() },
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
            drains: self.log_drains(*id).iter().map(|drain| (drain.receiver.clone(), drain.url.clone())).collect(),
            channels: self.shared_channels(*id).map(|(_, channel)| channel).collect(),
            repository: repository.as_deref().map(Repository::settings),
            previews: previews.clone(),
            stopped: *stopped,
        };

        match application.current_version() {
            Some(version) => definition.rolled_back(version),
            None => definition,
        }
    }

    fn shared_channels(&self, id: ApplicationId) -> impl Iterator<Item = (ChannelId, Subscription)> {
        self.channels()
            .map(|(number, channel)| (number, &channel.subscription))
            .filter(move |(_, subscription)| {
                subscription.scope == Scope::Application(id) && subscription.user.is_none()
            })
            .map(|(number, subscription)| (number, Subscription { scope: Scope::Cluster, ..subscription.clone() }))
    }
}

impl Definition {
    /// The instance types of its code.
    pub fn types(&self) -> impl Iterator<Item = &InstanceTypeSpec> {
        self.code.iter().flat_map(|code| &code.spec.instance_types)
    }

    fn instance_type(&self, name: &InstanceTypeName) -> Option<&InstanceTypeSpec> {
        self.types().find(|spec| spec.name == *name)
    }

    fn used_services(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.code.iter().flat_map(|code| &code.spec.services)
    }

    /// The paths that its release keeps.
    pub fn kept_paths(&self) -> &[KeptPath] {
        self.code.as_ref().map_or(&[], |code| &code.spec.keep)
    }
}

impl Version {
    /// The version's code.
    pub fn code(&self) -> Code {
        Code {
            manifest: self.manifest.clone(),
            source: self.source.clone(),
            package: self.package.clone(),
            revision: self.revision.clone(),
            has_sandbox: self.has_sandbox,
            spec: self.spec.clone(),
            workspace_secrets: self.workspace_secrets.clone(),
        }
    }
}

impl Code {
    /// A short name for the source and the manifest.
    pub fn id(&self) -> String {
        // A document lists the images separately, so applying a new image must not change the ID of the code.
        let images = self.spec.instance_types.iter().filter_map(InstanceTypeSpec::image_reference);
        let manifest = images.fold(self.manifest.clone(), |text, image| text.replace(image, ""));
        let digest = Digest::of(format!("{} {manifest}", self.source.digest).as_bytes());
        format!("{:.16}", digest.as_str())
    }
}

impl Application {
    /// The values of `pm set` for the current version, or for the first version if none is current.
    pub fn overrides(&self) -> &Overrides {
        self.current_version().map_or(&self.overrides, |version| &version.overrides)
    }

    /// True if commands have changed its settings since a release was created.
    pub fn has_changed_since(&self, release: &Version) -> bool {
        if self.current.is_some_and(|current| release.number >= current) {
            return false;
        }

        let lacks = |service: &ServiceSpec| release.spec.services.iter().all(|spec| spec.name != service.name);
        *self.settings() != release.settings
            || *self.overrides() != release.overrides
            || self.current_version().is_some_and(|current| current.workspace_secrets != release.workspace_secrets)
            || self.attached.iter().any(lacks)
            || self.keep.iter().any(|path| !path.is_in(&release.spec.keep))
    }

    /// The last release that ran other code than the current release, and did not keep crashing.
    pub fn previous_code(&self) -> Option<&Version> {
        let current = self.current_version()?;
        let previous = self.previous.and_then(|number| self.versions.get(&number));
        previous.into_iter().chain(self.versions.values().rev()).find(|version| {
            !version.is_untried
                && version.auto_rollback_reason.is_none()
                && (&version.package, &version.manifest) != (&current.package, &current.manifest)
        })
    }
}

pub(crate) fn variables_of(settings: &Settings<Value>) -> Variables {
    settings.iter().map(|setting| (setting_key(setting.instance_type, setting.name), setting.value.clone())).collect()
}

/// The name in `NAME` or `TYPE/NAME`.
fn variable_name(key: &str) -> &str {
    key.split_once('/').map_or(key, |(_, name)| name)
}

/// True for a secret, and for a plain value that looks like one.
fn is_secret(key: &str, value: &Value) -> bool {
    match value {
        Value::Plain(text) => reveals_secret(variable_name(key), text),
        Value::Secret(_) => true,
    }
}

pub(crate) fn invalid(reason: impl std::fmt::Display) -> Rejection {
    RejectionCode::Invalid.with(reason.to_string())
}
