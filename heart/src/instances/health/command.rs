//! Runs the health check of an image: a command in the instance's sandbox.

use std::fs::File;
use std::io::{self, Read as _};
use std::time::Duration;

use common::application::StopSignal;
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::pipe::{PipeFlags, pipe_with};

use crate::machine::directories::WorkDirectory;
use crate::process::ending::describe;
use crate::process::runs::{self, Runs};
use crate::process::shim::{Ending, ExitRecord, Secrets, Specification, Streams};
use crate::records;

/// The size of the pipe for the output, which is read at the end. Checks with `curl` print a whole page.
const OUTPUT_MAX_BYTES: usize = 1 << 20;

/// The bytes of output that are read to explain a failure.
const READ_BYTES: u64 = 4096;

/// The command of a health check.
#[derive(Clone, Debug)]
pub(super) struct CommandProbe {
    pub(super) arguments: Vec<String>,
    pub(super) directory: WorkDirectory,
    pub(super) runs: Runs,
}

/// A command that did not succeed.
pub(super) struct CommandFailure {
    /// How the command ended, such as "did not end in time".
    pub(super) ending: String,
    /// The beginning of its output.
    pub(super) output: Vec<u8>,
}

impl CommandProbe {
    /// Runs the command once.
    pub(super) async fn run(&self, secrets: &Secrets, timeout: Duration) -> Result<(), CommandFailure> {
        let not_started =
            |reason: String| CommandFailure { ending: format!("could not run: {reason}"), output: Vec::new() };
        let (streams, output) = open_streams().map_err(|error| not_started(error.to_string()))?;
        let instance_spec = Specification::for_running_instance(&self.directory).await;
        let specification = Specification {
            arguments: self.arguments.clone(),
            secrets: secrets.clone(),
            streams: Some(streams),
            stop_signal: StopSignal::Kill,
            ..instance_spec.ok_or_else(|| not_started("the instance has ended".to_owned()))?
        };

        let process = self
            .runs
            .launch(specification, self.directory.health_run())
            .await
            .map_err(|failure| not_started(failure.message))?;
        if tokio::time::timeout(timeout, runs::wait(&process.shim)).await.is_err() {
            runs::request_stop(&process);
            runs::wait(&process.shim).await;
            return Err(CommandFailure { ending: "did not end in time".to_owned(), output: Vec::new() });
        }

        let ending = records::read_with(&self.directory.health_run(), ExitRecord::read)
            .ok()
            .flatten()
            .map(|record| record.ending);
        if ending == Some(Ending::Exited { code: 0 }) {
            return Ok(());
        }

        let mut prefix = Vec::new();
        // The pipe does not block, so this also ends if a process has kept it open.
        output.take(READ_BYTES).read_to_end(&mut prefix).ok();
        Err(CommandFailure { ending: describe(ending.as_ref()), output: prefix })
    }
}

/// The streams of the command, and our end of its output.
fn open_streams() -> io::Result<(Streams, File)> {
    let (ours, theirs) = pipe_with(PipeFlags::CLOEXEC)?;
    fcntl_setfl(&ours, OFlags::NONBLOCK)?;
    // An ordinary user may have used up the memory for pipes. The default size is enough for most checks.
    rustix::pipe::fcntl_setpipe_size(&ours, OUTPUT_MAX_BYTES).ok();
    let stdio = [File::open("/dev/null")?.into(), theirs.try_clone()?, theirs];
    Ok((Streams::new(stdio, false), ours.into()))
}
