//! Questions that an application or a version can answer from its own record.

use std::collections::{BTreeMap, BTreeSet};

use common::api::VersionState;
use common::api::definitions::Stopped;
use common::api::protection::ReturnPoint;
use common::application::image::Readiness;
use common::application::keep::KeptPath;
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::id::{InstanceTypeName, ServiceName, VersionNumber};
use common::manifest::overrides::Overrides;
use common::manifest::service::ATTACHED;
use common::settings::Settings;
use common::time::Span;

use crate::records::applications::{Application, HoldStage, RestoreHold, Version};
use crate::records::backups::orders::{BackupOrder, ExchangeStage, OrderKind, OrderStage};
use crate::records::definitions::{Code, Definition, DefinitionUndo};
use crate::records::health::{InstallerCheck, PageCheck};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::replication::Replication;
use crate::records::rules::Canary;
use crate::records::settings::Value;
use crate::records::updates::UpdateStage;

const DAY: Span = Span::seconds(24 * 3_600);

/// True for a worker that the release does not need in order to start. It could do what no backup undoes.
pub(crate) fn is_background(version: &Version, spec: &InstanceTypeSpec) -> bool {
    spec.standalone
        && spec.runtime.image().is_none_or(|image| image.container.ready == Readiness::Started)
        && !version.types().any(|other| other.sandbox.after.contains(&spec.name))
}

/// Overrides the variables of a manifest with the settings. Secrets stay sealed, and their names are returned.
pub fn apply_settings(
    environment: &mut BTreeMap<String, String>,
    settings: &Settings<Value>,
    instance_type: Option<&InstanceTypeName>,
) -> BTreeSet<String> {
    let type_settings = instance_type.and_then(|name| settings.types.get(name));
    let mut secrets = BTreeSet::new();

    for (name, value) in settings.all.iter().chain(type_settings.into_iter().flatten()) {
        let name = name.to_string();
        match value {
            Value::Plain(_) => secrets.remove(&name),
            Value::Secret(_) => secrets.insert(name.clone()),
        };
        environment.insert(name, value.text().to_owned());
    }

    secrets
}

impl Application {
    /// True while a version has instances that were started before it kept a path.
    pub(crate) fn must_stop(&self, version: &Version) -> bool {
        !self.carry_over.stopping.is_disjoint(&version.instances)
    }

    /// Refuses a new version whose paths the current version could not keep too.
    pub(crate) fn check_keep(&self, version: &Version) -> Result<(), Rejection> {
        let Some(current) = self.current_version() else { return Ok(()) };
        if current.keeps_all(&version.spec.keep) {
            return Ok(());
        }

        current.spec.clone().add_kept_paths(&version.spec.keep).map_err(|error| {
            let reason = format!("could not carry over the files of the current release: {error}");
            RejectionCode::Invalid.with(reason)
        })
    }

    /// True if a version must not run because one of its directories is lost. Managed servers run anyway, so that a
    /// backup can be restored.
    pub(crate) fn is_missing_data(&self, version: &Version) -> bool {
        self.serves.is_none() && version.directories().any(|directory| self.lost.contains_key(&directory.name))
    }

    /// True if one of the application's processes may have written to its directories.
    pub(crate) fn may_have_written(&self) -> bool {
        self.has_files || self.versions.values().any(|version| !version.instances.is_empty())
    }

    /// The names of the application's directories.
    pub fn directory_names(&self) -> impl Iterator<Item = &ServiceName> {
        self.services.iter().filter(|service| service.is_directory()).map(|service| &service.name)
    }

    /// The release with a weight, once it is ready for visitors.
    pub fn running_canary(&self) -> Option<(Canary, &Version)> {
        let canary = self.rules.trial?;
        let version = self.versions.get(&canary.version)?;
        let is_migrated = version.spec.release.is_none() || version.is_released;
        (version.state == VersionState::Running && is_migrated).then_some((canary, version))
    }

