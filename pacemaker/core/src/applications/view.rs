//! Applications and jobs as the API shows them.

use common::api::applications::ServiceView;
use common::api::rules::Weight;
use common::api::{ApplicationView, InstanceTypeView, InstanceView, JobView, VersionView};
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::id::{ApplicationId, JobId};
use common::manifest::service::ATTACHED;
use common::public_url::RouterPorts;

use super::addresses::Addresses;
use crate::records::applications::{Application, Version};
use crate::records::backups::Backups;
use crate::records::backups::orders::BackupOrder;
use crate::records::instances::Instance;
use crate::state::State;

impl State {
    /// A job as the API shows it.
    pub fn job_view(&self, job: JobId, routers: RouterPorts) -> Option<JobView> {
        let record = self.jobs.get(&job)?;
        let urls: Vec<String> = self
            .applications
            .get(&record.job.application)
            .and_then(|application| {
                let version = application.versions.get(&record.job.version_number)?;
                Some(self.urls(application, version, &self.addresses(routers)))
            })
            .unwrap_or_default();

        Some(JobView {
            generation: record.generation,
            job: record.job.clone(),
            story: self.story_of(record, urls.first()),
            next_steps: self.next_steps(&record.job),
            urls,
        })
    }

    /// Applications as the API shows them.
    pub fn application_views(&self, routers: RouterPorts) -> Vec<ApplicationView> {
        let addresses = self.addresses(routers);
        self.applications.values().filter_map(|application| self.view(application, &addresses)).collect()
    }

    /// One application.
    pub fn application_view(&self, application: ApplicationId, routers: RouterPorts) -> Option<ApplicationView> {
        let application = self.applications.get(&application)?;
        self.view(application, &self.addresses(routers))
    }

    fn view(&self, application: &Application, addresses: &Addresses<'_>) -> Option<ApplicationView> {
        let current = application.current_version();
        Some(ApplicationView {
            id: application.id,
            name: application.name.to_string(),
            workspace: self.workspaces.get(&application.workspace)?.stub.clone(),
            current: application.current,
            previous: application.previous,
            weight: application.rules.trial.map(|trial| Weight { version: trial.version, percent: trial.percent }),
            routing: self.describe_routing(application),
            is_in_maintenance: application.rules.maintenance.is_some(),
            versions: application
                .versions
                .values()
                .rev()
                .map(|version| self.version_view(application, version))
                .collect(),
            job: application.busy_with(),
            urls: current.map(|version| self.urls(application, version, addresses)).unwrap_or_default(),
            failing_crons: self.failing_crons_of(application),
            // Failing backups depend on the time, so the caller adds them.
            failing_backups: Vec::new(),
            // The held commit depends on the role, so the caller adds it.
            held_commit: None,
            services: self.services_of(application),
            gone: application.gone.clone(),
            origins: application.origins.clone(),
            expires: application.expires,
            stopped: application.stopped,
            uses_installed_tools: self.uses_installed_tools(application),
            condition: Some(self.condition(application)),
            keep: current.map_or(&application.keep, |version| &version.spec.keep).clone(),
        })
    }

    fn version_view(&self, application: &Application, version: &Version) -> VersionView {
        VersionView {
            id: version.id,
            number: version.number,
            state: version.state,
            is_current: application.current == Some(version.number),
            created: version.created,
            by: version.deployed_by.clone(),
            repeats: version.repeats,
            change: version.change.clone(),
            changed_variables: version.changed_variables.clone(),
            revision: version.revision.clone(),
            auto_rollback_reason: self.describe_auto_rollback(application, version),
            recipe: version.spec.recipe.clone(),
            is_untried: version.is_untried,
            tools: self.tool_views(application, version),
            instance_types: version.types().map(|spec| self.type_view(version, spec)).collect(),
        }
    }

