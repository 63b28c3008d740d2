//! Searches return what filtering and sorting all lines would.

use common::api::logs::{LogLine, LogSearch};
use common::id::InstanceId;
use common::time::Timestamp;
use logs::StoredLog;

use crate::support::{owner, store};

fn run_search(logs: &[StoredLog], search: &LogSearch) -> Vec<LogLine> {
    let lines = logs::search(logs.to_vec(), search).unwrap();
    lines.filter_map(Result::unwrap).collect()
}

fn texts(logs: &[StoredLog], search: &LogSearch) -> Vec<String> {
    run_search(logs, search).into_iter().map(|line| line.line).collect()
}

/// The lines of an instance, over several blocks. Instances overlap in time, and three lines share each time.
fn lines_of(instance: u64) -> impl Iterator<Item = (u64, String)> {
    (0..4000).map(move |number: u64| {
        let word = if number.is_multiple_of(97) { "Error" } else { "fine" };
        let filler = "x".repeat(usize::try_from(number % 150).unwrap());
        (instance * 10_000 + number / 3 * 20, format!("{instance} {number} {word} {filler}"))
    })
}

#[test]
fn every_search_matches_a_naive_scan() {
    let root = tempfile::tempdir().unwrap();
    let written = |instance| lines_of(instance).map(|(time, text)| (time, text + "\n"));
    let logs = [3, 1, 2].map(|id| store(root.path(), &owner(1, id), 100_003, written(id)));
    let mut all_lines: Vec<_> = (1..=3).flat_map(lines_of).collect();
    all_lines.sort_by_key(|(time, _)| *time);

    for (since, until) in [(0, 99_000), (20_000, 35_001), (36_661, 99_000), (70_000, 99_000)] {
        for (grep, tail) in [("", None), ("error", None), ("", Some(2500)), ("ERROR", Some(7))] {
            let search = LogSearch {
                since: Some(Timestamp(since)),
                until: Some(Timestamp(until)),
                grep: Some(grep.to_owned()).filter(|text| !text.is_empty()),
                tail,
                ..LogSearch::default()
            };
            let expected: Vec<_> = all_lines
                .iter()
                .filter(|(time, text)| (since..until).contains(time) && (grep.is_empty() || text.contains("Error")))
                .map(|(_, text)| text.clone())
                .collect();
            let skipped = tail.map_or(0, |tail| expected.len().saturating_sub(tail as usize));

            assert!(texts(&logs, &search) == expected[skipped..], "{search:?}");
        }
    }
}

#[test]
fn line_is_timestamped_by_its_first_byte() {
    let root = tempfile::tempdir().unwrap();
    let chunks = [(100, "one\ntw"), (200, "o\nthr"), (300, "ee\nfour")].map(|(time, text)| (time, text.to_owned()));
    let log = [store(root.path(), &owner(1, 1), 1000, chunks)];
    let between = |since, until| LogSearch {
        since: Some(Timestamp(since)),
        until: Some(Timestamp(until)),
        ..LogSearch::default()
    };

    assert_eq!(texts(&log, &between(0, 150)), ["one", "two"]);
    assert_eq!(texts(&log, &between(150, 250)), ["three"]);
    assert_eq!(texts(&log, &between(250, 350)), ["four"]);
}

#[test]
fn unterminated_line_is_split_without_losing_text() {
    let root = tempfile::tempdir().unwrap();
    let log = [store(root.path(), &owner(1, 1), 300_000, [(100, "x".repeat(1_000_000))])];

    for tail in [None, Some(100)] {
        let parts = texts(&log, &LogSearch { tail, ..LogSearch::default() });
        assert_eq!(parts.concat().len(), 1_000_000);
    }
}

#[test]
fn a_search_continues_when_its_log_is_rotated_and_moved() {
    let root = tempfile::tempdir().unwrap();
    let written = lines_of(1).map(|(time, text)| (time, text + "\n"));
    let mut log = store(root.path(), &owner(1, 1), 100_000, written);
    let live = log.directory.clone();
    let retained = root.path().join("kept");
    log.moves_to = Some(retained.clone());
    let mut lines = logs::search(vec![log], &LogSearch::default()).unwrap().filter_map(Result::unwrap);
    assert!(lines.next().unwrap().line.starts_with("1 0 "));

    for segment in &logs::segments(&live).unwrap()[..2] {
        segment.remove().unwrap();
    }
    std::fs::rename(live, retained).unwrap();

    assert!(lines.last().unwrap().line.starts_with("1 3999 "));
}

#[test]
fn log_from_an_older_pm_is_identified_by_its_path() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("5/7");
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(logs::segment_path(&directory, 0), b"caf\xe9\r\n").unwrap();
    let logs = StoredLog::for_application(root.path(), owner(5, 7).application).unwrap();

    let lines = run_search(&logs, &LogSearch::default());

    assert_eq!(lines[0].instance, Some(InstanceId(7)));
    assert_eq!(lines[0].line, "caf\u{fffd}");
    assert!(lines[0].time > Timestamp(1_700_000_000_000));
}

#[test]
fn a_copy_has_the_same_lines_and_times() {
    let root = tempfile::tempdir().unwrap();
    let copies = tempfile::tempdir().unwrap();
    let written = lines_of(1).map(|(time, text)| (time, text + "\n"));
    let log = store(root.path(), &owner(1, 1), 100_003, written);

    let mut offset = 0;
    while offset < logs::length(&log.directory).unwrap() {
        let mut chunk = logs::read(&log.directory, offset, 20_000).unwrap();
        let times = logs::times_of_lines(&log.directory, &mut chunk, 85).unwrap();
        assert!(times.0.len() <= 85);
        for _ in 0..2 {
            logs::append_to_copy(copies.path(), &log.owner, &chunk, &times).unwrap();
        }
        offset = chunk.next_offset;
    }

    let copy = StoredLog::for_application(copies.path(), log.owner.application).unwrap();
    let everything = LogSearch::default();
    assert!(run_search(&copy, &everything) == run_search(&[log], &everything));
}

#[test]
fn a_gap_loses_only_its_own_lines() {
    let root = tempfile::tempdir().unwrap();
    let written = (1..=6).map(|number| (number * 100, format!("line {number}\n")));
    let log = [store(root.path(), &owner(1, 1), 12, written)];
    logs::segments(&log[0].directory).unwrap()[1].remove().unwrap();

    for tail in [None, Some(100)] {
        let lines = run_search(&log, &LogSearch { tail, ..LogSearch::default() });
        let lines: Vec<_> = lines.iter().map(|line| (line.time.0, line.line.as_str())).collect();
        assert_eq!(lines, [(100, "line 1"), (200, "line "), (400, "e 4"), (500, "line 5"), (600, "line 6")]);
    }

    let before_gap = logs::read_lines(&log[0].directory, 0, 100).unwrap();
    assert_eq!(before_gap.next_offset, 12);
}

#[test]
fn a_clock_that_was_ahead_hides_no_later_lines() {
    let root = tempfile::tempdir().unwrap();
    let written = [100, 9000, 9100, 9200, 300, 400].map(|time| (time, format!("{time:04}\n")));
    let log = [store(root.path(), &owner(1, 1), 10, written)];
    let search = LogSearch { until: Some(Timestamp(350)), ..LogSearch::default() };

    assert_eq!(texts(&log, &search), ["0100", "0300"]);
}
