//! Runs startup and prepare commands: each list in a manifest becomes one bash script.
//!
//! A script stops at its first failing command, and names it. It runs under its own shim, so its output goes to the
//! log that the user reads. Everything that it started is killed when it ends, takes too long or is canceled, even if
//! the heart has died meanwhile.

mod and_lists;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use common::application::{ShellScript, StopSignal};
use common::id::InstanceId;
use common::instance::{Failure, FailureCode};
use common::time::Span;
use host::set_owner;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(crate) use self::and_lists::check_and_lists;
use super::ending::{describe, missing_users, resource_cause};
use super::last_output;
use super::runs::{self, Runs};
use super::shim::{self, Ending, ExitRecord, Lease, LogLimits, ProcessRecord, Secrets, Specification};
use crate::failure::{disk_failure, failure, failure_of};
use crate::sandbox::{Mount, SCRIPT, Sandbox};

/// How long all startup commands of one start may take together.
pub(crate) const STARTUP_TIMEOUT: Span = Span::seconds(600);

/// How long a canceled script may take to end.
const GRACE_PERIOD: Span = Span::seconds(2);

/// How often to try to kill what commands left behind, up to ten seconds each time. A heart that shuts down waits for
/// this.
const KILL_TRIES: usize = 3;

/// Comes before the commands: stops at the first failure, even in a pipe, and names the command.
///
/// This does not use xtrace, because commands may contain secrets. [`check_and_lists`] sets `pm__failed`.
///
/// With `+h`, bash does not remember where programs are, so `python` is that of a virtual environment once it exists.
/// The function keeps `hash` working, which would otherwise fail.
const PRELUDE: &str = r#"set -eE +h -o pipefail; hash() (set -h; builtin hash "$@" || exit)
trap 'pm__status=$?; [[ $BASH_COMMAND = pm__failed=* ]] || pm__failed=$BASH_COMMAND
printf "paasmaker: this command ended with status %s: %s\n" "$pm__status" "$pm__failed" >&2' ERR
"#;

/// The prelude for images, many of which have no bash.
const IMAGE_PRELUDE: &str = "set -e\n";

/// `environment_file FILE…`, for all scripts: writes the variables to files for programs that read them there, as JSON
/// (which is also YAML) or as lines for a shell.
const ENVIRONMENT_FILE: &str = include_str!("script/environment_file.sh");

/// The command of a script that only executes its arguments. Images run them directly, because some have no shell.
pub(crate) const EXECUTE: &str = "exec \"$@\"";

/// Scripts to run, and their environment.
#[derive(Debug)]
pub(crate) struct Scripts<'a> {
    /// The scripts, in order.
    pub(crate) scripts: &'a [ShellScript],
    /// The arguments `$1` and so on.
    pub(crate) arguments: Vec<String>,
    /// The instance; 0 for a build.
    pub(crate) instance: InstanceId,
    /// The run directory of the shim.
    pub(crate) run_directory: PathBuf,
    /// The working directory.
    pub(crate) directory: PathBuf,
    /// All variables of the scripts, except secrets.
    pub(crate) environment: BTreeMap<String, String>,
    /// The secret variables, which are never written to disk.
    pub(crate) secrets: Secrets,
    /// The directory for the scripts' output.
    pub(crate) log_directory: PathBuf,
    /// How much output to keep.
    pub(crate) log_limits: LogLimits,
    /// How long the scripts may take together.
    pub(crate) limit: Span,
    /// The code of the failure if a command fails.
    pub(crate) code: FailureCode,
    /// The lease of an exclusive instance; none for other instances and builds.
    pub(crate) lease: Option<Lease>,
    /// The sandbox of the commands; none on a node without sandboxes.
    pub(crate) sandbox: Option<Sandbox>,
}