    /// False if the same action is already running for the service. Refuses the order if another action is running.
    pub(crate) fn is_new_order(&self, service: &ServiceName, order: &BackupOrder) -> Result<bool, Rejection> {
        let Some(running) = self.backups.get(service).and_then(|backups| backups.wanted.as_ref()) else {
            return Ok(true);
        };

        // `server_order` is the progress of a restore and not part of the request, so the comparison ignores it.
        let mut running_kind = running.kind.clone();
        if let OrderKind::Restore { server_order, .. } = &mut running_kind {
            *server_order = None;
        }
        if running_kind == order.kind && running.set == order.set {
            return Ok(false);
        }

        let action = running.describe();
        let reason = format!(
            "`{service}` is busy: {action}. Try again when it has finished, or abort its job, which `pm job list` shows"
        );
        Err(RejectionCode::Busy.with(reason))
    }

    /// True while a restore or a move needs the application stopped.
    pub(crate) fn has_holding_order(&self) -> bool {
        self.orders().any(|order| order.stage == Some(OrderStage::Holding))
    }

    /// The stage of the exchange of files on the server of a service, if one is in progress.
    pub fn exchange_stage(&self, service: &ServiceName) -> Option<ExchangeStage> {
        self.backups.get(service)?.wanted.as_ref()?.exchange
    }

    /// True while requests wait, because a database of the application is getting other files.
    pub(crate) fn awaits_exchange(&self) -> bool {
        self.orders().any(|order| order.exchange == Some(ExchangeStage::Holding))
    }

    /// The standby of this managed server, if one is wanted.
    pub fn wanted_standby(&self) -> Option<&Replication> {
        self.replication.as_deref().filter(|record| record.is_wanted)
    }

    /// True during all steps of a minor update with a standby.
    pub fn is_rolling(&self) -> bool {
        self.upgrade.as_ref().is_some_and(|upgrade| upgrade.is_rolling)
    }

    /// The values of `pm set` for the current version, or for the first version if none is current.
    pub fn overrides(&self) -> &Overrides {
        self.current_version().map_or(&self.overrides, |version| &version.overrides)
    }

    /// True if the instances of a type do not run, because the application is stopped.
    pub fn has_stopped(&self, spec: &InstanceTypeSpec) -> bool {
        // An older queue must not stop the types that the application needs in order to serve.
        if self.has_older_queue {
            return self.current_version().is_some_and(|version| is_background(version, spec));
        }
        self.stopped.is_some_and(|stopped| stopped != Stopped::Background || spec.standalone)
    }

    /// The hold of a restore, while it keeps the instances from running.
    pub fn blocking_hold(&self) -> Option<&RestoreHold> {
        self.restore_hold.as_deref().filter(|hold| hold.stage != HoldStage::Starting)
    }

    /// Refuses changes to a preview whose data is still the original's.
    pub(crate) fn check_scrubbed(&self) -> Result<(), Rejection> {
        if self.stopped == Some(Stopped::Unscrubbed) {
            return Err(RejectionCode::VersionState.with("the data of this preview has not been scrubbed"));
        }
        Ok(())
    }

    /// True while an update keeps its current release from running, and routers hold its requests.
    pub fn is_updating(&self) -> bool {
        self.update.is_some_and(|update| update.stage > UpdateStage::Waiting)
    }

    /// True if the current release has workers or crons.
    pub fn has_background_work(&self) -> bool {
        let has_workers = self.current_version().is_some_and(|version| {
            version.types().any(|spec| is_background(version, spec) && version.quantity(&spec.name) > 0)
        });
        has_workers || self.crons.values().any(|cron| cron.policy.is_some())
    }

    /// True while no cron fires.
    pub fn has_paused_crons(&self) -> bool {
        self.stopped.is_some() || self.update.is_some_and(|update| update.stage > UpdateStage::Preparing)
    }

    /// True for a private server that the release commands of an update may need now.
    pub(crate) fn serves_migration(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        let update = self.update.filter(|update| update.stage == UpdateStage::Migrating);
        let next = update.and_then(|update| self.versions.get(&update.version));
        next.is_some_and(|next| next.spec.release.is_some()) && self.is_private_server(version, spec)
    }

