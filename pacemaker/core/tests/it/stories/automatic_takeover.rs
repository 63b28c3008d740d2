//! Standbys of files that take over by themselves. The tests play the leader's part in copying.

use common::application::VersionSpec;
use common::fence::{FenceReport, FenceStatus, LeaseState};
use common::id::{ApplicationId, NodeId, ServiceName};
use common::manifest::service::POSTGRES;
use common::time::{Span, Timestamp};
use pacemaker_core::command::{Command, DrainForShutdown, DrainNode, SetStandby, StepFileStandby, TakeOverTogether};
use pacemaker_core::data::standbys::files::{FileStandbyStep, active_standby};
use pacemaker_core::lookups::automatic_takeovers::{ObstacleCause, obstacle};
use pacemaker_core::lookups::file_nodes;
use pacemaker_core::records::replication::FencePhase;
use pacemaker_views::data::standbys::files::explain::{problems_of_file_standbys, standbys_after_losing};
use pacemaker_views::data::standbys::files::fence::{FenceReports, next_command};

use super::files::{deploy_spec, with_files};
use super::lost_data::{lead_for, name, shop};
use super::nodes::silence;
use crate::world::{Behaviour, Fences, World};

const HELLO: ApplicationId = ApplicationId(1);
const PRIMARY: NodeId = NodeId(1);
const STANDBY: NodeId = NodeId(2);
/// The milliseconds after which a lease is over, and its standby has had time to take over.
const TAKEOVER_MS: u64 = 13_000;

/// An application on node 1 whose standby on node 2 may take over by itself.
struct Fixture {
    world: World,
    fences: Fences,
}

impl Fixture {
    fn new(seed: u64) -> Self {
        let mut world = World::new(seed, 3);
        let job = deploy_spec(&mut world, &VersionSpec { standby: true, ..with_files() });
        world.finish(job);

        let mut fixture = Self { world, fences: Fences::default() };
        fixture.copy();
        fixture.set_automatic(true);
        fixture.run_for(2_000);
        assert_eq!(fixture.phase(), Some(FencePhase::Armed));
        fixture
    }

    fn set_automatic(&mut self, is_automatic: bool) {
        let service = ServiceName::parse("uploads").unwrap();
        let command = SetStandby { application: HELLO, service, is_wanted: true, is_automatic: Some(is_automatic) };
        self.world.apply(&Command::SetStandby(command)).unwrap();
    }

    /// Records a round of copying, if one is possible.
    fn copy(&mut self) {
        let state = &self.world.state;
        if active_standby(state, HELLO).is_none() || !file_nodes::nodes_for_files(state, HELLO).contains(&STANDBY) {
            return;
        }

        self.step(FileStandbyStep::Place(STANDBY));
        let copy = self.world.state.applications()[&HELLO].file_standby.target.unwrap();
        self.step(FileStandbyStep::Copied(copy, self.world.now));
    }

    fn step(&mut self, step: FileStandbyStep) {
        self.world.apply(&Command::StepFileStandby(StepFileStandby { application: HELLO, step })).unwrap();
    }

    fn run_for(&mut self, milliseconds: u64) {
        self.fences.run_for(&mut self.world, milliseconds);
    }

    fn cut_off(&mut self, node: NodeId) {
        silence(&mut self.world, node);
        self.fences.unreachable.insert(node);
    }

    fn phase(&self) -> Option<FencePhase> {
        self.world.state.applications()[&HELLO].file_standby.fence.map(|fence| fence.phase)
    }

    fn is_taken_over(&self) -> bool {
        let owner = &self.world.state.applications()[&HELLO];
        owner.orders().filter_map(|order| order.moves()).any(|moves| moves.is_takeover)
    }

    fn may_primary_write(&self) -> bool {
        self.fences.may_write(&self.world, PRIMARY, HELLO)
    }
}

#[test]
fn standby_takes_over_only_after_a_primary_that_is_cut_off_has_stopped() {
    let mut fixture = Fixture::new(1);
    let forecast = standbys_after_losing(&fixture.world.state, PRIMARY, fixture.world.now);
    assert!(forecast[0].ends_with("takes over by itself."), "{forecast:?}");

    fixture.cut_off(PRIMARY);
    fixture.run_for(8_000);
    let early = TakeOverTogether { application: HELLO, node: PRIMARY };
    assert!(fixture.world.apply(&Command::TakeOverTogether(early)).is_err());
    assert!(fixture.may_primary_write());
    fixture.run_for(TAKEOVER_MS - 8_000);

    assert!(fixture.is_taken_over());
    assert!(!fixture.may_primary_write());
}

