//! `pm node room`: gives this machine a file system with reflinks, for the copies of managed PostgreSQL servers.
//!
//! The room is an XFS image in the heart's data directory. All its blocks are allocated, so it cannot fail when the
//! disk below it is full. `mount` has the system mount it. The heart uses it for as long as it is mounted.

mod mount;

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fmt, io};

use agent::NodeSettings;
use clap::{Args, ValueHint};
use client::error::{CommandError, CommandResult, code};
use client::terminal::output::Output;
use client::terminal::value;
use common::api::disks::{DiskFill, NEARLY_FULL_PERCENT};
use common::manifest::quantity::memory_bytes;
use common::size::ByteSize;
use heart::Room;
use serde_json::json;

use super::service;
use crate::configuration;
use crate::configuration::flags::ConfigurationArguments;

const SET_UP: &str = "set up the room for copies";
const REMOVE: &str = "remove the room for copies";
/// The smallest room. XFS and the reserve take a fifth of it.
const SIZE_MIN_BYTES: u64 = 1 << 30;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
/// The search path for the system's programs. After `su`, that of root lacks `sbin`.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Arguments of `pm node room`.
#[derive(Debug, Args)]
pub(crate) struct RoomArguments {
    /// Create the room with this size, such as 20G, or grow it. Without this, an existing room is mounted and shown.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    size: Option<u64>,
    /// Delete the room, unless it has copies.
    #[arg(long, conflicts_with = "size")]
    remove: bool,
    #[command(flatten)]
    configuration: ConfigurationArguments,
    /// The data directory of this machine [default: /var/lib/paasmaker].
    #[arg(long, env = "PM_DATA_DIR", value_name = "DIR", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
}

/// An argument that is not the size of a room.
#[derive(Debug)]
struct InvalidSize(String);