    /// True for a private image of the current release that others connect to, such as a database.
    pub(crate) fn is_private_server(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        self.current == Some(version.number)
            && spec.runtime.image().is_some()
            && !spec.is_public()
            && !is_background(version, spec)
    }

    /// True if the instances of a type must not run now, because of an update.
    pub(crate) fn waits_for_update(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        match self.update {
            Some(update) if update.version == version.number => {
                update.stage != UpdateStage::Starting || is_background(version, spec)
            }
            Some(_) | None => self.is_updating() && !self.serves_migration(version, spec),
        }
    }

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

    /// True while the exclusive types of a new release have not shown that their pages work.
    pub(crate) fn awaits_pages(&self) -> bool {
        matches!(self.page_check, Some(PageCheck::AfterHandover(_))) && self.exclusive_owner != self.current
    }

    /// True while the first release waits for the leader to look for an installer.
    pub fn awaits_installer_check(&self) -> bool {
        self.switch.is_some() && self.installer == Some(InstallerCheck::Pending)
    }

    /// True while the application needs the login because its first page leads to an installer.
    pub fn has_installer(&self) -> bool {
        self.installer == Some(InstallerCheck::Found)
    }

    /// True for the release of a day's first point, if that point has no definition of its own.
    pub(crate) fn is_kept_for_point(&self, release: VersionNumber) -> bool {
        let day = |point: &ReturnPoint| point.at.0.checked_div(DAY.0);
        self.protection
            .iter()
            .flat_map(|protection| protection.points.chunk_by(|earlier, later| day(earlier) == day(later)))
            .filter_map(<[ReturnPoint]>::first)
            .any(|first| first.release == Some(release) && !first.has_definition)
    }

    /// Removes a service from the points whose backup or archive is being deleted. A later service with its name has
    /// another archive, and uses the same numbers for other backups.
    pub(crate) fn remove_from_points(&mut self, service: &ServiceName, is_deleted: impl Fn(Option<u64>) -> bool) {
        for point in self.protection.iter_mut().flat_map(|protection| &mut protection.points) {
            if point.services.get(service).copied().is_some_and(&is_deleted) {
                point.services.remove(service);
                point.deleted.insert(service.clone());
            }
        }
    }

    /// The current version, or the newest one if none is current.
    pub fn current_or_newest(&self) -> Option<&Version> {
        let newest = self.versions.values().next_back();
        self.current_version().or(newest)
    }

    /// True for a type of the current version whose instances the next version is about to take over.
    pub(crate) fn passes_on(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        let next = self.exclusive_owner.and_then(|number| self.versions.get(&number));
        self.current == Some(version.number) && next.is_some_and(|next| next.untouched.contains(&spec.name))
    }

    /// True if the application has no version, and no service for its first version.
    pub(crate) fn is_blank(&self) -> bool {
        self.versions.is_empty() && self.attached.is_empty() && self.overrides.is_empty() && self.domains.is_empty()
    }

    /// Refuses a service whose name still has the data of another service.
    pub(crate) fn check_names(&self, services: &[ServiceSpec]) -> Result<(), Rejection> {
        for service in services {
            let name = &service.name;
            let plugin = &service.plugin;
            if self.services_being_removed.iter().any(|removed| removed.name == *name) {
                let reason = format!("`{name}` is still being deleted: try again in a moment");
                return Err(RejectionCode::Busy.with(reason));
            }

            let has_other_data = |old: &&ServiceSpec| old.name == *name && old.plugin != *plugin && old.has_data();
            if let Some(old) = self.services.iter().find(has_other_data) {
                let reason = format!(
                    "`{name}` was a `{}`, whose data is kept: choose another name, or delete that first \
                     (`pm service delete {} {name}`)",
                    old.plugin, self.name
                );
                return Err(RejectionCode::Invalid.with(reason));
            }
        }
        Ok(())
    }

