//! Applications and jobs as the API shows them.

use common::api::applications::ServiceView;
use common::api::rules::Weight;
use common::api::{ApplicationView, InstanceTypeView, InstanceView, JobView, VersionView};
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::id::{ApplicationId, JobId};
use common::manifest::service::ATTACHED;
use common::public_url::RouterPorts;
use pacemaker_core::State;
use pacemaker_core::data::backups::{nightly, replaced};
use pacemaker_core::data::upgrades::old_data;
use pacemaker_core::instances::leases;
use pacemaker_core::lookups::copies::copies_of;
use pacemaker_core::lookups::jobs::job_of_service;
use pacemaker_core::lookups::{data_owners, previews, service_kinds};
use pacemaker_core::records::applications::{Application, Version, VersionGoal};
use pacemaker_core::records::backups::orders::BackupOrder;
use pacemaker_core::records::instances::Instance;
use pacemaker_core::toolchains::servers;

use crate::applications::{background, commands};
use crate::crons::views::{failing_crons_of, recent_commands};
use crate::data::backups::test_restores;
use crate::data::copies;
use crate::data::restores::{dropped, migration_time};
use crate::data::risks::risk_of;
use crate::data::standbys::postgres::explain::standby_view;
use crate::definition::rollbacks::explain_auto_rollback;
use crate::health::condition;
use crate::jobs::story::{self, story_of};
use crate::managed_servers::settings;
use crate::routes::addresses::{self, Addresses};
use crate::routes::https::redirects_with_any_certificate;
use crate::routes::rules;
use crate::routes::table::{self, reachable_hostnames};
use crate::toolchains;
use crate::toolchains::view::tool_views;

/// A job as the API shows it.
pub fn job_view(state: &State, job: JobId, routers: RouterPorts) -> Option<JobView> {
    let record = state.job_records().get(&job)?;
    let urls: Vec<String> = state
        .applications()
        .get(&record.job.application)
        .and_then(|application| {
            let version = application.versions.get(&record.job.version_number)?;
            Some(urls(state, application, version, &addresses::addresses(state, routers)))
        })
        .unwrap_or_default();

    Some(JobView {
        generation: record.generation,
        job: record.job.clone(),
        story: story_of(state, record, urls.first()),
        next_steps: story::next_steps(state, &record.job),
        urls,
    })
}

/// The chosen applications as the API shows them.
pub fn application_views(
    state: &State,
    routers: RouterPorts,
    is_chosen: impl Fn(&Application) -> bool,
) -> Vec<ApplicationView> {
    let addresses = addresses::addresses(state, routers);
    let chosen = state.applications().values().filter(|application| is_chosen(application));
    chosen.filter_map(|application| view(state, application, &addresses)).collect()
}

/// One application.
pub fn application_view(state: &State, application: ApplicationId, routers: RouterPorts) -> Option<ApplicationView> {
    let application = state.applications().get(&application)?;
    view(state, application, &addresses::addresses(state, routers))
}

fn view(state: &State, application: &Application, addresses: &Addresses<'_>) -> Option<ApplicationView> {
    let current = application.current_version();
    Some(ApplicationView {
        id: application.id,
        name: application.name.to_string(),
        workspace: state.workspace_records().get(&application.workspace)?.stub.clone(),
        current: application.current,
        previous: application.previous,
        weight: application.rules.trial.map(|trial| Weight { version: trial.version, percent: trial.percent }),
        routing: rules::describe_routing(state, application),
        is_in_maintenance: application.rules.maintenance.is_some(),
        versions: application
            .versions
            .values()
            .rev()
            .map(|version| version_view(state, application, version, addresses))
            .collect(),
        job: application.busy_with(),
        urls: current.map(|version| urls(state, application, version, addresses)).unwrap_or_default(),
        failing_crons: failing_crons_of(state, application),
        // Failing backups depend on the time, so the caller adds them.
        failing_backups: Vec::new(),
        // The held commit depends on the role, so the caller adds it.
        held_commit: None,
        services: services_of(state, application),
        gone: application.gone.clone(),
        origins: application.origins.clone(),
        expires: application.expires,
        stopped: application.stopped,
        is_held_for_restore: application.restore_hold.is_some(),
        has_older_queue: application.has_older_queue,
        uses_installed_tools: toolchains::view::uses_installed_tools(state, application),
        is_server: application.serves.is_some(),
        is_disposable: previews::is_disposable(state, application),
        condition: Some(condition::condition(state, application)),
        keep: current.map_or(&application.keep, |version| &version.spec.keep).clone(),
        warm: background::warm_release(state, application),
        commands: commands::running_in(state, application),
        cron_commands: recent_commands(state, application),
        // These depend on the time and on the reports of nodes, so the caller adds them.
        finishing: Vec::new(),
        killed: Vec::new(),
        set_aside: Vec::new(),
        is_routing_pending: false,
    })
}

