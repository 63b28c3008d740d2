//! A standby stops before its primary gets other files, and cannot take over with the old data.

use common::id::NodeId;
use common::replication::{ServerDuty, ServerStage};
use pacemaker_core::command::{Command, StepReplication};
use pacemaker_core::data::standbys::postgres::ReplicationStep;
use pacemaker_core::records::backups::orders::ExchangeStage;
use pacemaker_core::records::replication::StandbyPhase;

use super::{Fixture, SERVER};
use crate::stories::exchanges::{begin_exchange, enter_stage, outcomes};
use crate::stories::lost_data::{lead_for, record_outcome};

impl Fixture {
    /// A pair whose exchange has just begun, the standby's node, and the epoch in which it was in sync.
    fn exchanging() -> (Self, NodeId, u64) {
        let (mut fixture, standby) = Self::paired();
        lead_for(&mut fixture.world, 10_000);
        let old_epoch = fixture.epoch();
        begin_exchange(&mut fixture.world);
        (fixture, standby, old_epoch)
    }
}

#[test]
fn exchange_unpairs_and_halts_the_standby_once() {
    let (mut fixture, standby, old_epoch) = Fixture::exchanging();
    let epoch = fixture.epoch();

    enter_stage(&mut fixture.world, ExchangeStage::Unpaired);
    enter_stage(&mut fixture.world, ExchangeStage::Holding);

    let record = fixture.world.state.applications()[&SERVER].replication.as_ref().unwrap();
    assert_eq!((record.phase, record.epoch), (StandbyPhase::Joining, epoch));
    assert!(epoch > old_epoch);
    assert_eq!(fixture.duty_of(standby), Some(ServerDuty::Halted));
}

#[test]
fn primary_watches_its_standby_until_that_has_stopped_in_the_new_epoch() {
    let (mut fixture, standby, old_epoch) = Fixture::exchanging();
    let primary = fixture.primary;
    let is_watching = |fixture: &Fixture| matches!(fixture.duty_of(primary), Some(ServerDuty::Alone(Some(_))));
    let stopped = [(primary, ServerStage::Serving), (standby, ServerStage::Halted)];

    fixture.round(&[(primary, ServerStage::Serving), (standby, ServerStage::Streaming)]);
    assert!(is_watching(&fixture));
    fixture.round_with(&stopped, |status| status.epoch = old_epoch);
    assert!(is_watching(&fixture));
    fixture.round(&stopped);

    assert_eq!(fixture.duty_of(primary), Some(ServerDuty::Alone(None)));
}

#[test]
fn exchange_does_not_wait_for_a_silent_standby() {
    let (mut fixture, _, _) = Fixture::exchanging();
    let primary = fixture.primary;

    fixture.round(&[(primary, ServerStage::Serving)]);

    assert_eq!(fixture.duty_of(primary), Some(ServerDuty::Alone(None)));
}

#[test]
fn standby_is_neither_paired_nor_promoted_until_the_restore_has_ended() {
    for outcome in outcomes() {
        let (mut fixture, standby, _) = Fixture::exchanging();
        let primary = fixture.primary;
        let joinable = [(primary, ServerStage::Joinable), (standby, ServerStage::Streaming)];
        let in_sync = [(primary, ServerStage::InSync), (standby, ServerStage::Streaming)];
        let without_primary = [(standby, ServerStage::Waiting)];

        for stage in [ExchangeStage::Unpaired, ExchangeStage::Holding] {
            enter_stage(&mut fixture.world, stage);
            for stages in [&joinable[..], &in_sync[..], &without_primary[..]] {
                let step = fixture.round(stages);
                assert!(matches!(step, None | Some(ReplicationStep::Report(_))), "{step:?}");
            }
        }
        record_outcome(&mut fixture.world, outcome);

        assert_eq!(fixture.data_node(), Some(primary));
        assert!(matches!(fixture.duty_of(standby), Some(ServerDuty::Standby(_))));
        assert_eq!(fixture.round(&joinable), Some(ReplicationStep::Pair));
    }
}

#[test]
fn late_steps_cannot_make_the_standby_a_successor_during_an_exchange() {
    let (mut fixture, _, old_epoch) = Fixture::exchanging();
    let epoch = fixture.epoch();
    let promote = ReplicationStep::Promote(String::new());
    let steps = [
        (old_epoch, ReplicationStep::Pair),
        (old_epoch, ReplicationStep::Confirm),
        (old_epoch, promote.clone()),
        (epoch, ReplicationStep::Pair),
        (epoch, ReplicationStep::Confirm),
        (epoch, promote),
    ];

    for (epoch, step) in steps {
        let command = Command::StepReplication(StepReplication { server: SERVER, epoch, step });
        assert!(fixture.world.apply(&command).is_err(), "{command:?}");
    }

    assert_eq!(fixture.data_node(), Some(fixture.primary));
}
