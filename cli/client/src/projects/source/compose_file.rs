//! A single compose file as a source, as the templates of Coolify are.

use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use common::manifest::MANIFEST_MAX_BYTES;

use super::{Source, create_temp_dir, without_password};
use crate::error::{CommandError, CommandResult, code};

/// The time limit for a download.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// The endings of YAML files.
const YAML_ENDINGS: [&str; 2] = [".yaml", ".yml"];

/// The name of a YAML file without its ending; none for other paths and addresses.
pub(super) fn stem(location: &str) -> Option<&str> {
    let name = location.rsplit('/').next()?;
    YAML_ENDINGS.iter().find_map(|ending| name.strip_suffix(ending))
}

impl Source {
    /// Copies a compose file into a directory with its name.
    pub(super) fn from_compose_file(path: &Path) -> CommandResult<Option<Self>> {
        let location = path.to_string_lossy();
        // A Compose file with a standard name belongs to its directory, which contains `.env` and the mounted files.
        if stem(&location).is_none() || !path.is_file() || is_usual(&location) {
            return Ok(None);
        }
        // A file that cannot be read is treated like any other path.
        let Ok(bytes) = fs::File::open(path).and_then(read) else {
            return Ok(None);
        };
        if common::manifest::is_manifest(&bytes) {
            return Ok(None);
        }

        Self::with_compose_file(&location, &bytes).map(Some)
    }

    /// Downloads a compose file into a directory with its name.
    pub(super) fn download_compose_file(url: &str) -> CommandResult<Self> {
        let action = format!("download {}", without_password(url));
        let download = async {
            let client = node::http::following_redirects().timeout(DOWNLOAD_TIMEOUT).build()?;
            let mut response = client.get(url).send().await?.error_for_status()?;
            let mut bytes = Vec::new();
            while let Some(chunk) = response.chunk().await?
                && bytes.len() <= MANIFEST_MAX_BYTES
            {
                bytes.extend(chunk);
            }
            Ok(bytes)
        };

        let runtime = host::single_threaded_runtime().map_err(|error| CommandError::file(&action, &error))?;
        // The download has its own thread, because callers may be in another runtime.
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

        let parent = if is_usual(location) { location.rsplit('/').nth(1) } else { None };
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
