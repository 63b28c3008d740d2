//! Becomes a module of a release's core. `State::apply` calls it, and it writes the commands of each test to a file in
//! the directory `$GOLDEN_RECORDINGS`.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use crate::State;
use crate::command::{ApplyContext, Command};

/// The entries after which a test is ended. Simulations would write millions.
const ENTRIES_MAX: usize = 400;

thread_local! {
    /// Each test runs in a thread with its name.
    static FILE: RefCell<Option<File>> = const { RefCell::new(None) };
    static ENTRIES: Cell<usize> = const { Cell::new(0) };
    static IS_APPLYING: Cell<bool> = const { Cell::new(false) };
}

/// Lasts until the outermost `apply` returns: a command inside another one is not an entry of the log.
pub(crate) struct Applying;

impl Drop for Applying {
    fn drop(&mut self) {
        IS_APPLYING.set(false);
    }
}

pub(crate) fn record(state: &State, command: &Command, context: &ApplyContext) -> Option<Applying> {
    let directory = std::env::var_os("GOLDEN_RECORDINGS")?;
    if IS_APPLYING.get() {
        return None;
    }
    ENTRIES.set(ENTRIES.get() + 1);
    assert!(ENTRIES.get() <= ENTRIES_MAX, "the recording is long enough");

    let thread = std::thread::current();
    let test = thread.name().unwrap_or("unnamed");
    let mut text = String::new();
    if *state == State::default() {
        text += &format!("story {test}\n");
    }
    text += &format!("{} {} ", context.index.0, context.now.0);
    text.extend(
        rmp_serde::to_vec_named(command)
            .unwrap()
            .iter()
            .map(|byte| format!("{byte:02x}")),
    );

    FILE.with_borrow_mut(|file| {
        let file = file.get_or_insert_with(|| File::create(Path::new(&directory).join(test)).unwrap());
        writeln!(file, "{text}").unwrap();
    });
    IS_APPLYING.set(true);
    Some(Applying)
}
