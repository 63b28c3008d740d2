//! The system calls that show what a command reads and writes, and the meaning of their arguments.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::{fs, io};

use libc::c_long;

use super::accesses::{Accesses, Effect, Obstacle};

/// The number of `fchmodat2`, which the C library's list lacks for some targets.
const FCHMODAT2: c_long = 452;
/// The size of the smallest pages. Reading memory fails at the end of a page if the next one is not mapped.
const PAGE_BYTES: u64 = 4096;
/// The size of `sockaddr_un`.
const ADDRESS_MAX_BYTES: u64 = 110;

/// The places of a path among the arguments of a call.
#[derive(Clone, Copy, Debug)]
enum PathArgument {
    /// A text, which may be relative to the working directory.
    Plain(usize),
    /// The descriptor of a directory, and a text as the next argument.
    At(usize),
    Descriptor(usize),
}

/// The operation that a system call performs, with the places of its arguments.
#[derive(Clone, Copy, Debug)]
enum Meaning {
    Access(PathArgument, Effect),
    /// The number is the place of the flags.
    Open(PathArgument, usize),
    /// `openat2`, whose flags are in memory.
    OpenWithStructure,
    Remove(PathArgument),
    Rename(PathArgument, PathArgument),
    HardLink(PathArgument, PathArgument),
    Socket,
    Bind,
    Connect,
    /// Changes the meaning of paths.
    Sandbox,
}

use Meaning::{Access, HardLink, Open, Remove, Rename};
use PathArgument::{At, Descriptor, Plain};

const CALLS: &[(c_long, Meaning)] = &[
    (libc::SYS_openat, Open(At(0), 2)),
    (libc::SYS_openat2, Meaning::OpenWithStructure),
    (libc::SYS_statx, Access(At(0), Effect::Look)),
    (libc::SYS_newfstatat, Access(At(0), Effect::Look)),
    (libc::SYS_faccessat, Access(At(0), Effect::Look)),
    (libc::SYS_faccessat2, Access(At(0), Effect::Look)),
    (libc::SYS_readlinkat, Access(At(0), Effect::Look)),
    (libc::SYS_chdir, Access(Plain(0), Effect::Look)),
    (libc::SYS_execve, Access(Plain(0), Effect::Read)),
    (libc::SYS_execveat, Access(At(0), Effect::Read)),
    (libc::SYS_getdents64, Access(Descriptor(0), Effect::List)),
    (libc::SYS_truncate, Access(Plain(0), Effect::Write)),
    (libc::SYS_fchmod, Access(Descriptor(0), Effect::Write)),
    (libc::SYS_fchmodat, Access(At(0), Effect::Write)),
    (FCHMODAT2, Access(At(0), Effect::Write)),
    (libc::SYS_mkdirat, Access(At(0), Effect::Replace)),
    (libc::SYS_mknodat, Access(At(0), Effect::Replace)),
    (libc::SYS_symlinkat, Access(At(1), Effect::Replace)),
    (libc::SYS_unlinkat, Remove(At(0))),
    (libc::SYS_renameat, Rename(At(0), At(2))),
    (libc::SYS_renameat2, Rename(At(0), At(2))),
    (libc::SYS_linkat, HardLink(At(0), At(2))),
    (libc::SYS_socket, Meaning::Socket),
    (libc::SYS_bind, Meaning::Bind),
    (libc::SYS_connect, Meaning::Connect),
    (libc::SYS_chroot, Meaning::Sandbox),
    (libc::SYS_mount, Meaning::Sandbox),
    (libc::SYS_move_mount, Meaning::Sandbox),
    (libc::SYS_pivot_root, Meaning::Sandbox),
    (libc::SYS_setns, Meaning::Sandbox),
];

/// The older calls, which newer processors lack.
#[cfg(target_arch = "x86_64")]
const OLDER_CALLS: &[(c_long, Meaning)] = &[
    (libc::SYS_open, Open(Plain(0), 1)),
    (libc::SYS_creat, Access(Plain(0), Effect::Write)),
    (libc::SYS_stat, Access(Plain(0), Effect::Look)),
    (libc::SYS_lstat, Access(Plain(0), Effect::Look)),
    (libc::SYS_access, Access(Plain(0), Effect::Look)),
    (libc::SYS_readlink, Access(Plain(0), Effect::Look)),
    (libc::SYS_getdents, Access(Descriptor(0), Effect::List)),
    (libc::SYS_chmod, Access(Plain(0), Effect::Write)),
    (libc::SYS_mkdir, Access(Plain(0), Effect::Replace)),
    (libc::SYS_mknod, Access(Plain(0), Effect::Replace)),
    (libc::SYS_symlink, Access(Plain(1), Effect::Replace)),
    (libc::SYS_unlink, Remove(Plain(0))),
    (libc::SYS_rmdir, Remove(Plain(0))),
    (libc::SYS_rename, Rename(Plain(0), Plain(1))),
    (libc::SYS_link, HardLink(Plain(0), Plain(1))),
];
#[cfg(not(target_arch = "x86_64"))]
const OLDER_CALLS: &[(c_long, Meaning)] = &[];

/// The calls at which a command must stop.
pub(super) fn numbers() -> impl Iterator<Item = c_long> {
    CALLS.iter().chain(OLDER_CALLS).map(|(number, _)| *number)
}