    /// True while processes may use another application's service under this name.
    pub(crate) fn uses(&self, name: &ServiceName) -> bool {
        let warm = self.warm.map(|warm| warm.version);
        let incoming = self.switch.map(|switch| switch.to);

        [self.current, warm, incoming]
            .into_iter()
            .flatten()
            .filter_map(|number| self.versions.get(&number))
            .flat_map(|version| &version.spec.services)
            .any(|service| service.name == *name && service.plugin.as_str() == ATTACHED)
    }

    /// True for another application's database, of which this application has only the read-only account.
    pub fn borrows_read_only(&self, service: &ServiceSpec) -> bool {
        service.plugin.as_str() == ATTACHED
            && self.borrowed.get(&service.name).is_some_and(|borrowed| borrowed.is_read_only)
    }

    /// Refuses to change a managed server separately from its service.
    pub(crate) fn check_not_managed(&self) -> Result<(), Rejection> {
        let Some(serves) = &self.serves else {
            return Ok(());
        };
        Err(RejectionCode::Invalid.with(format!(
            "`{}` is the managed server of the service `{}`, and can only change together with it: \
             `pm service list` shows its application",
            self.name, serves.service
        )))
    }
}

impl Version {
    /// The persistent directories that its instances write to.
    pub fn directories(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.spec.services.iter().filter(|service| service.is_directory())
    }

    /// Restricts instances to the node with this key if the version has directories. Without a key, they may run
    /// anywhere.
    pub fn pin_to_data_node(&mut self, node: Option<&str>) {
        if self.directories().next().is_none() {
            return;
        }
        for spec in &mut self.spec.instance_types {
            spec.placement.node = node.map(str::to_owned);
        }
    }

    pub(crate) fn keeps_all(&self, paths: &[KeptPath]) -> bool {
        paths.iter().all(|path| path.is_in(&self.spec.keep))
    }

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

    /// The application's variables that a type depends on; none if it gets all.
    pub fn used_names(&self, spec: &InstanceTypeSpec) -> Option<BTreeSet<String>> {
        let image = spec.runtime.image().filter(|image| image.container.is_isolated())?;
        let type_settings = self.settings.types.get(&spec.name).into_iter().flatten();

        let mut names = image.referenced_names(&spec.env);
        names.extend(type_settings.map(|(name, _)| name.to_string()));
        Some(names)
    }

    /// True if both have the same services and files. Credentials count as equal until they are known.
    pub(crate) fn has_surroundings_of(&self, other: &Self) -> bool {
        let spec = &self.spec;
        let other_spec = &other.spec;
        let has_same_services = spec.services.len() == other_spec.services.len()
            && spec.services.iter().all(|service| other_spec.services.contains(service));

        has_same_services
            && (&spec.home, &spec.keep, spec.logs) == (&other_spec.home, &other_spec.keep, other_spec.logs)
            && (self.has_sandbox, &self.former_hostname) == (other.has_sandbox, &other.former_hostname)
            && self.primary_domains == other.primary_domains
            && (self.credentials.is_none() || self.credentials == other.credentials)
    }

    /// True if a type's processes have the same code, definition and variables in both versions.
    pub(crate) fn runs_like(&self, other: &Self, spec: &InstanceTypeSpec) -> bool {
        let process = |version: &Self, spec: &InstanceTypeSpec| {
            let mut env = spec.env.clone();
            let settings_type = spec.static_files.as_ref().map_or(&spec.name, |files| &files.owner_type);
            apply_settings(&mut env, &version.settings, Some(settings_type));
            if let Some(used) = version.used_names(spec) {
                env.retain(|name, _| used.contains(name));
            }
            InstanceTypeSpec { quantity: 0, scale: None, env, ..spec.clone() }
        };

        // The digest of an image says what runs, whatever else its package contains.
        let has_same_image = spec
            .runtime
            .image()
            .is_some_and(|image| !image.source.is_built() && (image.files.is_empty() || self.source == other.source));

        (has_same_image || self.package == other.package)
            && self.workspace_secrets == other.workspace_secrets
            && other.instance_type(&spec.name).is_some_and(|before| process(other, before) == process(self, spec))
    }
}
