//! The passes of a move, as lines of JSON from one machine to another. The bytes of a block follow its line.
//!
//! The receiver prints a line when it has the first passes on its disk. The leader then stops the application, and
//! ends the sender's input, which starts the last pass.

use std::io::{self, BufRead, Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::assembly::Assembly;
use super::tracker::Tracker;
use super::{BLOCK_BYTES, Block, Entry, Freeze};
use crate::directory::archive::Part;
use crate::directory::kept::sync;

#[derive(Serialize, Deserialize)]
enum Message {
    /// Changed bytes, and their length.
    Block(Block, u64),
    CaughtUp,
    Entry(Entry),
    End,
}

pub(in crate::directory) fn send(
    parts: Vec<Part>,
    mut input: impl Read,
    mut output: impl Write,
) -> io::Result<()> {
    let mut tracker = Tracker::new(parts);
    tracker.catch_up(&mut |block, bytes| write_block(&mut output, block, bytes))?;
    write(&mut output, &Message::CaughtUp)?;
    output.flush()?;
    io::copy(&mut input, &mut io::sink())?;
    // The instances have stopped, so this only concerns one-off commands. A move does not fail because of them.
    let freeze = Freeze::begin();
    let entries = tracker.pass(&mut |block, bytes| write_block(&mut output, block, bytes))?;
    drop(freeze);
    for message in entries
        .into_iter()
        .map(Message::Entry)
        .chain([Message::End])
    {
        write(&mut output, &message)?;
    }
    output.flush()
}

/// Creates `target`. Fails if the input is incomplete.
pub(in crate::directory) fn receive(
    target: &Path,
    mut input: impl BufRead,
    mut output: impl Write,
) -> io::Result<()> {
    let assembly = Assembly::new(target)?;
    let (mut entries, mut bytes) = (Vec::new(), Vec::new());
    loop {
        bytes.clear();
        if input.read_until(b'\n', &mut bytes)? == 0 {
            return Err(io::Error::other("the other machine stopped sending"));
        }
        match serde_json::from_slice(&bytes)? {
            Message::Block(block, length) => {
                bytes.clear();
                input
                    .by_ref()
                    .take(length.min(BLOCK_BYTES))
                    .read_to_end(&mut bytes)?;
                assembly.write(block, &bytes)?;
            }
            Message::CaughtUp => {
                sync(target)?;
                write(&mut output, &Message::CaughtUp)?;
                output.flush()?;
            }
            Message::Entry(entry) => entries.push(entry),
            // The input only ends if the sender has also flushed its own disk.
            Message::End => {
                return input
                    .read_to_end(&mut bytes)
                    .and_then(|_| assembly.finish(&entries));
            }
        }
    }
}

fn write_block(output: &mut impl Write, block: Block, bytes: &[u8]) -> io::Result<()> {
    write(output, &Message::Block(block, bytes.len() as u64))?;
    output.write_all(bytes)
}

fn write(output: &mut impl Write, message: &Message) -> io::Result<()> {
    writeln!(output, "{}", serde_json::to_string(message)?)
}
