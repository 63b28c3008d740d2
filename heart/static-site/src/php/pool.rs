//! The PHP processes: each instance has one `php-fpm`, which runs as long as the instance.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::time::Instant;

use super::exchange::upload_limit;
use crate::SESSIONS_VARIABLE;

/// The number of concurrent pages, unless `WEB_CONCURRENCY` is set. Idle processes end after a minute.
const DEFAULT_PROCESS_COUNT: u32 = 10;
/// How long `php-fpm` may take until it listens.
const START_LIMIT: Duration = Duration::from_secs(15);
/// How many levels of directories are searched for short tags.
const SEARCH_DEPTH: u8 = 8;
/// The endings of files that PHP may run or include.
const SCRIPT_EXTENSIONS: [&str; 4] = ["php", "phtml", "inc", "tpl"];
/// Settings for which PHP's defaults are too strict or too lax for a server. A `.user.ini` next to the scripts takes
/// precedence.
const SETTINGS: [&str; 6] = [
    // Avoids duplicate and split lines, because the process manager already forwards the output.
    "fastcgi.logging=0",
    // Debian turns this off, and uses a cron job instead, which does not run here.
    "session.gc_probability=1",
    "display_errors=0",
    "log_errors=1",
    "expose_php=0",
    // By default, PHP keeps running the old code of a changed script for two seconds. An installer that has rewritten
    // the settings would then be followed by a page that leads back to it.
    "opcache.revalidate_freq=0",
];

/// A running `php-fpm`, and its directory.
#[derive(Debug)]
pub(in super::super) struct Pool {
    child: Child,
    directory: PathBuf,
}

impl Pool {
    /// Starts `php-fpm`. Returns when it accepts requests.
    pub(in super::super) async fn start(fpm: &Path, project: &Path) -> io::Result<Self> {
        let temporary = std::env::temp_dir();
        let directory = temporary.join(format!("php-fpm-{}", std::process::id()));
        // A killed process with the same PID may have left the directory behind.
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        DirBuilder::new().mode(0o700).create(&directory)?;

        let configuration = directory.join("php-fpm.conf");
        let version = Command::new(fpm).args(["-n", "-v"]).output().await?;
        fs::write(&configuration, settings(&directory, &String::from_utf8_lossy(&version.stdout)))?;

        let mut command = Command::new(fpm);
        command.args(["--nodaemonize", "--force-stderr", "--fpm-config"]);
        command.arg(&configuration);
        if is_root() {
            command.arg("--allow-to-run-as-root");
        }

        let session_directory = std::env::var_os(SESSIONS_VARIABLE).map_or(temporary, PathBuf::from);
        let sessions = format!("session.save_path={}", session_directory.display());
        // Without this setting, visitors would see the source of files that use short tags.
        let short_tags = uses_short_tags(project, SEARCH_DEPTH).then_some("short_open_tag=1");
        let limit = upload_limit();
        let limit = if limit.is_multiple_of(1 << 20) { format!("{}M", limit >> 20) } else { limit.to_string() };
        let [file_limit, body_limit] = ["upload_max_filesize", "post_max_size"].map(|name| format!("{name}={limit}"));
        for setting in SETTINGS.into_iter().chain([&*sessions, &file_limit, &body_limit]).chain(short_tags) {
            command.args(["-d", setting]);
        }

        // php-fpm gets its own process group, because a signal to our group would interrupt running requests.
        let child = command.process_group(0).kill_on_drop(true).spawn()?;
        let mut pool = Self { child, directory };
        pool.wait_until_listening().await?;
        Ok(pool)
    }

    /// The socket for requests.
    pub(super) fn socket(&self) -> PathBuf {
        self.directory.join("php.sock")
    }

