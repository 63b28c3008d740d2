//! Finds the `pm` for a server: this program if it can run there, or else a file of its release.
//!
//! The files of a release are in a directory or below a URL, as `scripts/release` writes them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, io};

use common::digest::Digest;
use tokio::sync::{Mutex, OnceCell};

use crate::error::{CommandError, CommandResult, cause_of, code};
use crate::program::Program;
use crate::terminal::progress::Progress;

/// The advice if the files of the release are missing or wrong.
pub(super) const NAME_THE_RELEASE: &str =
    "set PM_DOWNLOAD_URL to the URL or the directory with the files of this release";
/// This program, even if its file is replaced in the meantime.
const CURRENT_EXE: &str = "/proc/self/exe";
const CHECKSUMS_FILE: &str = "SHA256SUMS";
/// The largest download, which is kept in memory: eight times the size of a released program.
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
    bytes: OnceCell<Vec<u8>>,
}

impl ServerPrograms {
    /// Uses the release that the user names, or that was named when this program was built, or else the directory of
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
            None => Self::at(&env::current_exe()?.with_file_name("").to_string_lossy()),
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

        let (location, digest) = if Program::current().server.is_some() && architecture == env::consts::ARCH {
            (CURRENT_EXE.to_owned(), Digest::of(&read(CURRENT_EXE).await?))
        } else {
            let name = format!("pm-linux-{architecture}");
            (format!("{}/{name}", self.release), self.checksum(&name).await?)
        };

        let program = Arc::new(ServerProgram { location, digest, bytes: OnceCell::new() });
        programs.insert(architecture.to_owned(), Arc::clone(&program));
        Ok(program)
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
        self.bytes.get_or_try_init(fetch).await
    }
}

/// Reads a file, or downloads a URL.
async fn read(location: &str) -> CommandResult<Vec<u8>> {
    let is_https = location.starts_with("https://");
    if !is_https && !location.starts_with("http://") {
        return fs::read(location).map_err(|error| failed(location, &cause_of(&error)));
    }

    let download_failed = |error: reqwest::Error| failed(location, &host::error_chain(&error.without_url()));
    // A redirect must not downgrade to plain HTTP, because the program will run as root.
    let mut response = node::http::following_redirects()
        .https_only(is_https)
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
    CommandError::new(code::FILE, "get the server's pm", reason).next(NAME_THE_RELEASE)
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
            assert_eq!(error.next.as_deref(), Some(NAME_THE_RELEASE));
        }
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
