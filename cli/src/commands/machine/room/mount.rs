//! Mounts the image of the room on a loop device: with units of systemd, or else until the next reboot.
//!
//! The agent's unit has no mount namespace of its own, so a running agent sees the mount immediately.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use client::error::{CommandError, CommandResult, code};
use client::terminal::progress::write_stderr;
use heart::Room;

use super::system_program;
use crate::commands::machine::service;

const MOUNT: &str = "mount the room for copies";
const UNIT_DIRECTORY: &str = "/etc/systemd/system";
/// With `nofail`, a damaged room does not stop the boot. `discard` would make the image sparse.
const OPTIONS: &str = "loop,nodiscard,noatime,nosuid,nodev,nofail";
/// The beginning of a script that finds the loop device of the working directory.
const FIND_DEVICE: &str = "device=$(findmnt -no SOURCE -T .) && queue=/sys/block/$(basename $device)/queue";
/// Turns off discards, with which `fstrim` would punch holes into the image. No mount option prevents that.
const FORBID_TRIM: &str = "echo 0 >$queue/discard_max_bytes";
/// Undoes [`FORBID_TRIM`], which some kernels remember for the next user of the device.
const ALLOW_TRIM: &str = "cat $queue/discard_max_hw_bytes >$queue/discard_max_bytes";
/// Keeps the blocks of the image from being cached twice.
const USE_DIRECT_IO: &str = "losetup --direct-io=on $device";

/// The names of the room's units.
struct RoomUnits {
    mount: String,
    /// The service that configures the loop device after each mount.
    service: String,
}

impl RoomUnits {
    fn of(room: &Room) -> CommandResult<Self> {
        let escaped = service::run(system_program("systemd-escape").arg("--path").arg(room.path()))?;
        let name = escaped.trim();
        Ok(Self { mount: format!("{name}.mount"), service: format!("paasmaker-room-{name}.service") })
    }

    /// The name and the text of each unit.
    fn files(&self, room: &Room) -> [(&str, String); 2] {
        let image = room.image().display().to_string().replace('%', "%%");
        let path = room.path().display().to_string().replace('%', "%%");
        let command = |step: &str| format!("/bin/sh -c '{}'", device_script(step).replace('$', "$$"));

        let mount = format!(
            "# Written by `pm node room`.\n\
             [Unit]\nDescription=Paasmaker's room for copies of databases\nBefore=paasmaker.service\nWants={}\n\n\
             [Mount]\nWhat={image}\nWhere={path}\nType=xfs\nOptions={OPTIONS}\n\n\
             [Install]\nWantedBy=multi-user.target\n",
            self.service
        );
        let service = format!(
            "# Written by `pm node room`.\n\
             [Unit]\nDescription=Configure the loop device of Paasmaker's room\nBefore=fstrim.service\n\
             Requisite={mount_unit}\nAfter={mount_unit}\n\n\
             [Service]\nType=oneshot\nWorkingDirectory={path}\nExecStart={}\nExecStart=-{}\n",
            command(FORBID_TRIM),
            command(USE_DIRECT_IO),
            mount_unit = self.mount
        );
        [(self.mount.as_str(), mount), (self.service.as_str(), service)]
    }
}

pub(super) fn has_systemd() -> bool {
    service::check_systemd().is_ok()
}

/// True if something other than the image is mounted as the room.
pub(super) fn is_foreign(room: &Room) -> CommandResult<bool> {
    if !room.is_mounted() {
        return Ok(false);
    }

    let source = service::run(system_program("findmnt").args(["-no", "SOURCE", "--mountpoint"]).arg(room.path()))?;
    let Some(number) = source.trim().strip_prefix("/dev/loop") else { return Ok(true) };
    let file = fs::read_to_string(format!("/sys/block/loop{number}/loop/backing_file"))
        .map_err(|error| CommandError::file("inspect the room for copies", &error))?;
    Ok(Path::new(file.trim_end().trim_end_matches(" (deleted)")) != room.image())
}

