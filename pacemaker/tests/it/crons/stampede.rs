//! More crons are due in one moment than can start at once, and the API keeps answering.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use common::api::CronRunState;
use common::time::Timestamp;
use pacemaker::WallClock;

use crate::crons::{NEVER, World, deploy, manifest, real_now};
use crate::harness::eventually;

/// A minute takes twelve seconds, and 30 seconds of grace take six seconds.
const RATE: u32 = 5;
const MINUTE: u64 = 60_000;
/// The time until the stampede, on the fast clock: enough to deploy all applications.
const LEAD_TIME_MS: u64 = 60_000;
const APPLICATIONS: usize = 12;
/// As many as one instance type may have: 1,200 in all, where 1,024 are begun at once.
const CRONS_EACH: usize = 100;

mod full {
    use super::*;

    #[tokio::test]
    async fn stampede_runs_every_cron_once_while_the_api_stays_responsive() {
        let start = real_now();
        let wall = WallClock::scaled(start, RATE);
        let never = format!("{{runspec: \"{NEVER}\", uri: /ok, name: never}}");
        let world = World::with_clock(wall, 1, &never).await;
        let slot = Timestamp((wall.now().0 + LEAD_TIME_MS).next_multiple_of(MINUTE));
        let hour = slot.0 / MINUTE / 60 % 24;
        let minute = slot.0 / MINUTE % 60;

        let mut crons = String::new();
        for number in 0..CRONS_EACH {
            let line = format!("{{runspec: \"{minute} {hour} * * *\", uri: /ok, name: cron-{number}}}");
            writeln!(crons, "{line}").unwrap();
        }

        let mut applications = Vec::new();
        for number in 0..APPLICATIONS {
            let manifest = manifest(1, &crons).replace("hello", &format!("storm-{number}"));
            applications.push(deploy(&world.client, &manifest).await);
        }
        assert!(wall.now() < slot, "it took too long to deploy them");
        assert!(world.receiver.calls().is_empty());

        world.wait_until(slot).await;
        let calls = eventually("all have been called", async || {
            // The API must answer each of these requests, however busy the pacemaker is.
            for application in &applications {
                for run in world.client.crons(*application).await.unwrap().into_iter().filter_map(|view| view.last) {
                    assert!(!run.state.is_final() || run.state == CronRunState::Succeeded, "{run:?}");
                }
            }
            let calls = world.receiver.calls();
            (calls.len() >= APPLICATIONS * CRONS_EACH).then_some(calls)
        })
        .await;

        let due = start.0 + (slot.0 - start.0) / u64::from(RATE);
        let first = calls.iter().map(|call| call.received_at.0).min();
        assert!(first >= Some(due), "{first:?} is before {due}");
        let runs: BTreeSet<u64> = calls.iter().map(|call| call.run()).collect();
        assert_eq!(runs.len(), APPLICATIONS * CRONS_EACH);

        for application in applications {
            eventually("all runs are recorded", async || {
                let views = world.client.crons(application).await.unwrap();
                let succeeded = views
                    .iter()
                    .filter_map(|view| view.last.as_ref())
                    .filter(|run| run.state == CronRunState::Succeeded)
                    .count();
                (succeeded == CRONS_EACH).then_some(())
            })
            .await;
        }
        assert_eq!(world.receiver.calls().len(), APPLICATIONS * CRONS_EACH);
    }
}