#[test]
fn dead_agents_stop_nothing_and_cause_no_takeover() {
    let mut fixture = Fixture::new(2);

    fixture.world.hearts.get_mut(&PRIMARY).unwrap().is_up = false;
    fixture.run_for(TAKEOVER_MS);
    fixture.world.hearts.get_mut(&STANDBY).unwrap().is_up = false;
    fixture.run_for(TAKEOVER_MS);

    assert!(fixture.may_primary_write());
    assert_eq!(fixture.phase(), Some(FencePhase::Armed));
}

#[test]
fn primary_is_released_before_its_lease_ends_if_its_standby_is_lost() {
    let mut fixture = Fixture::new(3);

    fixture.fences.cut_power(&mut fixture.world, STANDBY);
    fixture.run_for(5_000);
    assert_eq!(fixture.phase(), None);
    fixture.run_for(TAKEOVER_MS);

    assert!(fixture.may_primary_write());
}

#[test]
fn copy_that_is_too_old_waits_for_a_person_and_the_primary_continues_when_it_is_back() {
    let mut fixture = Fixture::new(4);
    let copy = fixture.world.state.applications()[&HELLO].file_standby.target.unwrap();
    let long_ago = Timestamp(fixture.world.now.0 - Span::seconds(55).0);
    fixture.step(FileStandbyStep::Copied(copy, long_ago));

    fixture.cut_off(PRIMARY);
    fixture.run_for(TAKEOVER_MS);
    let problems = problems_of_file_standbys(&fixture.world.state, fixture.world.now);
    assert!(!fixture.is_taken_over());
    assert!(problems[0].contains("because the copy of `uploads` is"), "{problems:?}");
    assert!(problems[0].contains("`pm service takeover hello uploads`"), "{problems:?}");
    fixture.world.reports.now = fixture.world.now;
    let explanation = fixture.world.explain(HELLO).lines.concat();
    assert!(explanation.contains("cannot take over by itself now"), "{explanation}");

    fixture.fences.repair(&mut fixture.world, PRIMARY);
    fixture.run_for(5_000);
    assert!(fixture.may_primary_write());
}

#[test]
fn planned_reboot_loses_no_write() {
    let mut fixture = Fixture::new(5);
    fixture.world.apply(&Command::DrainForShutdown(DrainForShutdown { node: PRIMARY })).unwrap();

    fixture.fences.cut_power(&mut fixture.world, PRIMARY);
    fixture.run_for(TAKEOVER_MS);

    assert!(!fixture.is_taken_over());
}

#[test]
fn reboot_of_a_drained_machine_loses_no_write() {
    let mut fixture = Fixture::new(8);
    fixture.world.apply(&Command::DrainNode(DrainNode { node: PRIMARY })).unwrap();
    fixture.world.apply(&Command::DrainForShutdown(DrainForShutdown { node: PRIMARY })).unwrap();

    fixture.fences.cut_power(&mut fixture.world, PRIMARY);
    fixture.run_for(TAKEOVER_MS);

    assert!(!fixture.is_taken_over());
}

#[test]
fn fence_ends_if_the_primary_was_forced_or_its_heart_knows_no_fences() {
    for is_forced in [true, false] {
        let mut fixture = Fixture::new(9);
        let epoch = fixture.world.state.applications()[&HELLO].file_standby.fence.unwrap().epoch;
        let mut report = FenceReport::default();
        if is_forced {
            report.statuses.insert(HELLO, FenceStatus { epoch, lease: LeaseState::Forced });
        }

        let reports = FenceReports::from([(PRIMARY, report)]);
        let command = next_command(&fixture.world.state, HELLO, &reports, fixture.world.now).unwrap();
        fixture.world.apply(&command).unwrap();

        assert_eq!(fixture.phase(), None);
    }
}

#[test]
fn problem_of_processes_that_ignore_the_lease_names_the_restart() {
    let mut fixture = Fixture::new(10);
    let epoch = fixture.world.state.applications()[&HELLO].file_standby.fence.unwrap().epoch;
    let mut report = FenceReport::default();
    report.statuses.insert(HELLO, FenceStatus { epoch, lease: LeaseState::Unwatched });

    let reports = FenceReports::from([(PRIMARY, report)]);
    let command = next_command(&fixture.world.state, HELLO, &reports, fixture.world.now).unwrap();
    fixture.world.apply(&command).unwrap();

    let problems = problems_of_file_standbys(&fixture.world.state, fixture.world.now);
    assert!(problems[0].ends_with("before an upgrade. Run `pm restart hello`."), "{problems:?}");
}

