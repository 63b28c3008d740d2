//! Prints the output of a job and its parts.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use common::id::JobId;

use crate::connection::Connection;

/// The time between two requests to a cluster that does not respond, and between two reads of the parts' output.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The output of a job's commands, shown line by line.
pub(super) struct JobOutput<'a> {
    connection: &'a Connection,
    job: JobId,
    offset: Cell<u64>,
    /// The beginning of a line whose end has not arrived yet.
    partial: RefCell<Vec<u8>>,
    /// The last line that was printed and not empty.
    pub(super) last: RefCell<Option<String>>,
}

/// The longest line that is not split.
const LINE_MAX_BYTES: usize = 16 * 1024;

impl<'a> JobOutput<'a> {
    pub(super) fn new(connection: &'a Connection, job: JobId) -> Self {
        Self { connection, job, offset: Cell::new(0), partial: RefCell::new(Vec::new()), last: RefCell::new(None) }
    }

    /// Prints output as it arrives, and never returns: `follow_steps` notices the end of the job.
    pub(super) async fn stream(&self) {
        // After a failure, `rest` reads from the same offset again, and reports what is still missing.
        while matches!(self.read_chunk(true).await, Ok(false)) {}
        std::future::pending::<()>().await;
    }

    /// Prints the rest of the output once the job has ended.
    pub(super) async fn print_remaining(&self) {
        let outcome = loop {
            match self.read_chunk(false).await {
                Ok(false) => {}
                outcome => break outcome,
            }
        };

        let partial = self.partial.take();
        if !partial.is_empty() {
            self.show(&partial);
        }

        // Some jobs have no log, only steps, and a user may follow a job without the right to read its log.
        if !outcome.as_ref().is_err_and(|error| error.status() == Some(403)) {
            self.connection.optional(outcome, &format!("read all output of job {}", self.job));
        }
    }

    /// Reads and prints a chunk of the log. Returns true at the end.
    async fn read_chunk(&self, follow: bool) -> Result<bool, pacemaker_client::Error> {
        let client = &self.connection.client;
        match client.job_log(self.job, self.offset.get(), follow).await {
            Ok(chunk) => {
                self.offset.set(chunk.next_offset);
                self.push(&chunk.bytes);
                Ok(chunk.is_end || (!follow && chunk.bytes.is_empty()))
            }
            Err(error) if follow && error.is_unreachable() => {
                host::delay(RETRY_INTERVAL).await;
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    fn push(&self, bytes: &[u8]) {
        let mut partial = self.partial.borrow_mut();
        partial.extend_from_slice(bytes);
        while let Some(end) = partial.iter().position(|byte| *byte == b'\n') {
            self.show(&partial[..end]);
            partial.drain(..=end);
        }
        if partial.len() > LINE_MAX_BYTES {
            self.show(&partial);
            partial.clear();
        }
    }

    fn show(&self, line: &[u8]) {
        let line = host::render_line(line);
        self.connection.inform(&format!("    | {line}"));
        if !line.trim().is_empty() {
            self.last.replace(Some(line));
        }
    }
}

/// The output of a job's parts, which have logs of their own.
pub(super) struct Parts<'a> {
    connection: &'a Connection,
    outputs: RefCell<Vec<Rc<JobOutput<'a>>>>,
}

impl<'a> Parts<'a> {
    pub(super) fn new(connection: &'a Connection) -> Self {
        Self { connection, outputs: RefCell::default() }
    }

    /// Adds the parts that are new among the job's `parts`.
    pub(super) fn update(&self, parts: &[JobId]) {
        let mut outputs = self.outputs.borrow_mut();
        let new_parts = parts.iter().skip(outputs.len());
        outputs.extend(new_parts.map(|part| Rc::new(JobOutput::new(self.connection, *part))));
    }

    /// Prints output as it arrives, and never returns.
    pub(super) async fn stream(&self) {
        loop {
            host::delay(RETRY_INTERVAL).await;
            let outputs = self.outputs.borrow().clone();
            for output in outputs {
                // The next round tries again, and `rest` reports a failure that lasts.
                output.read_chunk(false).await.ok();
            }
        }
    }

    /// Prints the rest once the job has ended.
    pub(super) async fn print_remaining(&self) {
        for output in self.outputs.take() {
            output.print_remaining().await;
        }
    }
}