/// Mounts the image unless it is mounted, and has systemd do so at each boot.
pub(super) fn attach(room: &Room) -> CommandResult {
    let failed = |error| CommandError::file(MOUNT, &error);
    if !room.is_mounted() {
        host::create_private_directory(&room.path()).map_err(failed)?;
        room.delete_bases().map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => CommandError::new(code::IN_USE, MOUNT, "a database is being copied")
                .next("run the same command again when that has ended"),
            _ => failed(error),
        })?;
    }

    if has_systemd() {
        let units = RoomUnits::of(room)?;
        for (name, text) in units.files(room) {
            service::replace(&Path::new(UNIT_DIRECTORY).join(name), text.as_bytes(), 0o644).map_err(failed)?;
        }
        systemctl(&["daemon-reload"])?;
        systemctl(&["enable", "--now", "--", &units.mount])?;
    } else if !room.is_mounted() {
        service::run(system_program("mount").args(["-t", "xfs", "-o", OPTIONS]).arg(room.image()).arg(room.path()))?;
    }

    host::check_mounted(&room.path()).map_err(failed)?;
    fs::set_permissions(room.path(), Permissions::from_mode(0o700)).map_err(failed)?;
    configure_device(room, FORBID_TRIM, "could not protect the room from `fstrim`, which must not run on it");
    configure_device(room, USE_DIRECT_IO, "could not turn on direct I/O, so the room is cached twice");
    Ok(())
}

/// Lets the mounted file system use the whole image.
pub(super) fn grow(room: &Room) -> CommandResult {
    run_on_device(room, "losetup --set-capacity $device && xfs_growfs -d .")
}

/// Unmounts the image if it is mounted, and removes the units.
pub(super) fn detach(room: &Room) -> CommandResult {
    if room.is_mounted() {
        configure_device(room, ALLOW_TRIM, "could not reset the loop device");
        service::run(system_program("umount").arg(room.path())).inspect_err(|_| {
            configure_device(room, FORBID_TRIM, "could not protect the room from `fstrim` again");
        })?;
    }
    if !has_systemd() {
        return Ok(());
    }

    let units = RoomUnits::of(room)?;
    let directory = Path::new(UNIT_DIRECTORY);
    if directory.join(&units.mount).exists() {
        systemctl(&["disable", "--", &units.mount])?;
    }
    for name in [&units.mount, &units.service] {
        host::remove_file_if_present(&directory.join(name))
            .map_err(|error| CommandError::file(format!("remove the unit {name}"), &error))?;
    }
    systemctl(&["daemon-reload"])
}

/// Changes a setting that the room can work without, and that some disks and containers refuse.
fn configure_device(room: &Room, step: &str, notice: &str) {
    if let Err(error) = run_on_device(room, step) {
        write_stderr(&format!("notice: {notice}: {}", error.reason.trim()));
    }
}

fn run_on_device(room: &Room, step: &str) -> CommandResult {
    service::run(system_program("sh").arg("-c").arg(device_script(step)).current_dir(room.path())).map(drop)
}

fn device_script(step: &str) -> String {
    format!("{FIND_DEVICE} && {step}")
}

fn systemctl(arguments: &[&str]) -> CommandResult {
    service::run(system_program("systemctl").args(arguments)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_mount_the_room_before_the_agent_and_escape_what_systemd_would_expand() {
        let units = RoomUnits { mount: "a.mount".to_owned(), service: "b.service".to_owned() };

        let [(_, mount), (_, service)] = units.files(&Room::of("/srv/100%/heart".into()));

        for line in ["Before=paasmaker.service", "Wants=b.service", "Where=/srv/100%%/heart/copies"] {
            assert!(mount.lines().any(|written| written == line), "{mount}");
        }
        assert!(service.contains("echo 0 >$$queue/discard_max_bytes'\n"), "{service}");
    }
}