impl fmt::Display for InvalidSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` is not a size of at least 1G, such as 20G", self.0)
    }
}

impl std::error::Error for InvalidSize {}

fn parse_size(text: &str) -> Result<u64, InvalidSize> {
    memory_bytes(text).filter(|bytes| *bytes >= SIZE_MIN_BYTES).ok_or_else(|| InvalidSize(text.to_owned()))
}

/// Creates, grows, mounts or removes the room.
pub(crate) fn run(arguments: &RoomArguments, output: Output) -> CommandResult {
    let action = if arguments.remove { REMOVE } else { SET_UP };
    if !fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0) {
        return Err(CommandError::failed(action, "only root can mount it").next("run this as root on the node"));
    }

    let overrides = NodeSettings { data_dir: arguments.data_dir.clone(), ..NodeSettings::default() };
    let data = configuration::data_directory(&configuration::settings(&arguments.configuration, overrides)?);
    let Some(room) = find(&data, action)? else {
        let error = CommandError::failed(action, format!("no applications have run from {}", data.display()));
        return Err(error.next("run this on the machine of the database, or name its directory with --data-dir"));
    };

    let lock = File::create(room.image().with_extension("lock")).and_then(|file| file.lock().map(|()| file));
    let _lock = lock.map_err(|error| CommandError::file(action, &error))?;
    if mount::is_foreign(&room)? {
        let reason = format!("another file system is mounted at {}, and serves as the room", room.path().display());
        return Err(CommandError::new(code::IN_USE, action, reason));
    }

    if arguments.remove { remove(&room, output) } else { set_up(&room, arguments.size, output) }
}

/// Unmounts the room of a node that has stopped, and removes its units. Returns true if it has an image, which stays.
pub(super) fn uninstall(data: &Path) -> CommandResult<bool> {
    let Some(room) = find(data, REMOVE)? else { return Ok(false) };
    if !mount::is_foreign(&room)? {
        mount::detach(&room)?;
    }
    Ok(room.image().exists())
}

/// The place of the room; none on a node without a heart.
fn find(data: &Path, action: &str) -> CommandResult<Option<Room>> {
    // systemd refuses a mount point with a link in its path.
    match data.join("heart").canonicalize() {
        Ok(heart) => Ok(Some(Room::of(heart))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(CommandError::file(action, &error)),
    }
}

fn set_up(room: &Room, wanted_bytes: Option<u64>, output: Output) -> CommandResult {
    let failed = |error| CommandError::file(SET_UP, &error);
    let image = room.image();
    // An interrupted run may have left this file.
    let partial = image.with_extension("partial");
    host::remove_file_if_present(&partial).map_err(failed)?;

    let existing = match fs::metadata(&image) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        metadata => Some(metadata.map_err(failed)?),
    };
    let bytes = choose_size(existing.as_ref().map(fs::Metadata::len), wanted_bytes)?;
    let allocated = existing.as_ref().map_or(0, |image| image.blocks().saturating_mul(BLOCK_BYTES));
    check_space(heart::byte_fill(&image.with_file_name("")), bytes, allocated)?;
    check_programs()?;

    if existing.is_none() {
        create_image(&partial, bytes).inspect_err(|_| {
            // The first error is the one to report. The next run removes the file too.
            host::remove_file_if_present(&partial).unwrap_or_default();
        })?;
        fs::rename(&partial, &image).and_then(|()| host::sync_directory(&image.with_file_name(""))).map_err(failed)?;
    }
    mount::attach(room)?;
    // This also fills any holes that a trim has made.
    allocate(&image, bytes)?;
    mount::grow(room)?;

    let free = heart::byte_fill(&room.path()).free;
    let is_permanent = mount::has_systemd();
    output.result(&json!({ "path": room.path(), "bytes": bytes, "free": free, "permanent": is_permanent }), |_| {
        let after_reboot = if is_permanent {
            "systemd mounts it at each boot."
        } else {
            "The mount does not survive a reboot, because this machine does not run systemd. After each boot, run \
             `pm node room` before the agent starts."
        };
        format!(
            "The room at {} has {}, of which {} are free. New copies of PostgreSQL databases go there.\n{after_reboot}",
            room.path().display(),
            ByteSize(bytes),
            ByteSize(free)
        )
    })
}

fn choose_size(existing_bytes: Option<u64>, wanted_bytes: Option<u64>) -> CommandResult<u64> {
    match (existing_bytes, wanted_bytes) {
        (None, None) => Err(CommandError::usage(SET_UP, "this machine has no room yet")
            .next("choose three times the size of the databases that you copy, as in `pm node room --size 20G`")),
        (Some(existing), Some(wanted)) if wanted < existing => {
            let error = CommandError::failed(SET_UP, format!("it has {}, and XFS cannot shrink", ByteSize(existing)));
            Err(error.next("run `pm node room --remove`, and then create a smaller room"))
        }
        (_, Some(bytes)) | (Some(bytes), None) => Ok(bytes),
    }
}

/// Refuses an image that would make the node delete caches and old releases. It already takes `allocated` bytes.
fn check_space(disk: DiskFill, bytes: u64, allocated: u64) -> CommandResult {
    let allowed = disk.used.saturating_add(disk.free) / 100 * NEARLY_FULL_PERCENT;
    let available = allowed.saturating_sub(disk.used).min(disk.spare());
    let max_bytes = allocated.saturating_add(available);
    if bytes <= max_bytes {
        return Ok(());
    }

    let reason = format!(
        "a room of {} would leave too little space for live data: the disk is {} % full, and has {} free",
        ByteSize(bytes),
        disk.percent(),
        ByteSize(disk.free)
    );
    let next = match max_bytes / SIZE_MIN_BYTES {
        0 => "free some space first; `pm cluster disk` shows what takes it".to_owned(),
        gibibytes => format!("choose at most {gibibytes}G, or free some space; `pm cluster disk` shows what takes it"),
    };
    Err(CommandError::failed(SET_UP, reason).next(next))
}

fn check_programs() -> CommandResult {
    if std::env::split_paths(SYSTEM_PATH).any(|directory| directory.join("mkfs.xfs").exists()) {
        return Ok(());
    }
    let error = CommandError::failed(SET_UP, "`mkfs.xfs` is not installed");
    Err(error.next("install the package xfsprogs, as with `apt-get install xfsprogs`"))
}

fn create_image(image: &Path, bytes: u64) -> CommandResult {
    let failed = |error| CommandError::file(SET_UP, &error);
    let file = host::create_private(image).map_err(failed)?;
    allocate(image, bytes)?;
    // Without `-K`, it would discard the blocks that were just allocated.
    service::run(system_program("mkfs.xfs").args(["-q", "-K", "-m", "reflink=1"]).arg(image))?;
    file.sync_all().map_err(failed)
}

fn allocate(image: &Path, bytes: u64) -> CommandResult {
    service::run(system_program("fallocate").arg(format!("--length={bytes}")).arg(image)).map(drop)
}

fn remove(room: &Room, output: Output) -> CommandResult {
    let failed = |error| CommandError::file(REMOVE, &error);
    let image = room.image();
    let has_image = image.try_exists().map_err(failed)?;
    if has_image {
        // Only a mounted room shows whether it has copies.
        mount::attach(room).map_err(|error| {
            error.next(format!("if the room is damaged, delete {} with its copies, and try again", image.display()))
        })?;
    }

    let copies = room.count_copies().map_err(failed)?;
    if copies > 0 {
        let reason = format!("it still has {copies} {}", if copies == 1 { "copy" } else { "copies" });
        return Err(CommandError::new(code::IN_USE, REMOVE, reason).next(
            "delete each copy with `pm service backup APP --delete NUMBER`; `pm service show APP` lists them. \
             Copies also expire after a week",
        ));
    }

    room.close().map_err(failed)?;
    mount::detach(room)?;
    host::remove_file_if_present(&image).map_err(failed)?;
    let message = if has_image { "Removed the room for copies." } else { "This machine has no room for copies." };
    output.result(&json!({ "removed": has_image }), |_| message.to_owned())
}

fn system_program(name: &str) -> Command {
    let mut command = Command::new(name);
    command.env("PATH", SYSTEM_PATH);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn room_must_leave_the_disk_uncrowded() {
        let disk = DiskFill { used: 50 * GIB, free: 50 * GIB };

        let refusal = check_space(disk, 31 * GIB, 0).unwrap_err();

        assert!(refusal.next.as_deref().unwrap().starts_with("choose at most 30G"), "{refusal:?}");
        assert!(check_space(disk, 30 * GIB, 0).is_ok());
        assert!(check_space(disk, 40 * GIB, 10 * GIB).is_ok());
    }

    #[test]
    fn existing_room_is_mounted_on_a_crowded_disk() {
        assert!(check_space(DiskFill { used: 99 * GIB, free: GIB }, 10 * GIB, 10 * GIB).is_ok());
    }

    #[test]
    fn room_grows_but_never_shrinks() {
        assert_eq!(choose_size(Some(2 * GIB), None).unwrap(), 2 * GIB);
        assert_eq!(choose_size(Some(2 * GIB), Some(3 * GIB)).unwrap(), 3 * GIB);
        assert!(choose_size(Some(2 * GIB), Some(GIB)).is_err());
        assert!(choose_size(None, None).is_err());
    }
}
