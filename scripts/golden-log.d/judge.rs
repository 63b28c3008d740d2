//! Becomes an example of a release's core. It applies the stories on its standard input.
//!
//! `story NAME` begins with an empty state, and `INDEX TIME COMMAND` is an entry. The command is JSON, or MessagePack in
//! hexadecimal digits. The argument chooses what is printed for each entry:
//!
//! - `branches`: the number of branches that it has reached first;
//! - `digests`: its line in a golden log;
//! - `states`: the state after it, as MessagePack in hexadecimal digits.
//!
//! If this release cannot read or apply an entry, it prints `failed` and the reason.

use std::panic::{AssertUnwindSafe, catch_unwind};

use common::digest::Digest;
use common::id::Generation;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{ApplyContext, Command};

fn main() {
    let mode = std::env::args().nth(1).expect("the mode");
    let mut state = State::default();
    for line in std::io::stdin().lines() {
        let line = line.unwrap();
        if line.starts_with("story ") {
            state = State::default();
            continue;
        }
        match catch_unwind(AssertUnwindSafe(|| apply(&mut state, &line, &mode))) {
            Ok(Ok(result)) => println!("{result}"),
            Ok(Err(reason)) => println!("failed to read it: {reason}"),
            Err(_) => println!("failed with a panic"),
        }
    }
}

fn apply(state: &mut State, line: &str, mode: &str) -> Result<String, Box<dyn std::error::Error>> {
    let [index, time, text] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else {
        return Err("an entry has three fields".into());
    };
    let context = ApplyContext {
        index: Generation(index.parse()?),
        now: Timestamp(time.parse()?),
    };

    let reached_before = common::edges::reached();
    let command: Command = if text.starts_with('{') {
        serde_json::from_str(text)?
    } else {
        rmp_serde::from_slice(&from_hex(text)?)?
    };
    let result = state.apply(&command, &context);
    if mode == "branches" {
        return Ok((common::edges::reached() - reached_before).to_string());
    }

    let snapshot = rmp_serde::to_vec_named(state)?;
    if mode == "states" {
        return Ok(to_hex(&snapshot));
    }
    let digest = Digest::of(&snapshot).to_string();
    let digest = &digest[digest.len() - 16..];
    let outcome = if result.is_ok() { "accepted" } else { "refused" };
    let command = to_hex(&rmp_serde::to_vec_named(&command)?);
    Ok(format!("{index} {time} {command} {outcome} {digest}"))
}

fn from_hex(text: &str) -> Result<Vec<u8>, std::num::ParseIntError> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16))
        .collect()
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