impl Scripts<'_> {
    /// Runs all scripts. Everything that they started has ended when this returns.
    pub(crate) async fn run(&self, runs: &Runs, cancelled: &CancellationToken) -> Result<(), Failure> {
        let deadline = Instant::now() + self.limit.duration();
        let log_start = shim::log::length(&self.log_directory).unwrap_or(0);

        for script in self.scripts {
            if let Err(mut failure) = self.run_one(script, runs, deadline, cancelled).await {
                failure.output_tail = last_output::since(&self.log_directory, log_start);
                if let Some(cause) = missing_users(self.sandbox.as_ref(), &failure.output_tail) {
                    failure.message = format!("{}: {cause}", failure.message);
                }
                return Err(failure);
            }
        }
        Ok(())
    }

    async fn run_one(
        &self,
        script: &ShellScript,
        runs: &Runs,
        deadline: Instant,
        cancelled: &CancellationToken,
    ) -> Result<(), Failure> {
        let specification = self.specification(script)?;
        let process = runs.launch(specification, self.run_directory.clone()).await?;

        let interruption = tokio::select! {
            () = self.wait_for_end(&process) => None,
            () = cancelled.cancelled() => {
                Some(failure(FailureCode::Aborted, "the commands were canceled"))
            }
            () = tokio::time::sleep_until(deadline) => {
                let text = format!("the commands took longer than {}", self.limit);
                Some(failure(self.code, text))
            }
        };

        match interruption {
            None => self.check_exit(),
            Some(failure) => {
                self.stop(&process).await;
                Err(failure)
            }
        }
    }

    fn specification(&self, script: &ShellScript) -> Result<Specification, Failure> {
        let path = self.run_directory.join("script.sh");
        let user = self.sandbox.as_ref().and_then(Sandbox::process_user);
        let has_image = self.sandbox.as_ref().is_some_and(|sandbox| sandbox.image.is_some());
        let is_direct = has_image && script.commands == [EXECUTE];
        let prelude = if has_image { IMAGE_PRELUDE } else { PRELUDE };
        std::fs::create_dir_all(&self.run_directory)
            .and_then(|()| write_script(&path, &text(prelude, script)))
            .and_then(|()| set_owner(&path, user))
            .map_err(disk_failure("write the script"))?;

        let mut sandbox = self.sandbox.clone();
        let script_path = match &mut sandbox {
            Some(sandbox) => {
                sandbox.mounts.push(Mount::read(path, SCRIPT));
                SCRIPT.to_owned()
            }
            None => path.to_string_lossy().into_owned(),
        };

        let shell = if has_image { "/bin/sh" } else { "bash" };
        let mut arguments = if is_direct { Vec::new() } else { vec![shell.to_owned(), script_path] };
        arguments.extend_from_slice(&self.arguments);

        Ok(Specification {
            instance: self.instance,
            arguments,
            environment: self.environment.clone(),
            secrets: self.secrets.clone(),
            streams: None,
            directory: self.directory.clone(),
            stop_signal: StopSignal::Term,
            grace: GRACE_PERIOD,
            task_grace: None,
            log_directory: self.log_directory.clone(),
            log_limits: self.log_limits,
            lease: self.lease.clone(),
            sandbox,
        })
    }

    /// Waits until a script has ended. If its shim left no record, kills what is left.
    async fn wait_for_end(&self, process: &ProcessRecord) {
        runs::wait(&process.shim).await;
        if !matches!(ExitRecord::read(&self.run_directory), Ok(Some(_))) {
            self.kill().await;
        }
    }

    async fn stop(&self, process: &ProcessRecord) {
        runs::request_stop(process);
        let timeout = GRACE_PERIOD.duration() + crate::instances::local::KILL_MARGIN.duration();
        if tokio::time::timeout(timeout, self.wait_for_end(process)).await.is_err() {
            self.kill().await;
        }
    }

    async fn kill(&self) {
        runs::ensure_killed(&self.run_directory, self.instance, KILL_TRIES).await;
    }

    fn check_exit(&self) -> Result<(), Failure> {
        let record = ExitRecord::read(&self.run_directory).map_err(|error| failure_of(FailureCode::Disk, &error))?;
        if record.as_ref().is_some_and(|record| record.cut_off) {
            return Err(failure(
                FailureCode::Aborted,
                "the commands were stopped, because this node lost its connection to the pacemakers",
            ));
        }

        let ending = record.as_ref().map(|record| &record.ending);
        if ending == Some(&Ending::Exited { code: 0 }) {
            return Ok(());
        }

        let subject = match self.code {
            FailureCode::Exited => "it",
            _ => "the script",
        };
        let mut text = format!("{subject} {}", describe(ending));
        if let Some(cause) = resource_cause(&self.run_directory, record.as_ref()) {
            text.push_str(&format!(": {cause}"));
        }
        Err(failure(self.code, text))
    }
}

