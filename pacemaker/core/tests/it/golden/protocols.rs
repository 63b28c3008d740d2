//! The golden log of each closed protocol: it must give the states that the released programs gave, for ever.
//!
//! `scripts/golden-log` has recorded the logs with the code of each release. `README.md` in this folder describes their
//! format.

use std::collections::BTreeSet;

use common::digest::Digest;
use common::id::Generation;
use common::protocol::ProtocolVersion;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{ApplyContext, Command};

/// The newest protocol that has been released.
const LAST_CLOSED: u32 = 7;

/// A log that begins with an empty state.
struct Story {
    name: String,
    entries: Vec<Entry>,
}

struct Entry {
    /// The number of its line in the file.
    line: usize,
    context: ApplyContext,
    /// The command as the release has encoded it.
    encoded: Vec<u8>,
    is_accepted: bool,
    /// The end of the digest of the state after this entry.
    digest: String,
}

impl Entry {
    fn parse(line: usize, text: &str) -> Self {
        let [index, time, command, outcome, digest] = text.split(' ').collect::<Vec<_>>()[..] else {
            panic!("an entry has five fields: {text}");
        };
        Self {
            line,
            context: ApplyContext { index: Generation(index.parse().unwrap()), now: Timestamp(time.parse().unwrap()) },
            encoded: data_encoding::HEXLOWER.decode(command.as_bytes()).unwrap(),
            is_accepted: outcome == "accepted",
            digest: digest.to_owned(),
        }
    }

    fn command(&self) -> Command {
        rmp_serde::from_slice(&self.encoded).unwrap()
    }
}

#[expect(clippy::disallowed_methods, reason = "the logs are files")]
fn stories(protocol: u32) -> Vec<Story> {
    let path = format!("{}/tests/it/golden/protocol-{protocol}.log.zst", env!("CARGO_MANIFEST_DIR"));
    let compressed = std::fs::read(path).unwrap();
    let text = String::from_utf8(zstd::decode_all(compressed.as_slice()).unwrap()).unwrap();

    let mut stories: Vec<Story> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        match line.strip_prefix("story ") {
            Some(name) => stories.push(Story { name: name.to_owned(), entries: Vec::new() }),
            None => stories.last_mut().unwrap().entries.push(Entry::parse(number, line)),
        }
    }
    stories
}

/// The lines of a log that `never-logged.txt` lists.
fn never_logged(protocol: u32) -> BTreeSet<usize> {
    let prefix = format!("{protocol}: ");
    let lists = include_str!("never-logged.txt").lines().filter_map(|line| line.strip_prefix(&prefix));
    lists.flat_map(str::split_whitespace).map(|number| number.parse().unwrap()).collect()
}

fn replay(protocol: u32) {
    let never_logged = never_logged(protocol);
    for Story { name, entries } in stories(protocol) {
        let mut state = State::default();
        for (position, entry) in (1..).zip(entries) {
            let command = entry.command();
            assert!(command.needs().is_none(), "entry {position} of `{name}` now needs a later protocol: {command:?}");
            if never_logged.contains(&entry.line) {
                assert!(!entry.is_accepted, "entry {position} of `{name}` was accepted, so it must be replayed");
                continue;
            }

            let outcome = state.apply(&command, &entry.context);

            let digest = Digest::of(&rmp_serde::to_vec_named(&state).unwrap());
            assert!(
                outcome.is_ok() == entry.is_accepted && digest.as_str().ends_with(&entry.digest),
                "entry {position} of `{name}` has another result than in released programs: \
                 {command:?} gave {outcome:?}"
            );
            assert!(
                rmp_serde::to_vec_named(&command).unwrap() == entry.encoded,
                "entry {position} of `{name}` is not encoded as in released programs: {command:?}"
            );
        }
    }
}

/// The name of a command in the log. A command with an idempotency key also counts as the command inside it.
fn names(command: &Command) -> Vec<String> {
    let encoded = serde_json::to_value(command).unwrap();
    let mut names = Vec::from_iter(encoded.as_object().unwrap().keys().cloned());
    if let Command::Once(once) = command {
        names.extend(self::names(&once.command));
    }
    names
}

/// The names of all commands that today's program can read. Serde lists them when it meets an unknown one.
fn all_names() -> BTreeSet<String> {
    let error = serde_json::from_str::<Command>(r#"{"?": null}"#).unwrap_err().to_string();
    let (_, expected) = error.split_once("expected one of").unwrap();
    expected.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn each_closed_protocol_has_a_log() {
    assert_eq!(LAST_CLOSED + 1, ProtocolVersion::CURRENT.0);
}

mod gate {
    use super::*;

    /// Commands of the open protocol. They get their log when it is closed.
    const NEW_COMMANDS: [&str; 20] = [
        "RevealCredentials",
        "PurgeAssets",
        "AcceptLosses",
        "RecordRescueFailure",
        "RecordPullRequest",
        "StepTemplate",
        "FailServices",
        "ForgetBucket",
        "KeepAndDelete",
        "KeepInPlace",
        "RequireSecondFactor",
        "RecordInstaller",
        "RestartServer",
        "RollbackTo",
        "SealStoredSecrets",
        "SetRehearsalLogin",
        "StartBaseline",
        "StepExchange",
        "StepReleaseBackup",
        "StopWorkers",
    ];

    #[test]
    fn every_command_is_in_the_log_of_its_first_protocol_and_of_all_later_ones() {
        let mut logged = BTreeSet::new();
        for protocol in 1..=LAST_CLOSED {
            let (accepted, refused): (Vec<Entry>, Vec<Entry>) =
                stories(protocol).into_iter().flat_map(|story| story.entries).partition(|entry| entry.is_accepted);
            let [accepted, refused] = [accepted, refused]
                .map(|entries| BTreeSet::from_iter(entries.iter().flat_map(|entry| names(&entry.command()))));

            let missing = Vec::from_iter(logged.difference(&accepted));
            assert!(missing.is_empty(), "the log of protocol {protocol} lacks {missing:?}");
            assert_eq!(refused, accepted, "each command of protocol {protocol} is both refused and accepted");
            logged = accepted;
        }

        logged.extend(NEW_COMMANDS.map(str::to_owned));
        let readable = all_names();
        let missing = Vec::from_iter(readable.difference(&logged));
        assert!(readable.len() > 100 && missing.is_empty(), "no golden log has {missing:?}");
    }

    #[test]
    fn log_of_protocol_1_replays_to_the_released_states() {
        replay(1);
    }

    #[test]
    fn log_of_protocol_2_replays_to_the_released_states() {
        replay(2);
    }

    #[test]
    fn log_of_protocol_3_replays_to_the_released_states() {
        replay(3);
    }

    #[test]
    fn log_of_protocol_4_replays_to_the_released_states() {
        replay(4);
    }

    #[test]
    fn log_of_protocol_5_replays_to_the_released_states() {
        replay(5);
    }

    #[test]
    fn log_of_protocol_6_replays_to_the_released_states() {
        replay(6);
    }

    #[test]
    fn log_of_protocol_7_replays_to_the_released_states() {
        replay(7);
    }
}