/// A call that a stopped thread is about to make.
pub(super) struct Call<'a> {
    pub(super) thread: libc::pid_t,
    pub(super) number: c_long,
    pub(super) arguments: [u64; 6],
    /// Reads a number of bytes at an address in the thread's memory.
    pub(super) read_memory: &'a dyn Fn(u64, u64) -> io::Result<Vec<u8>>,
}

impl Call<'_> {
    pub(super) fn record(&self, accesses: &mut Accesses<'_>) -> Result<(), Obstacle> {
        let Some((_, meaning)) = CALLS.iter().chain(OLDER_CALLS).find(|(number, _)| *number == self.number) else {
            return Ok(());
        };
        let mut add = |argument, effect| self.path(argument)?.map_or(Ok(()), |path| accesses.add(&path, effect));

        match *meaning {
            Access(argument, effect) => add(argument, effect),
            Open(argument, flags) => add(argument, effect_of_opening(self.integer(flags))),
            Meaning::OpenWithStructure => {
                // The flags are the first field, and all supported processors store its lower half first.
                let bytes = (self.read_memory)(self.arguments[2], 4)?;
                add(At(0), effect_of_opening(bytes.try_into().map_or(libc::O_RDWR, i32::from_le_bytes)))
            }
            // The new name can be used to change the old file.
            HardLink(old, new) => add(old, Effect::Write).and_then(|()| add(new, Effect::Replace)),
            Remove(argument) => self.path(argument)?.map_or(Ok(()), |path| accesses.add_removal(&path)),
            Rename(old, new) => match (self.path(old)?, self.path(new)?) {
                (Some(old), Some(new)) => accesses.add_rename(&old, &new),
                _ => Ok(()),
            },
            Meaning::Socket if [libc::AF_INET, libc::AF_INET6].contains(&self.integer(0)) => Err(Obstacle::Network),
            Meaning::Socket => Ok(()),
            Meaning::Bind => {
                if let Some(address) = self.unix_address()? {
                    accesses.add_listener(address);
                }
                Ok(())
            }
            Meaning::Connect => self.unix_address()?.map_or(Ok(()), |address| accesses.add_connection(&address)),
            Meaning::Sandbox => Err(Obstacle::OwnSandbox),
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "the kernel ignores the upper half too")]
    const fn integer(&self, place: usize) -> i32 {
        self.arguments[place] as i32
    }

    /// The absolute path in the arguments. It is none if the call is about a file that is already open, or if it will
    /// fail because of its arguments.
    fn path(&self, argument: PathArgument) -> io::Result<Option<PathBuf>> {
        let (descriptor, text_place) = match argument {
            Plain(place) => (libc::AT_FDCWD, place),
            At(place) => (self.integer(place), place + 1),
            Descriptor(place) => return self.open_path(self.integer(place)),
        };

        let path = PathBuf::from(self.text(self.arguments[text_place])?);
        if path.is_empty() {
            Ok(None)
        } else if path.is_absolute() {
            Ok(Some(path))
        } else {
            Ok(self.open_path(descriptor)?.map(|directory| directory.join(path)))
        }
    }

    /// The path of a descriptor; none for a pipe or a socket, and for one that is not open.
    fn open_path(&self, descriptor: i32) -> io::Result<Option<PathBuf>> {
        let link = if descriptor == libc::AT_FDCWD { "cwd".to_owned() } else { format!("fd/{descriptor}") };
        match fs::read_link(format!("/proc/{}/{link}", self.thread)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            path => Ok(Some(path?).filter(|path| path.is_absolute())),
        }
    }

    /// The text at an address. It is empty if the kernel will refuse it.
    fn text(&self, address: u64) -> io::Result<OsString> {
        let mut bytes = Vec::new();
        if address == 0 {
            return Ok(OsString::new());
        }

        // A path has at most the size of a page.
        let rest_of_page = PAGE_BYTES - address % PAGE_BYTES;
        for (start, length) in [(address, rest_of_page), (address + rest_of_page, PAGE_BYTES)] {
            bytes.extend((self.read_memory)(start, length)?);
            if let Some(end) = bytes.iter().position(|byte| *byte == 0) {
                bytes.truncate(end);
                return Ok(OsString::from_vec(bytes));
            }
        }
        Ok(OsString::new())
    }

    /// The address of `bind` or `connect`; none for other families than Unix.
    fn unix_address(&self) -> io::Result<Option<OsString>> {
        let length = u64::from(self.integer(2).unsigned_abs()).min(ADDRESS_MAX_BYTES);
        let bytes = (self.read_memory)(self.arguments[1], length)?;
        let Some((family, name)) = bytes.split_first_chunk() else { return Ok(None) };
        if i32::from(u16::from_ne_bytes(*family)) != libc::AF_UNIX {
            return Ok(None);
        }

        // A name that is not a path begins with a zero byte.
        let end = name.iter().skip(1).position(|byte| *byte == 0).map_or(name.len(), |place| place + 1);
        Ok(Some(OsString::from_vec(name[..end].to_vec())))
    }
}

const fn effect_of_opening(flags: i32) -> Effect {
    if flags & libc::O_PATH != 0 {
        Effect::Look
    } else if flags & (libc::O_WRONLY | libc::O_RDWR | libc::O_CREAT | libc::O_TRUNC) != 0 {
        Effect::Write
    } else {
        Effect::Read
    }
}
