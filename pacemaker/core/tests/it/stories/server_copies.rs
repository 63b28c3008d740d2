//! Recoveries and clones of a managed PostgreSQL start from its files, and its copies get only what they need.

use common::application::VersionSpec;
use common::application::image::Capability;
use common::assignment::AssignedInstance;
use common::id::{InstanceId, JobId, ServiceName};
use common::job::{JobState, StepName};
use common::manifest::service::POSTGRES;
use common::protocol::ProtocolVersion;
use common::server_copies::CopyAccess;
use common::time::{Span, Timestamp};
use pacemaker_core::command::{Command, RejectionCode, RestoreData, ReturnToPoint};
use pacemaker_core::data::backups;
use pacemaker_core::lookups::copies;
use pacemaker_core::records::backups::{BackupLocation, Backups};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::server_copies::host_of;
use pacemaker_views::instances::one_off::one_off_for_copies;
use pacemaker_views::services::account_identity;

use super::air_gaps::{air_gapped_shop, describe};
use super::archives::base;
use super::job_of;
use super::lost_data::{SHOP, lead_for, name, record_outcome, shop_in};
use super::protection::{make_point, protect};
use crate::world::{Behaviour, World};

/// A cluster with two applications that have a managed PostgreSQL each. Only the shop has an archive.
struct Fixture {
    world: World,
    live: ServiceReference,
    staging: ServiceReference,
}

impl Fixture {
    fn new(protocol: ProtocolVersion) -> Self {
        let (mut world, spec) = shop_in(World::with_protocol(protocol, 1491, 3), POSTGRES);
        for number in 1..=3 {
            describe(&mut world, number, &[Capability::ServerCopies]);
        }

        let live = deploy(&mut world, &spec);
        let staging = deploy(&mut world, &VersionSpec { application: "staging".parse().unwrap(), ..spec });
        base(&mut world);
        Self { world, live, staging }
    }

    /// The request for the shop's data of a time, or of the present.
    fn request(&self, target: &ServiceReference, to: Option<Timestamp>) -> RestoreData {
        RestoreData { target: target.clone(), source: self.live.clone(), to, copy: None }
    }

    fn begin(&mut self, request: RestoreData) -> JobId {
        job_of(&self.world.apply(&Command::RestoreData(request)).unwrap())
    }

    fn live_backups(&self) -> &Backups {
        copies::backups_of(&self.world.state, SHOP, &name()).unwrap()
    }

    /// Checks that the only order restores data into a service, and returns the place and the time of that data.
    fn ordered_source(&self, target: &ServiceReference) -> (BackupLocation, Timestamp) {
        let orders = backups::pending_orders(&self.world.state);
        let [due] = &orders[..] else { panic!("{orders:?}") };
        assert_eq!(due.application, target.application);

        let source = due.order.source().unwrap();
        (source.place.clone(), source.at)
    }

    /// Ends the order of a restore, which leaves data next to the live data, and returns the state of a job.
    fn complete(&mut self, job: JobId) -> JobState {
        let order = backups::pending_orders(&self.world.state)[0].order.order;
        let content = self.world.upload("beside");
        record_outcome(&mut self.world, Ok(Some((content, BackupLocation::Beside { order, is_part: false }))));
        self.world.finish(job).state
    }
}

fn deploy(world: &mut World, spec: &VersionSpec) -> ServiceReference {
    let (job, target) = world.deploy(spec, Behaviour::Good, true).unwrap();
    lead_for(world, 10_000);
    assert_eq!(world.job(job).state, JobState::Succeeded);
    ServiceReference { application: target.application, service: name() }
}

fn copy_task(world: &World, access: CopyAccess) -> AssignedInstance {
    let host = host_of(&world.state, SHOP, &name()).unwrap();
    one_off_for_copies(&world.state, host, access, InstanceId(99)).unwrap().1
}

#[test]
fn recovery_reads_the_archive_at_once_and_stores_no_backup() {
    for copy in [None, Some(ServiceName::parse("check").unwrap())] {
        let mut fixture = Fixture::new(ProtocolVersion::CURRENT);
        let to = fixture.world.now;
        let request = RestoreData { copy: copy.clone(), ..fixture.request(&fixture.live, Some(to)) };

        let job = fixture.begin(request);

        assert_eq!(fixture.ordered_source(&fixture.live), (BackupLocation::Archive, to));
        assert_eq!(Vec::from_iter(fixture.world.job(job).steps.iter().map(|step| step.name)), [StepName::Restore]);
        assert_eq!(fixture.complete(job), JobState::Succeeded);

        let backups = fixture.live_backups();
        let [beside] = &backups.kept[..] else { panic!("{backups:?}") };
        assert_eq!((beside.number, &beside.copy), (1, &copy));
        assert!(backups.archive.recovery.is_none());
    }
}

#[test]
fn clone_reads_the_server_or_the_archive_of_its_source_and_gives_it_no_backup() {
    for has_time in [false, true] {
        let mut fixture = Fixture::new(ProtocolVersion::CURRENT);
        let now = fixture.world.now;
        let origin = fixture.live.clone();
        let place = if has_time { BackupLocation::ArchiveOf(origin) } else { BackupLocation::ServerOf(origin) };
        let request = fixture.request(&fixture.staging, has_time.then_some(now));

        let job = fixture.begin(request);

        assert_eq!(fixture.ordered_source(&fixture.staging), (place, now));
        assert_eq!(fixture.complete(job), JobState::Succeeded);
        assert!(fixture.live_backups().kept.is_empty());
    }
}

