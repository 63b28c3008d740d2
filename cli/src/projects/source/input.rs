//! An archive on standard input, as the source of a deployment.

use std::fs::File;
use std::io::{self, BufRead as _, IsTerminal as _, Read as _};

use common::assignment::PACKAGE_MAX_BYTES;
use common::id::ApplicationName;
use common::size::ByteSize;

use super::{Source, create_temp_dir, unpacked};
use crate::error::{CommandError, CommandResult, code};

const ACTION: &str = "read an archive from standard input";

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
        let (end, unpack) = if input.fill_buf().map_err(failed)?.starts_with(b"PK\x03\x04") {
            (".zip", ["unzip", "-q"])
        } else {
            (".tar", ["tar", "-xf"])
        };
        let directory = create_temp_dir(ACTION)?;
        let path = directory.path().join(format!("{name}{end}"));
        let mut file = File::create(&path).map_err(failed)?;
        let size = io::copy(&mut input.take(PACKAGE_MAX_BYTES + 1), &mut file).map_err(failed)?;
        if size > PACKAGE_MAX_BYTES {
            let reason = format!(
                "it is larger than {}, the limit of a package",
                ByteSize(PACKAGE_MAX_BYTES)
            );
            return Err(CommandError::new(code::FILE, ACTION, reason));
        }
        unpacked(&path, end, &unpack)
    }
}