    #[expect(clippy::disallowed_methods, reason = "there is no event for another program starting to listen")]
    async fn wait_until_listening(&mut self) -> io::Result<()> {
        let deadline = Instant::now() + START_LIMIT;
        while UnixStream::connect(self.socket()).await.is_err() {
            if let Some(status) = self.child.try_wait()? {
                return Err(io::Error::other(format!("it ended with {status}")));
            }
            if Instant::now() > deadline {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "it does not accept requests"));
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Stops `php-fpm` after its scripts have finished, including what they do after the response. There is no time
    /// limit here, because the supervisor has one.
    pub(in super::super) async fn stop(mut self) {
        let process = self.child.id().and_then(|id| i32::try_from(id).ok());
        if let Some(process) = process.and_then(rustix::process::Pid::from_raw)
            && rustix::process::kill_process(process, rustix::process::Signal::QUIT).is_ok()
        {
            // Only the end of the process matters, not its status.
            drop(self.child.wait().await);
        }
    }

    /// Waits until `php-fpm` ends unexpectedly.
    pub(in super::super) async fn ended(&mut self) -> io::Error {
        match self.child.wait().await {
            Ok(status) => io::Error::other(format!("it ended with {status}")),
            Err(error) => error,
        }
    }
}

/// Removes the settings.
impl Drop for Pool {
    fn drop(&mut self) {
        // If this fails, the files are only in the instance's own temporary directory.
        fs::remove_dir_all(&self.directory).ok();
    }
}

/// True if a script seems to use `<?` instead of `<?php`. Composer's packages do not.
fn uses_short_tags(directory: &Path, depth: u8) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().any(|entry| {
        let path = entry.path();
        let is_script = path
            .extension()
            .is_some_and(|ending| SCRIPT_EXTENSIONS.iter().any(|script_ending| ending == *script_ending));
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => depth > 1 && !path.ends_with("vendor") && uses_short_tags(&path, depth - 1),
            Ok(kind) if kind.is_file() && is_script => {
                fs::read(path).is_ok_and(|bytes| has_short_tag(&String::from_utf8_lossy(&bytes)))
            }
            Ok(_) | Err(_) => false,
        }
    })
}

fn has_short_tag(text: &str) -> bool {
    let mut after_marks = text.match_indices('?').filter_map(|(index, _)| {
        let (before, rest) = text.split_at(index);
        if before.ends_with('<') { rest.get(1..) } else { None }
    });
    after_marks.any(|rest| {
        let word = rest.get(..3).unwrap_or_default().to_ascii_lowercase();
        let begins_code = rest
            .starts_with(|first: char| first.is_ascii_alphabetic() || first.is_whitespace() || "$/#}@".contains(first));
        begins_code && word != "php" && word != "xml"
    })
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// The configuration for the `php-fpm` that has printed this `version`.
fn settings(directory: &Path, version: &str) -> String {
    let is_old = ["PHP 5.", "PHP 7.0.", "PHP 7.1.", "PHP 7.2."].iter().any(|old| version.starts_with(old));
    let log_limit = if is_old { "" } else { "log_limit = 65536\n" };
    let plain_output = if is_old { "" } else { "decorate_workers_output = no\n" };
    let processes = std::env::var("WEB_CONCURRENCY").ok().and_then(|number| number.parse().ok());
    let user = if is_root() { "user = root\ngroup = root\n" } else { "" };

    format!(
        "[global]\nerror_log = {}/log\n{log_limit}process_control_timeout = 1h\nlog_level = warning\n[pages]\n\
         {user}listen = {}/php.sock\npm = ondemand\npm.max_children = {}\npm.process_idle_timeout = 60s\n\
         clear_env = no\ncatch_workers_output = yes\n{plain_output}",
        directory.display(),
        directory.display(),
        processes.unwrap_or(DEFAULT_PROCESS_COUNT).max(1),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_tags_are_on_only_for_sites_that_use_them() {
        let site = tempfile::tempdir().unwrap();
        fs::create_dir(site.path().join("lib")).unwrap();
        fs::write(site.path().join("feed.php"), "<?xml version").unwrap();
        fs::write(site.path().join("index.php"), "<?php").unwrap();
        assert!(!uses_short_tags(site.path(), SEARCH_DEPTH));

        fs::write(site.path().join("lib/config.php"), "<p><?\r\n$key = 1;").unwrap();

        assert!(uses_short_tags(site.path(), SEARCH_DEPTH));
    }

    #[test]
    fn old_versions_get_no_settings_that_they_refuse() {
        let has_limit = |version| settings(Path::new("/tmp"), version).contains("log_limit");

        assert!(has_limit("PHP 7.3.1 (fpm-fcgi)") && !has_limit("PHP 7.2.34 (fpm-fcgi)"));
    }
}
