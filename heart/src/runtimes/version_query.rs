//! Asks a program for its version.
//!
//! A query outlives the search that gave up waiting for it, and the next search continues to wait. So a program that is
//! always slow is found too, and a program that hangs is started only once.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::time::Instant;

use libc::SIGKILL;
use parking_lot::{Condvar, Mutex};

/// The queries of searches that are not complete yet, by program.
static PENDING_QUERIES: Mutex<BTreeMap<PathBuf, Arc<VersionQuery>>> = Mutex::new(BTreeMap::new());

/// One run of a program that prints its version.
#[derive(Default)]
pub(super) struct VersionQuery {
    program: PathBuf,
    result: Mutex<Option<io::Result<Output>>>,
    finished: Condvar,
}

impl VersionQuery {
    /// Starts the program, unless an earlier query is pending.
    pub(super) fn start(program: &Path, flag: &str) -> Arc<Self> {
        let mut pending = PENDING_QUERIES.lock();
        Arc::clone(pending.entry(program.to_owned()).or_insert_with(|| {
            let mut command = Command::new(program);
            command.arg(flag).stdin(Stdio::null());
            let query = Arc::new(Self { program: program.to_owned(), ..Self::default() });
            let shared = Arc::clone(&query);
            std::thread::spawn(move || {
                let result = command.output();
                *shared.result.lock() = Some(result);
                shared.finished.notify_all();
            });
            query
        }))
    }

    /// Makes the next search start the program again.
    pub(super) fn forget(program: &Path) {
        PENDING_QUERIES.lock().remove(program);
    }

    /// The output, which is empty for a broken program. None if the machine lacked the time or the memory for it.
    pub(super) fn output(&self, deadline: Instant) -> Option<String> {
        let mut guard = self.result.lock();
        while guard.is_none() && !self.finished.wait_until(&mut guard, deadline).timed_out() {}
        let output = match guard.as_ref()? {
            Ok(output) if output.status.signal() == Some(SIGKILL) => None,
            Ok(output) => Some(String::from_utf8_lossy(&output.stdout).into_owned()),
            Err(error) => {
                tracing::warn!(program = %self.program.display(), %error, "could not ask a program for its version");
                let shortages = [ErrorKind::OutOfMemory, ErrorKind::WouldBlock];
                (!shortages.contains(&error.kind())).then(String::new)
            }
        };

        if output.is_none() {
            Self::forget(&self.program);
        }
        output
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// S3
    #[test]
    fn late_answer_reaches_the_next_search() {
        let directory = tempfile::tempdir().unwrap();
        let cat = Path::new("/bin/cat");
        let pipe = directory.path().join("pipe");
        let created = Command::new("mkfifo").arg(&pipe).status().unwrap();
        assert!(created.success());
        let ask = |limit: Duration| VersionQuery::start(cat, pipe.to_str().unwrap()).output(Instant::now() + limit);

        let early = ask(Duration::ZERO);
        std::fs::write(&pipe, "1.2.3").unwrap();
        let late = ask(Duration::from_secs(30));

        assert_eq!((early, late.as_deref()), (None, Some("1.2.3")));
    }
}