#[test]
fn standby_that_is_manual_again_neither_stops_its_primary_nor_takes_over() {
    let mut fixture = Fixture::new(6);
    fixture.set_automatic(false);
    fixture.run_for(1_000);

    fixture.cut_off(PRIMARY);
    fixture.run_for(TAKEOVER_MS);

    assert!(fixture.may_primary_write());
    assert!(!fixture.is_taken_over());
}

#[test]
fn database_without_a_standby_holds_back_the_data_on_its_machine() {
    let (mut world, spec) = shop(7, POSTGRES);
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    lead_for(&mut world, 10_000);
    let cause = |world: &World| {
        let server = world.state.server_of(HELLO, &name()).unwrap();
        obstacle(&world.state, server, world.now).map(|obstacle| obstacle.cause)
    };
    assert_eq!(cause(&world), Some(ObstacleCause::NotAllowed));

    let wanted = SetStandby { application: HELLO, service: name(), is_wanted: true, is_automatic: Some(true) };
    world.apply(&Command::SetStandby(wanted.clone())).unwrap();

    assert_eq!(cause(&world), Some(ObstacleCause::NotInSync));
    assert!(world.apply(&Command::SetStandby(SetStandby { is_automatic: Some(false), ..wanted })).is_err());
}

mod gate {
    use testing::rounds;

    use super::*;

    /// The number of faults and repairs in one world.
    const EVENTS: u32 = 8;
    /// The rounds between two events: from one to longer than a lease.
    const ROUNDS_BETWEEN: [u64; 4] = [1, 8, 25, 60];

    fn cause_event(fixture: &mut Fixture) {
        let node = *fixture.world.random.pick(&[PRIMARY, PRIMARY, STANDBY]).unwrap();
        match fixture.world.random.below(12) {
            0 | 1 => fixture.cut_off(node),
            2 => fixture.fences.cut_power(&mut fixture.world, node),
            3 => silence(&mut fixture.world, node),
            4 => fixture.fences.unreachable.extend([node]),
            5 => fixture.world.hearts.get_mut(&node).unwrap().is_up = false,
            6 => fixture.fences.kill_process(node),
            7 => fixture.world.elect(),
            8 => {
                fixture.set_automatic(false);
                fixture.run_for(200);
                fixture.set_automatic(true);
            }
            _ => fixture.fences.repair(&mut fixture.world, node),
        }
    }

    /// Causes random events. Returns true once the standby has taken over.
    fn suffer(fixture: &mut Fixture) -> bool {
        for _ in 0..EVENTS {
            fixture.copy();
            cause_event(fixture);
            for _ in 0..*fixture.world.random.pick(&ROUNDS_BETWEEN).unwrap() {
                if fixture.is_taken_over() {
                    return true;
                }
                fixture.fences.run_round(&mut fixture.world);
            }
            if fixture.is_taken_over() {
                return true;
            }
        }
        false
    }

    #[test]
    fn random_faults_never_leave_two_writers_or_a_fence_that_is_stuck() {
        let count: u64 = rounds(6, 30, 300);
        for seed in 0..count {
            let mut fixture = Fixture::new(seed);
            fixture.fences.commit_delay = [0, 300, 3_000][usize::try_from(seed % 3).unwrap()];

            if !suffer(&mut fixture) {
                for node in [PRIMARY, STANDBY] {
                    fixture.fences.repair(&mut fixture.world, node);
                }
                fixture.fences.commit_delay = 0;
                fixture.run_for(8_000);
                fixture.copy();
            }
            if !fixture.is_taken_over() {
                assert_eq!(fixture.phase(), Some(FencePhase::Armed), "seed {seed}");
                assert!(fixture.may_primary_write(), "seed {seed}");
                fixture.cut_off(PRIMARY);
                fixture.run_for(TAKEOVER_MS);
            }

            assert!(fixture.is_taken_over(), "seed {seed}");
            assert!(!fixture.may_primary_write(), "seed {seed}: two writers");
            // The old machine reaches the standby again before it hears of the takeover.
            fixture.fences.unreachable.clear();
            fixture.run_for(1_000);
            assert!(!fixture.may_primary_write(), "seed {seed}: the old machine has continued");
            fixture.fences.repair(&mut fixture.world, PRIMARY);
            fixture.run_for(1_000);
            assert!(!fixture.may_primary_write(), "seed {seed}: the old machine has started again");
        }
    }
}
