//! The command lines that `ps` shows for our processes, such as `pm-shim default/shop web 12`.
//!
//! Shims are forked from their server and never execute a program, so they overwrite the arguments that they inherit.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;

use super::specification::Specification;

/// The spaces in the server's last argument, which leave room for the longest names.
pub(super) const PADDING_BYTES: usize = 256;

/// The position of `arg_start` in `/proc/PID/stat`, counted from the field after the name. `arg_end` follows.
const ARGUMENTS_FIELD: usize = 45;

/// The command line of one of our programs in a run.
pub(super) fn of(program: &str, specification: &Specification) -> String {
    let owner = specification.owner().map(|owner| format!("{}/{}", owner.workspace_stub, owner.name));
    let instance_type = specification.environment.get("PM_INSTANCE_TYPE").cloned();
    let run = match specification.instance.0 {
        0 if specification.is_build() => "build".to_owned(),
        0 => "command".to_owned(),
        instance => instance.to_string(),
    };

    let words = [Some(program.to_owned()), owner, instance_type, Some(run)];
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Replaces the command line of the calling process. If the kernel refuses, the old one stays, which harms nothing.
pub(super) fn set(title: &str) {
    overwrite_arguments(title).ok();
}

fn overwrite_arguments(title: &str) -> io::Result<()> {
    let status = fs::read_to_string("/proc/self/stat")?;
    let mut addresses =
        status.rsplit(") ").next().unwrap_or_default().split(' ').skip(ARGUMENTS_FIELD).map(str::parse::<u64>);
    let (Some(Ok(start)), Some(Ok(end))) = (addresses.next(), addresses.next()) else {
        return Err(io::ErrorKind::InvalidData.into());
    };

    let length = usize::try_from(end.saturating_sub(start)).map_err(io::Error::other)?;
    let mut bytes = title.as_bytes().to_vec();
    bytes.truncate(length.saturating_sub(2));
    bytes.resize(length, 0);
    // If the last byte is not zero, the kernel shows only the text up to the first zero.
    if let Some(last) = bytes.last_mut() {
        *last = b' ';
    }

    File::options().write(true).open("/proc/self/mem")?.write_all_at(&bytes, start)
}
