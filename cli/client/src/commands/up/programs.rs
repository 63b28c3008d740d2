//! Finds the `pm` for a server: this program if it can run there, or else a file of its release.
//!
//! The files of a release are in a directory or below a URL, as `scripts/release` writes them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, io};

use common::digest::Digest;
use common::text::shell_word;
use tokio::sync::{Mutex, OnceCell};

use crate::error::{CommandError, CommandResult, cause_of, code};
use crate::program::Program;
use crate::terminal::progress::Progress;

/// The advice if the files of the release are missing or wrong.
const NAME_THE_RELEASE: &str = "set PM_DOWNLOAD_URL to the URL or the directory with the files of this release";
/// The processors for which `scripts/release` builds.
const ARCHITECTURES: [&str; 2] = ["aarch64", "x86_64"];
/// The directory next to `pm` into which `install.sh` copies the programs for servers.
const INSTALLED_PROGRAMS: &str = "pm-downloads";
/// This program, even if its file is replaced in the meantime.
const CURRENT_EXE: &str = "/proc/self/exe";
const CHECKSUMS_FILE: &str = "SHA256SUMS";
/// The largest download, which is kept in memory: ten times the size of a released program.
const DOWNLOAD_MAX_BYTES: usize = 1 << 30;
/// The longest download: enough for a line with half a megabit per second.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(3600);
/// The longest silence during a download.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The programs for the servers of one command. Each is fetched at most once.
pub(super) struct ServerPrograms {
    /// The URL or the directory of the release.
    release: String,
    by_architecture: Mutex<BTreeMap<String, Arc<ServerProgram>>>,
}

/// The `pm` for one architecture.
pub(super) struct ServerProgram {
    /// The program's URL or path.
    location: String,
    pub(super) digest: Digest,
    /// The advice if the program is missing or wrong.
    pub(super) advice: String,
    bytes: OnceCell<Vec<u8>>,
}

impl ServerPrograms {
    /// Uses the release that the user names, or that was named when this program was built, or else a directory near
    /// this program.
    pub(super) fn new() -> io::Result<Self> {
        let from_environment = env::var("PM_DOWNLOAD_URL").ok();
        let release = from_environment
            .as_deref()
            .into_iter()
            .chain(option_env!("PM_DOWNLOAD_URL"))
            .find(|release| !release.is_empty());
        Ok(match release {
            Some(release) => Self::at(release),
            None => {
                // macOS reports the path by which the program was started, which may be a link.
                let program = env::current_exe()?;
                let program = program.canonicalize().unwrap_or(program);
                Self::at(&local_release(&program.with_file_name("")).to_string_lossy())
            }
        })
    }

    fn at(release: &str) -> Self {
        Self { release: release.trim_end_matches('/').to_owned(), by_architecture: Mutex::default() }
    }

    /// The program for an architecture as `uname -m` prints it. Fetches only its checksum.
    pub(super) async fn find(&self, architecture: &str) -> CommandResult<Arc<ServerProgram>> {
        let mut programs = self.by_architecture.lock().await;
        if let Some(program) = programs.get(architecture) {
            return Ok(Arc::clone(program));
        }

        let advice = self.advice(architecture);
        let (location, digest) = if Program::current().server.is_some() && architecture == env::consts::ARCH {
            (CURRENT_EXE.to_owned(), Digest::of(&read(CURRENT_EXE).await?))
        } else {
            let name = format!("pm-linux-{architecture}");
            let digest = self.checksum(&name).await.map_err(|error| error.next(&advice))?;
            (format!("{}/{name}", self.release), digest)
        };

        let program = Arc::new(ServerProgram { location, digest, advice, bytes: OnceCell::new() });
        programs.insert(architecture.to_owned(), Arc::clone(&program));
        Ok(program)
    }

    /// Says how to get the program for an architecture.
    fn advice(&self, architecture: &str) -> String {
        if is_url(&self.release) || !ARCHITECTURES.contains(&architecture) {
            return NAME_THE_RELEASE.to_owned();
        }

        // The command runs in another directory.
        let directory = std::path::absolute(&self.release).unwrap_or_else(|_| PathBuf::from(&self.release));
        let directory = shell_word(&directory.to_string_lossy());
        // The script would take a directory in that variable for an address.
        let prefix = if env::var_os("PM_DOWNLOAD_URL").is_some() { "env -u PM_DOWNLOAD_URL " } else { "" };
        format!(
            "in the clone that this pm was built from, run `{prefix}scripts/release --target {architecture} \
             {directory}`; or {NAME_THE_RELEASE}"
        )
    }

    async fn checksum(&self, name: &str) -> CommandResult<Digest> {
        let location = format!("{}/{CHECKSUMS_FILE}", self.release);
        let digest = String::from_utf8_lossy(&read(&location).await?).lines().find_map(|line| {
            let digest = line.strip_suffix(name)?.trim_end_matches([' ', '*']);
            digest.parse().ok()
        });
        digest.ok_or_else(|| failed(&location, &format!("it does not list {name}")))
    }
}

impl ServerProgram {
    pub(super) fn is_current_exe(&self) -> bool {
        self.location == CURRENT_EXE
    }

    /// The program, after its checksum was verified.
    pub(super) async fn bytes(&self, progress: &Progress) -> CommandResult<&Vec<u8>> {
        let fetch = || async {
            if self.is_current_exe() {
                return read(CURRENT_EXE).await;
            }

            progress.line("fetching the server's pm from the release");
            let bytes = read(&self.location).await?;
            if Digest::of(&bytes) != self.digest {
                let reason = "it has the wrong checksum, so it is damaged or from another release";
                return Err(failed(&self.location, reason));
            }
            Ok(bytes)
        };
        self.bytes.get_or_try_init(fetch).await.map_err(|error| error.next(&self.advice))
    }
}