    fn type_view(&self, version: &Version, spec: &InstanceTypeSpec) -> InstanceTypeView {
        let image = spec.runtime.image();
        let volumes = image.into_iter().flat_map(|image| &image.volumes);

        InstanceTypeView {
            name: spec.name.clone(),
            volumes: volumes.map(|volume| volume.path.clone()).collect(),
            image: image.map(|image| image.source.to_string()),
            interpolates: image.is_some_and(|image| image.interpolates),
            has_environment: image.is_some_and(|image| image.container.environment.is_some()),
            is_public: Some(spec.is_public()),
            auto_update: image.is_some_and(|image| image.is_updated),
            port: spec.sandbox.port,
            quantity: version.quantity(&spec.name),
            hostnames: spec.hostnames.clone(),
            instances: self
                .instances_of(version)
                .filter(|instance| instance.instance_type == spec.name)
                .map(|instance| instance_view(self, instance))
                .collect(),
        }
    }

    fn urls(&self, application: &Application, version: &Version, addresses: &Addresses<'_>) -> Vec<String> {
        self.reachable_hostnames(application, version).into_iter().map(|name| addresses.url(&name)).collect()
    }
}

fn instance_view(state: &State, instance: &Instance) -> InstanceView {
    InstanceView {
        id: instance.id,
        node: instance.node,
        goal: instance.goal,
        state: instance.seen.state,
        port: instance.seen.port,
        pid: instance.seen.pid,
        restarts: instance.seen.restarts,
        failure: instance.seen.failure.clone(),
        since: instance.since,
        unreachable_from: instance.seen.unreachable.iter().flat_map(|unreachable| &unreachable.from).copied().collect(),
        unready: instance.seen.unready.clone(),
        is_overloaded: instance.is_overloaded(),
        is_moving: instance.is_moving,
        is_asleep: state.is_asleep(instance),
        is_completed: instance.seen.state == common::instance::InstanceState::Running
            && instance.seen.pid.is_none()
            && state.type_of(instance).is_some_and(|(_, spec)| spec.standalone),
        // Not part of the state: the leader adds it from reports.
        usage: None,
    }
}

impl State {
    /// The application's services, and whether the current version uses each of them.
    fn services_of(&self, application: &Application) -> Vec<ServiceView> {
        let used_services = application.current_version().map_or(&[][..], |version| &version.spec.services);
        let view = |service: &ServiceSpec| {
            let server = self.server_of(application.id, &service.name);
            let backups = application.backups.get(&service.name);
            let risk = self.risk_of(application, &service.name);

            // The application that uses a managed server shows what is missing, and the standby.
            let is_managed_server = application.serves.is_some();
            let missing = if is_managed_server { None } else { self.absence_of(application, &service.name) };
            let standby = match self.owner_of_files(application, &service.name) {
                Ok((owner, _)) if !is_managed_server => self.standby_view(owner),
                Ok(_) | Err(_) => None,
            };

            ServiceView {
                name: service.name.clone(),
                plugin: service.plugin.clone(),
                kind: self.kind_of(application.id, service),
                is_used: used_services.iter().any(|used| used.name == service.name && used.plugin == service.plugin),
                missing,
                server: server.map(|server| server.name.clone()),
                version: server.and_then(|server| Some(server.live_toolchain()?.version.clone())),
                upgraded: server.and_then(|server| Some(server.last_upgrade()?.1)),
                standby,
                belongs_to: application.borrowed.get(&service.name).and_then(|origin| {
                    let owner = self.applications.get(&origin.application)?;
                    (service.plugin.as_str() == ATTACHED).then(|| owner.name.clone())
                }),
                backups: self.backup_views(application, &service.name),
                earlier_files: server.map(|server| self.earlier_files(server)).unwrap_or_default(),
                plan: self.schedule_of(application, &service.name),
                tests: backups.map(Backups::test_views).unwrap_or_default(),
                under_way: backups.and_then(|backups| backups.wanted.as_ref().map(BackupOrder::task)),
                ended: backups.and_then(|backups| backups.ended.clone()),
                copies: self.copies_of(application, &service.name),
                risk_advice: risk.as_ref().and_then(|risk| risk.advice.clone()),
                risk: risk.map(|risk| risk.describe()),
                job: self.job_of_service(application.id, &service.name),
            }
        };

        application.services.iter().map(view).collect()
    }
}