fn version_view(state: &State, application: &Application, version: &Version, addresses: &Addresses<'_>) -> VersionView {
    let is_running = version.goal == VersionGoal::Running;
    VersionView {
        id: version.id,
        number: version.number,
        state: version.state,
        is_current: application.current == Some(version.number),
        urls: if is_running { urls(state, application, version, addresses) } else { Vec::new() },
        created: version.created,
        by: version.deployed_by.clone(),
        repeats: version.repeats,
        change: version.change.clone(),
        changed_variables: version.changed_variables.clone(),
        revision: version.revision.clone(),
        auto_rollback_reason: explain_auto_rollback(state, application, version),
        recipe: version.spec.recipe.clone(),
        is_untried: version.is_untried,
        tools: tool_views(state, application, version),
        instance_types: version.types().map(|spec| type_view(state, version, spec)).collect(),
    }
}

fn type_view(state: &State, version: &Version, spec: &InstanceTypeSpec) -> InstanceTypeView {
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
        is_worker: background::is_worker(version, spec),
        is_unscaled_worker: background::is_unscaled_worker(version, spec),
        hostnames: spec.hostnames.clone(),
        instances: state
            .instances_of(version)
            .filter(|instance| instance.instance_type == spec.name)
            .map(|instance| instance_view(state, instance))
            .collect(),
    }
}

fn urls(state: &State, application: &Application, version: &Version, addresses: &Addresses<'_>) -> Vec<String> {
    reachable_hostnames(state, application, version)
        .into_iter()
        .map(|(name, instance_type)| {
            if redirects_with_any_certificate(application, version, instance_type) {
                addresses.url_after_redirect(&name)
            } else {
                addresses.url(&name)
            }
        })
        .collect()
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
        is_asleep: table::is_asleep(state, instance),
        is_completed: instance.seen.state == common::instance::InstanceState::Running
            && instance.seen.pid.is_none()
            && leases::type_of(state, instance).is_some_and(|(_, spec)| spec.standalone),
        // Not part of the state: the leader adds it from reports.
        usage: None,
    }
}

/// The application's services, and whether the current version uses each of them.
fn services_of(state: &State, application: &Application) -> Vec<ServiceView> {
    let used_services = application.current_version().map_or(&[][..], |version| &version.spec.services);
    let view = |service: &ServiceSpec| {
        let server = state.server_of(application.id, &service.name);
        let backups = application.backups.get(&service.name);
        let risk = risk_of(state, application, &service.name);

        // The application that uses a managed server shows what is missing, and the standby.
        let is_managed_server = application.serves.is_some();
        let missing = if is_managed_server { None } else { dropped::absence_of(state, application, &service.name) };
        let standby = match data_owners::owner_of_files(state, application, &service.name) {
            Ok((owner, _)) if !is_managed_server => standby_view(state, owner),
            Ok(_) | Err(_) => None,
        };

        let is_used = used_services.iter().any(|used| used.name == service.name && used.plugin == service.plugin);
        let requested = used_services.iter().chain(&application.attached).find(|spec| spec.name == service.name);
        let displaced = replaced::displaced_data(state, application, &service.name);

        ServiceView {
            name: service.name.clone(),
            plugin: service.plugin.clone(),
            kind: service_kinds::kind_of(state, application.id, service),
            is_used,
            missing,
            server: server.map(|server| server.name.clone()),
            version: server.and_then(|server| Some(servers::live_toolchain(server)?.version.clone())),
            extensions: requested.map(|spec| spec.extensions.clone()).unwrap_or_default(),
            settings: server
                .and_then(|_| application.current_version())
                .map(|version| settings::written_settings(version, &service.name))
                .unwrap_or_default(),
            settings_failure: server.and_then(settings::refusal).map(str::to_owned),
            upgraded: server.and_then(|server| Some(old_data::last_upgrade(server)?.1)),
            standby,
            belongs_to: application.borrowed.get(&service.name).and_then(|origin| {
                let owner = state.applications().get(&origin.application)?;
                (service.plugin.as_str() == ATTACHED).then(|| owner.name.clone())
            }),
            is_read_only: application.borrows_read_only(service),
            backups: copies::backup_views(state, application, &service.name),
            earlier_files: server.map(|server| copies::earlier_files(state, server)).unwrap_or_default(),
            plan: nightly::schedule_of(state, application, &service.name),
            tests: backups.map(test_restores::test_views).unwrap_or_default(),
            under_way: backups.and_then(|backups| backups.wanted.as_ref().map(BackupOrder::task)),
            ended: backups.and_then(|backups| backups.ended.clone()),
            copies: copies_of(state, application, &service.name),
            risk_advice: risk.as_ref().and_then(|risk| risk.advice.clone()),
            risk: risk.map(|risk| risk.describe()),
            job: job_of_service(state, application.id, &service.name),
            displaced: displaced.iter().map(|backup| backup.number).collect(),
            migrated_at: if is_used { migration_time(application) } else { None },
        }
    };

    application.services.iter().map(view).collect()
}