/// The directory of the release, for a `pm` in `directory` that knows no address.
fn local_release(directory: &Path) -> PathBuf {
    if directory.join(CHECKSUMS_FILE).exists() {
        return directory.to_owned();
    }

    match directory.parent() {
        // Cargo has built this program, and `scripts/release` writes next to its profiles.
        Some(parent) if parent.ends_with("target") => parent.join("downloads"),
        _ => directory.join(INSTALLED_PROGRAMS),
    }
}

fn is_url(location: &str) -> bool {
    location.starts_with("https://") || location.starts_with("http://")
}

/// Reads a file, or downloads a URL.
async fn read(location: &str) -> CommandResult<Vec<u8>> {
    if !is_url(location) {
        return fs::read(location).map_err(|error| failed(location, &cause_of(&error)));
    }

    let download_failed = |error: reqwest::Error| failed(location, &host::error_chain(&error.without_url()));
    // A redirect must not downgrade to plain HTTP, because the program will run as root.
    let mut response = node::http::following_redirects()
        .https_only(location.starts_with("https://"))
        .timeout(DOWNLOAD_TIMEOUT)
        .read_timeout(READ_TIMEOUT)
        .build()
        .map_err(download_failed)?
        .get(location)
        .send()
        .await
        .map_err(download_failed)?
        .error_for_status()
        .map_err(download_failed)?;

    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(download_failed)? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > DOWNLOAD_MAX_BYTES {
            return Err(failed(location, "it is too large for a file of a release"));
        }
    }
    Ok(bytes)
}

fn failed(location: &str, reason: &str) -> CommandError {
    let reason = format!("{location}: {reason}");
    CommandError::new(code::FILE, "get the server's pm", reason)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;
    use crate::terminal::output::{Format, Output};

    /// A release whose programs contain the names of their architectures.
    fn release() -> (TempDir, ServerPrograms) {
        let directory = tempfile::tempdir().unwrap();
        let lines = ["aarch64", "x86_64"].map(|architecture| {
            let name = format!("pm-linux-{architecture}");
            fs::write(directory.path().join(&name), architecture).unwrap();
            format!("{}  {name}\n", Digest::of(architecture.as_bytes()))
        });
        fs::write(directory.path().join(CHECKSUMS_FILE), lines.concat()).unwrap();
        let programs = ServerPrograms::at(directory.path().to_str().unwrap());
        (directory, programs)
    }

    async fn fetch(programs: &ServerPrograms, architecture: &str) -> CommandResult<Vec<u8>> {
        let progress = Progress::new(Output::new(Format::Json));
        let program = programs.find(architecture).await?;
        program.bytes(&progress).await.cloned()
    }

    #[tokio::test]
    async fn each_architecture_gets_its_own_program_and_fetches_it_once() {
        let (directory, programs) = release();

        assert_eq!(fetch(&programs, "aarch64").await.unwrap(), b"aarch64");
        assert_eq!(fetch(&programs, "x86_64").await.unwrap(), b"x86_64");
        drop(directory);

        assert_eq!(fetch(&programs, "aarch64").await.unwrap(), b"aarch64");
    }

    #[tokio::test]
    async fn damaged_missing_and_unlisted_programs_are_refused() {
        let (directory, programs) = release();
        fs::write(directory.path().join("pm-linux-aarch64"), "damaged").unwrap();
        fs::remove_file(directory.path().join("pm-linux-x86_64")).unwrap();

        for (architecture, reason) in
            [("aarch64", "wrong checksum"), ("x86_64", "No such file"), ("riscv64", "does not list pm-linux-riscv64")]
        {
            let error = fetch(&programs, architecture).await.unwrap_err();

            assert!(error.reason.contains(reason), "{error}");
            assert!(error.next.as_deref().unwrap().ends_with(NAME_THE_RELEASE), "{error}");
        }
    }

    /// Y1
    #[tokio::test]
    async fn missing_program_comes_with_the_command_that_builds_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("my downloads");
        let programs = ServerPrograms::at(path.to_str().unwrap());

        let error = fetch(&programs, "aarch64").await.unwrap_err();

        let command = format!("scripts/release --target aarch64 '{}'`", path.display());
        assert!(error.next.as_deref().unwrap().contains(&command), "{error}");
    }

    /// Y1
    #[test]
    fn programs_are_found_after_cargo_and_after_the_installer() {
        let (directory, _) = release();

        assert_eq!(local_release(directory.path()), directory.path());
        assert_eq!(local_release(Path::new("/clone/target/debug/")), Path::new("/clone/target/downloads"));
        assert_eq!(local_release(Path::new("/ada/bin/")), Path::new("/ada/bin/pm-downloads"));
    }

    #[tokio::test]
    async fn programs_are_downloaded_from_the_url_of_the_release() {
        let (directory, _) = release();
        fs::remove_file(directory.path().join("pm-linux-x86_64")).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let programs = ServerPrograms::at(&format!("http://{}/", listener.local_addr().unwrap()));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let mut stream = BufReader::new(stream);
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
                let name = head.split([' ', '/']).nth(2).unwrap();
                let response = match fs::read_to_string(directory.path().join(name)) {
                    Ok(text) => format!("HTTP/1.0 200 OK\r\n\r\n{text}"),
                    Err(_) => "HTTP/1.0 404 Not Found\r\n\r\n".to_owned(),
                };
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });

        let program = fetch(&programs, "aarch64").await.unwrap();
        let error = fetch(&programs, "x86_64").await.unwrap_err();

        assert_eq!(program, b"aarch64");
        assert!(error.reason.contains("404 Not Found"), "{error}");
    }
}
