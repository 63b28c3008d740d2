//! Finds the slots of a cron that are due. The newest may run, and the earlier ones were missed.

use common::time::Timestamp;
use pacemaker_core::limits::CRON_MISSED_COUNTED;
use pacemaker_core::records::crons::CronRecord;

/// The first distance for the search for the newest of very many slots. The distance is doubled until slots are found.
/// Slots are never closer together than this.
const NEAREST_MS: u64 = 60_000;

/// Slots that are due at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Due {
    /// All slots except the newest.
    pub(crate) older: Option<MissedSlots>,
    /// The slot that may still run.
    pub(crate) newest: Timestamp,
}

/// Slots that do not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MissedSlots {
    pub(crate) first: Timestamp,
    pub(crate) last: Timestamp,
    pub(crate) count: u64,
}

impl MissedSlots {
    /// Adds one more slot.
    pub(crate) fn extend(older: Option<Self>, newest: Timestamp) -> Self {
        match older {
            Some(older) => {
                Self { first: older.first, last: newest, count: older.count.saturating_add(1).min(CRON_MISSED_COUNTED) }
            }
            None => Self { first: newest, last: newest, count: 1 },
        }
    }
}

/// The next slot that will run, for people.
pub(crate) fn next_open(
    record: &CronRecord,
    wall: Timestamp,
    next: impl FnMut(Timestamp) -> Option<Timestamp>,
) -> Option<Timestamp> {
    let after = if record.is_ahead_of(wall) { wall } else { wall.max(record.considered) };
    next_unfired(record, after, next)
}

/// The first slot after a time that has not fired. Later slots may have fired if the wall clock was ahead.
pub(crate) fn next_unfired(
    record: &CronRecord,
    after: Timestamp,
    mut next: impl FnMut(Timestamp) -> Option<Timestamp>,
) -> Option<Timestamp> {
    let mut slot = next(after)?;
    while let Some(last) = record.fired_until(slot) {
        slot = next(last)?;
    }
    Some(slot)
}

/// All slots from `first`, which is due, to the wall clock. Up to a limit they are visited one by one; then the newest
/// is searched from the end.
pub(crate) fn due(
    record: &CronRecord,
    first: Timestamp,
    wall: Timestamp,
    mut next: impl FnMut(Timestamp) -> Option<Timestamp>,
) -> Due {
    let mut older: Option<MissedSlots> = None;
    let mut newest = first;
    let mut due_after = |after| next_unfired(record, after, &mut next).filter(|slot| *slot <= wall);

    while let Some(slot) = due_after(newest) {
        let missed = MissedSlots::extend(older, newest);
        older = Some(missed);
        newest = slot;
        if missed.count == CRON_MISSED_COUNTED {
            let last = newest_of_many(newest, wall, &mut due_after);
            older = Some(MissedSlots { last: last.before, ..missed });
            newest = last.slot;
            break;
        }
    }

    Due { older, newest }
}

/// The newest slot, and the slot before it.
struct LatestSlots {
    before: Timestamp,
    slot: Timestamp,
}

/// Finds the newest due slot, given a due slot that is `known`. Searches back from the wall clock, twice as far each
/// time, so that it need not visit every slot.
fn newest_of_many(
    known: Timestamp,
    wall: Timestamp,
    mut due_after: impl FnMut(Timestamp) -> Option<Timestamp>,
) -> LatestSlots {
    let mut distance = NEAREST_MS;
    let mut last = LatestSlots { before: known, slot: known };
    while let Some(start) = wall.0.checked_sub(distance).filter(|start| *start > known.0) {
        let mut slots_found = 0_u32;
        let mut after = Timestamp(start);
        while let Some(slot) = due_after(after) {
            last = LatestSlots { before: if slots_found == 0 { known } else { last.slot }, slot };
            slots_found = slots_found.saturating_add(1);
            after = slot;
        }
        if slots_found > 1 {
            break;
        }
        distance = distance.saturating_mul(2);
    }
    if last.slot > known {
        return last;
    }

    // All remaining slots are close to the known slot.
    let mut last = LatestSlots { before: known, slot: known };
    while let Some(slot) = due_after(last.slot) {
        last = LatestSlots { before: last.slot, slot };
    }
    last
}

#[cfg(test)]
mod tests {
    use common::cron::{Schedule, Zone};

    use super::*;

    const MINUTE: u64 = 60_000;

    fn due_of(expression: &str, considered: u64, wall: u64) -> Option<Due> {
        let record = CronRecord::from_now(Timestamp(considered));
        let schedule = Schedule::parse(expression).unwrap();
        let next = |after| schedule.next_after(after, &Zone::utc());
        let first = next_unfired(&record, record.considered, next)?;
        (first <= Timestamp(wall)).then(|| due(&record, first, Timestamp(wall), next))
    }

    #[test]
    fn nothing_is_due_before_the_first_slot() {
        assert_eq!(due_of("* * * * *", 10 * MINUTE, 11 * MINUTE - 1), None);
    }

    #[test]
    fn single_due_slot_has_no_older_slots() {
        let due = due_of("* * * * *", 10 * MINUTE, 11 * MINUTE).unwrap();

        assert_eq!(due.newest, Timestamp(11 * MINUTE));
        assert_eq!(due.older, None);
    }

    #[test]
    fn slots_before_the_newest_are_counted() {
        let due = due_of("* * * * *", 10 * MINUTE, 20 * MINUTE + 5).unwrap();

        assert_eq!(due.newest, Timestamp(20 * MINUTE));
        assert_eq!(
            due.older,
            Some(MissedSlots { first: Timestamp(11 * MINUTE), last: Timestamp(19 * MINUTE), count: 9 })
        );
    }

    #[test]
    fn newest_slot_in_a_year_is_found_without_visiting_each_one() {
        let year = 365 * 24 * 60 * MINUTE;
        let mut calls = 0_u32;
        let record = CronRecord::from_now(Timestamp(0));
        let schedule = Schedule::parse("* * * * *").unwrap();

        let due = due(&record, Timestamp(MINUTE), Timestamp(year + 7), |after| {
            calls += 1;
            schedule.next_after(after, &Zone::utc())
        });

        assert_eq!(due.newest, Timestamp(year));
        let older = due.older.unwrap();
        assert_eq!(older.first, Timestamp(MINUTE));
        assert_eq!(older.last, Timestamp(year - MINUTE));
        assert_eq!(older.count, CRON_MISSED_COUNTED);
        assert!(calls < 1_100, "{calls}");
    }

    #[test]
    fn newest_slot_is_found_even_far_in_the_past() {
        // Every minute, but only on January 1.
        let due = due_of("* * 1 1 *", 0, 300 * 24 * 60 * MINUTE).unwrap();

        assert_eq!(due.newest, Timestamp((24 * 60 - 1) * MINUTE));
    }

    #[test]
    fn fired_slots_are_skipped() {
        let mut record = CronRecord::from_now(Timestamp(0));
        for minute in [5, 6, 7] {
            record.fire(Timestamp(minute * MINUTE));
        }
        record.considered = Timestamp(3 * MINUTE);
        let next = |after: Timestamp| Some(Timestamp((after.0 / MINUTE + 1) * MINUTE));

        let slot = |after| next_unfired(&record, Timestamp(after), next).unwrap().0 / MINUTE;

        assert_eq!(slot(3 * MINUTE), 4);
        assert_eq!(slot(4 * MINUTE), 8);
    }
}
