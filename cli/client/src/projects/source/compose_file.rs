//! A single compose file as a source, as the templates of Coolify are.

use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use common::manifest::MANIFEST_MAX_BYTES;

use super::{Source, create_temp_dir, without_password};
use crate::error::{CommandError, CommandResult, code};

/// The time limit for a download.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The endings of YAML files.
const ENDINGS: [&str; 2] = [".yaml", ".yml"];

/// The name of a YAML file without its ending; none for other paths and addresses.
pub(super) fn stem(location: &str) -> Option<&str> {
    let name = location.rsplit('/').next()?;
    ENDINGS.iter().find_map(|end| name.strip_suffix(end))
}

impl Source {
    /// Copies a compose file into a directory with its name.
    pub(super) fn from_compose_file(path: &Path) -> CommandResult<Option<Self>> {
        let location = path.to_string_lossy();
        let bytes = stem(&location).filter(|_| path.is_file()).and_then(|_| read(fs::File::open(path).ok()?).ok());
        // A file with a usual name belongs to its directory, which has its `.env` and what it mounts.
        let bytes = bytes.filter(|bytes| !common::manifest::is_manifest(bytes) && !is_usual(&location));
        bytes.map(|bytes| Self::with_compose_file(&location, &bytes)).transpose()
    }

    /// Downloads a compose file into a directory with its name.
    pub(super) fn download_compose_file(url: &str) -> CommandResult<Self> {
        let action = format!("download {}", without_password(url));
        let download = async {
            let client = node::http::following_redirects().timeout(TIMEOUT).build()?;
            let mut response = client.get(url).send().await?.error_for_status()?;
            let mut bytes = Vec::new();
            while let Some(chunk) = response.chunk().await?.filter(|_| bytes.len() <= MANIFEST_MAX_BYTES) {
                bytes.extend(chunk);
            }
            Ok(bytes)
        };
        let runtime = host::single_threaded_runtime();
        let runtime = runtime.map_err(|error| CommandError::file(&action, &error))?;
        // Callers may be in another runtime.
        let downloaded = std::thread::scope(|scope| scope.spawn(move || runtime.block_on(download)).join());
        let bytes =
            downloaded.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(|error: reqwest::Error| {
                CommandError::new(code::FILE, &action, host::error_chain(&error.without_url()))
            })?;
        Self::with_compose_file(url, &bytes)
    }

    fn with_compose_file(location: &str, bytes: &[u8]) -> CommandResult<Self> {
        let action = format!("read {}", without_password(location));
        if bytes.len() > MANIFEST_MAX_BYTES {
            let reason = format!("a compose file can have at most {MANIFEST_MAX_BYTES} bytes");
            return Err(CommandError::new(code::FILE, action, reason));
        }
        let parent = location.rsplit('/').nth(1).filter(|_| is_usual(location));
        let name = parent.or_else(|| stem(location)).filter(|name| !name.trim_matches('.').is_empty());
        let fetched = create_temp_dir(&action)?;
        let directory = fetched.path().join(name.unwrap_or("source"));
        fs::create_dir(&directory)
            .and_then(|()| fs::write(directory.join("compose.yaml"), bytes))
            .map_err(|error| CommandError::file(&action, &error))?;
        Ok(Self { directory, is_repository: false, fetched: Some(fetched) })
    }
}

/// True for a name that says nothing about the application, such as `docker-compose.prod.yml`.
fn is_usual(location: &str) -> bool {
    stem(location).is_some_and(|name| name.trim_start_matches("docker-").starts_with("compose"))
}

fn read(file: fs::File) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(MANIFEST_MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}