#[test]
fn return_to_a_point_reads_the_archive_without_a_recovery() {
    let mut fixture = Fixture::new(ProtocolVersion::CURRENT);
    protect(&mut fixture.world, SHOP);
    make_point(&mut fixture.world, SHOP);
    let at = fixture.world.now;
    lead_for(&mut fixture.world, 1_000);

    let command = Command::ReturnToPoint(ReturnToPoint { application: SHOP, point: 1, keeps_data: false });
    fixture.world.apply(&command).unwrap();
    lead_for(&mut fixture.world, 10_000);

    assert_eq!(fixture.ordered_source(&fixture.live), (BackupLocation::Archive, at));
    assert!(fixture.live_backups().archive.recovery.is_none());
}

#[test]
fn time_that_the_archive_lacks_is_refused_at_once() {
    let mut fixture = Fixture::new(ProtocolVersion::CURRENT);
    let now = fixture.world.now;

    for (to, reason) in [(now.before(Span(1)), "does not contain"), (now.after(Span(1)), "in the future")] {
        for request in [&fixture.live, &fixture.staging].map(|target| fixture.request(target, Some(to))) {
            let refusal = fixture.world.apply(&Command::RestoreData(request)).unwrap_err();

            assert_eq!(refusal.code, RejectionCode::Invalid);
            assert!(refusal.message.contains(reason), "{refusal}");
        }
    }

    assert!(backups::pending_orders(&fixture.world.state).is_empty());
    assert!(fixture.world.state.procedures().is_empty());
}

#[test]
fn recovery_under_the_previous_protocol_first_turns_the_archive_into_a_backup() {
    let mut fixture = Fixture::new(ProtocolVersion::PREVIOUS);
    let to = fixture.world.now;
    let request = fixture.request(&fixture.live, Some(to));

    fixture.begin(request);

    assert_eq!(fixture.live_backups().archive.recovery.as_ref().map(|recovery| recovery.to), Some(to));
    assert!(backups::pending_orders(&fixture.world.state).is_empty());
    assert_eq!(host_of(&fixture.world.state, SHOP, &name()), None);
}

#[test]
fn clone_under_the_previous_protocol_restores_a_new_backup_of_its_source() {
    let mut fixture = Fixture::new(ProtocolVersion::PREVIOUS);
    let request = fixture.request(&fixture.staging, None);
    let job = fixture.begin(request);

    let content = fixture.world.upload("backup");
    record_outcome(&mut fixture.world, Ok(Some((content, BackupLocation::Pacemakers))));
    lead_for(&mut fixture.world, 1_000);

    assert_eq!(fixture.live_backups().kept.len(), 1);
    assert_eq!(fixture.ordered_source(&fixture.staging).0, BackupLocation::Pacemakers);
    assert_eq!(fixture.complete(job), JobState::Succeeded);
}

#[test]
fn copies_stay_inside_the_live_server_on_a_node_with_an_older_program() {
    let mut fixture = Fixture::new(ProtocolVersion::CURRENT);
    let host = host_of(&fixture.world.state, SHOP, &name()).unwrap();

    describe(&mut fixture.world, host.node.0, &[]);

    assert_eq!(host_of(&fixture.world.state, SHOP, &name()), None);
}

#[test]
fn shell_of_a_copy_has_neither_the_directory_nor_the_password_of_the_server() {
    let world = Fixture::new(ProtocolVersion::CURRENT).world;

    let files = copy_task(&world, CopyAccess::Files { base_of: None });
    let shell = copy_task(&world, CopyAccess::Sockets);

    assert!(!files.directories.is_empty() && files.secrets.contains("SERVER_PASSWORD"), "{files:?}");
    assert!(shell.directories.is_empty() && shell.services.is_empty(), "{shell:?}");
    assert!(shell.env.is_empty() && shell.secrets.is_empty(), "{shell:?}");
    assert_eq!(shell.copies, Some(CopyAccess::Sockets));
}

#[test]
fn shell_of_a_copy_is_confined_like_its_application() {
    let (mut confined, spec) = air_gapped_shop(1492);
    describe(&mut confined, 3, &[Capability::Isolation, Capability::AirGap, Capability::ServerCopies]);
    deploy(&mut confined, &spec);
    let open = Fixture::new(ProtocolVersion::CURRENT).world;

    let confined_shell = copy_task(&confined, CopyAccess::Sockets);
    let open_shell = copy_task(&open, CopyAccess::Sockets);

    let network = confined_shell.network.as_ref().unwrap();
    assert!(network.is_confined && network.is_air_gapped && confined_shell.filters_calls, "{confined_shell:?}");
    assert!(open_shell.network.is_none() && !open_shell.filters_calls, "{open_shell:?}");
}

#[test]
fn only_a_rehearsal_has_the_account_of_its_original() {
    let Fixture { mut world, staging, .. } = Fixture::new(ProtocolVersion::CURRENT);
    let has_shops_account = |world: &World| {
        let [original, other] = [SHOP, staging.application]
            .map(|id| account_identity(&world.state, &world.state.applications()[&id], &name()));
        assert_eq!(original.owner, SHOP);
        original == other
    };
    assert!(!has_shops_account(&world));

    let mut stored = serde_json::to_value(&world.state).unwrap();
    stored["applications"][staging.application.to_string()]["copy_of"] = serde_json::to_value(SHOP).unwrap();
    world.state = serde_json::from_str(&stored.to_string()).unwrap();

    assert!(has_shops_account(&world));
}
