//! An archive on standard input, as the source of a project.

use std::fs::{self, File};
use std::io::{self, BufRead, IsTerminal as _, Read as _};
use std::path::Path;

use common::assignment::SOURCE_MAX_BYTES;
use common::id::ApplicationName;
use common::manifest::MANIFEST_MAX_BYTES;
use common::size::ByteSize;

use super::{Source, create_temp_dir, unpack_archive};
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::MANIFEST_FILE;

const ACTION: &str = "read an archive from standard input";
/// The offsets and signatures of tar, zip, gzip, bzip2, xz and zstd.
const ARCHIVE_SIGNATURES: [(usize, &[u8]); 6] =
    [(257, b"ustar"), (0, b"PK\x03\x04"), (0, b"\x1f\x8b"), (0, b"BZh"), (0, b"\xfd7zXZ"), (0, b"\x28\xb5\x2f\xfd")];

impl Source {
    /// Unpacks a zip file, or a tar archive with any compression that `tar` recognizes.
    pub(crate) fn from_stdin(name: Option<&ApplicationName>) -> CommandResult<Self> {
        let refuse = |reason: &str| {
            CommandError::usage(ACTION, reason)
                .next("git archive HEAD | pm deploy - --name APP, or: git archive HEAD | ssh … deploy APP")
        };
        let failed = |error: io::Error| CommandError::file(ACTION, &error);

        let name = name.ok_or_else(|| refuse("the application needs a name"))?;
        let mut input = io::stdin().lock();
        if input.is_terminal() || input.fill_buf().map_err(failed)?.is_empty() {
            return Err(refuse("there is none"));
        }
        Self::unpack_stream(name.as_str(), input)
    }

    /// Reads the archive of a project, or only its manifest. Refuses every link that leaves the project.
    pub(crate) fn project_from_stdin(name: &str) -> CommandResult<Self> {
        let failed = |error: io::Error| CommandError::file(ACTION, &error);
        let mut input = io::stdin().lock();
        let mut head = Vec::new();
        if !input.is_terminal() {
            input.by_ref().take(MANIFEST_MAX_BYTES as u64 + 1).read_to_end(&mut head).map_err(failed)?;
        }
        if head.is_empty() {
            return Err(CommandError::usage(ACTION, "there is none").next("send the project: git archive HEAD | ssh …"));
        }

        if ARCHIVE_SIGNATURES.iter().any(|&(at, bytes)| head.get(at..at + bytes.len()) == Some(bytes)) {
            let source = Self::unpack_stream(name, head.as_slice().chain(input))?;
            if let Some(fetched) = &source.fetched {
                let root = fetched.path().join(name).canonicalize().map_err(failed)?;
                check_all_links(&root).map_err(failed)?;
            }
            return Ok(source);
        }

        let fetched = create_temp_dir(ACTION)?;
        fs::write(fetched.path().join(MANIFEST_FILE), head).map_err(failed)?;
        Ok(Self { directory: fetched.path().to_owned(), is_repository: false, fetched: Some(fetched) })
    }

    fn unpack_stream(name: &str, mut input: impl BufRead) -> CommandResult<Self> {
        let failed = |error: io::Error| CommandError::file(ACTION, &error);
        let (ending, unpack) = if input.fill_buf().map_err(failed)?.starts_with(b"PK\x03\x04") {
            (".zip", ["unzip", "-q"])
        } else {
            (".tar", ["tar", "-xf"])
        };

        let directory = create_temp_dir(ACTION)?;
        let path = directory.path().join(format!("{name}{ending}"));
        let mut file = File::create(&path).map_err(failed)?;
        let size = io::copy(&mut input.take(SOURCE_MAX_BYTES + 1), &mut file).map_err(failed)?;
        if size > SOURCE_MAX_BYTES {
            let reason = format!("it is larger than {}, the limit of a source", ByteSize(SOURCE_MAX_BYTES));
            return Err(CommandError::new(code::FILE, ACTION, reason));
        }
        unpack_archive(&path, ending, &unpack)
    }
}

fn check_all_links(root: &Path) -> io::Result<()> {
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        if path.symlink_metadata()?.is_dir() {
            for entry in fs::read_dir(path)? {
                pending.push(entry?.path());
            }
        } else if !path.canonicalize().is_ok_and(|target| target.starts_with(root)) {
            let name = path.strip_prefix(root).unwrap_or(&path).display();
            let reason = format!("`{name}` is a link to a file that is not in the archive");
            return Err(io::Error::other(reason));
        }
    }
    Ok(())
}
