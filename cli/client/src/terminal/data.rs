//! Writes data from the cluster to stdout, and marks an export that has lost its end.
//!
//! A shell keeps the file of `pm service export > FILE` even if `pm` fails, and half of a dump can be a valid dump.

use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::CommandResult;

/// The last line of an incomplete export. It is neither SQL nor a command of Redis, so `pm` refuses to import it.
const INCOMPLETE_MARK: &str =
    "\nINCOMPLETE EXPORT: pm did not receive the rest of the data. Do not import this file.\n";

/// True once stdout has data that has not been marked.
static HAS_DATA: AtomicBool = AtomicBool::new(false);

/// Writes a piece of data. This blocks for as long as the reader pauses.
pub(crate) fn write(bytes: &[u8]) -> io::Result<()> {
    HAS_DATA.fetch_or(!bytes.is_empty(), Ordering::Relaxed);
    let mut stdout = io::stdout().lock();
    stdout.write_all(bytes)?;
    stdout.flush()
}

/// Passes on the result of an export. If it failed after some data was written, the data and the error both say so.
pub(crate) fn mark_if_incomplete(result: CommandResult) -> CommandResult {
    let Err(mut error) = result else { return Ok(()) };
    if !HAS_DATA.swap(false, Ordering::Relaxed) {
        return Err(error);
    }

    // If stdout is what has failed, the error is all that can be reported.
    let mut stdout = io::stdout().lock();
    stdout.write_all(INCOMPLETE_MARK.as_bytes()).and_then(|()| stdout.flush()).unwrap_or_default();

    error.reason.push_str("\nthe data that was written is incomplete: do not use it");
    Err(error)
}