/// Writes a script that only its user may read: commands may contain secrets.
fn write_script(path: &Path, text: &str) -> io::Result<()> {
    host::create_private(path)?.write_all(text.as_bytes())
}

fn text(prelude: &str, script: &ShellScript) -> String {
    let mut text = if prelude == PRELUDE { format!("{ENVIRONMENT_FILE}{prelude}") } else { prelude.to_owned() };
    for command in &script.commands {
        writeln!(text, "{command}").expect("writing to a String cannot fail");
    }
    text
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;
    use std::process::Command;

    use super::*;

    fn run(commands: &[&str]) -> (bool, String) {
        let script = ShellScript { commands: commands.iter().map(|line| (*line).to_owned()).collect() };
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("script.sh");
        write_script(&path, &text(PRELUDE, &script)).unwrap();
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);

        let output = Command::new("bash").arg(&path).output().unwrap();
        let mut printed = String::from_utf8(output.stdout).unwrap();
        printed.push_str(&String::from_utf8(output.stderr).unwrap());
        (output.status.success(), printed)
    }

    #[test]
    fn installed_program_replaces_the_program_that_ran_before() {
        let (is_success, output) = run(&[
            r#"cd "${0%/*}"; PATH=$PWD:$PATH; uname >/dev/null"#,
            "echo 'echo installed' >uname; chmod +x uname; uname",
            "hash -r; hash ls; hash absent-program 2>/dev/null || echo absent",
        ]);

        assert!(is_success, "{output}");
        assert_eq!(output, "installed\nabsent\n");
    }

    #[test]
    fn commands_share_one_shell() {
        let (is_success, output) = run(&["cd /usr", "name=value", "echo \"$PWD $name\""]);

        assert!(is_success);
        assert_eq!(output, "/usr value\n");
    }

    #[test]
    fn environment_file_escapes_values_for_json_and_the_shell() {
        let directory = tempfile::tempdir().unwrap();
        let dir = directory.path().display();
        let value = "a \"b\" 'c' \\d\n$(e)\tf\u{1b} ä";
        let quoted = value.replace('\'', r"'\''");

        let (is_success, output) = run(&[
            &format!("export VALUE='{quoted}' name=shop"),
            &format!("environment_file {dir}/conf/a.json {dir}/a.conf"),
            &format!("stat -c %a {dir}/conf/a.json"),
            &format!("env -i bash -c '. {dir}/a.conf; printf \"<%s>\" \"$VALUE\"'"),
        ]);

        assert!(is_success, "{output}");
        assert_eq!(output, format!("600\n<{value}>"));
        let written = std::fs::read_to_string(directory.path().join("conf/a.json")).unwrap();
        let written: serde_json::Value = serde_json::from_str(&written).unwrap();
        assert_eq!(written["VALUE"], value);
        assert_eq!(written["name"], "shop");
    }

    #[test]
    fn failure_before_and_is_reported_with_its_command() {
        let (_, output) = run(&[&check_and_lists("true && sh -c 'exit 3' && echo b")]);

        assert_eq!(output, "paasmaker: this command ended with status 3: sh -c 'exit 3'\n");
    }

    #[test]
    fn failure_inside_a_pipeline_fails_the_script() {
        assert!(!run(&["false | true"]).0);
    }

    #[test]
    fn script_stops_at_the_first_failing_command_and_reports_it() {
        let (is_success, output) = run(&["echo one", "false || true", "ls /absent/x", "echo two"]);

        assert!(!is_success);
        assert!(output.starts_with("one\n"));
        assert!(output.contains("ended with status 2: ls /absent/x"), "{output}");
        assert!(!output.contains("two"));
    }
}
