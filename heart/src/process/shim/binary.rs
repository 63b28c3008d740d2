//! Explains why a compiled program cannot run on this machine: its processor, system or loader.
//!
//! This reads only the few fields of the ELF header that the kernel uses.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

const ELF_MAGIC: &[u8] = b"\x7fELF";

/// The first bytes of programs for other systems.
const FOREIGN_MAGICS: [(&[u8], &str); 3] =
    [(b"MZ", "Windows"), (b"\xcf\xfa\xed\xfe", "macOS"), (b"\xca\xfe\xba\xbe\0\0\0", "macOS")];

/// The offsets of the processor and of the address size in the header.
const MACHINE_OFFSET: usize = 18;
const CLASS_OFFSET: usize = 4;
const CLASS_64: u8 = 2;

/// The processors of servers and developers' machines, by their number in the header.
const PROCESSOR_NAMES: [(u16, &str); 7] = [
    (3, "x86 with 32 bits"),
    (21, "POWER"),
    (22, "s390"),
    (40, "32-bit ARM"),
    (62, "x86_64"),
    (183, "64-bit ARM (aarch64)"),
    (243, "RISC-V"),
];

/// The type of the segment that names the loader.
const INTERPRETER_SEGMENT: u32 = 3;

/// The longest path of a loader that the kernel accepts.
const LOADER_MAX_BYTES: u64 = 4096;

/// True if a file with this beginning is a compiled program, for any system.
pub(super) fn is_binary(start: &[u8]) -> bool {
    start.starts_with(ELF_MAGIC) || FOREIGN_MAGICS.iter().any(|(magic, _)| start.starts_with(magic))
}

/// Why the program cannot run here; `None` if there is no visible reason.
pub(super) fn diagnose(path: &Path, start: &[u8]) -> Option<String> {
    if let Some((_, system)) = FOREIGN_MAGICS.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Some(format!("was built for {system}: build it for Linux"));
    }

    let machine = read_u16(start, MACHINE_OFFSET)?;
    let native = native_machine().ok()?;
    if machine != native {
        return Some(format!("was built for {}, but this node has {}", machine_name(machine), machine_name(native)));
    }

    let loader = read_loader(path, start).ok()??;
    if Path::new(&loader).exists() {
        return None;
    }
    Some(format!(
        "needs the loader {loader}, which this node does not have: \
         build it on a system like the node's, or link it statically"
    ))
}

/// The processor of this machine, from the header of the current program.
fn native_machine() -> io::Result<u16> {
    let mut machine = [0; 2];
    File::open("/proc/self/exe")?.read_exact_at(&mut machine, MACHINE_OFFSET as u64)?;
    Ok(u16::from_le_bytes(machine))
}

fn machine_name(machine: u16) -> String {
    match PROCESSOR_NAMES.iter().find(|(number, _)| *number == machine) {
        Some((_, name)) => (*name).to_owned(),
        None => format!("another processor (number {machine})"),
    }
}

/// The loader that a program needs; none for a static program.
fn read_loader(path: &Path, start: &[u8]) -> io::Result<Option<String>> {
    let file = File::open(path)?;
    let is_64 = start.get(CLASS_OFFSET) == Some(&CLASS_64);

    // The table of segments: its offset, the length of an entry, and the number of entries.
    let (table, length, count) = if is_64 {
        (read_u64(start, 32), read_u16(start, 54), read_u16(start, 56))
    } else {
        (read_u32(start, 28), read_u16(start, 42), read_u16(start, 44))
    };
    let (Some(table), Some(length), Some(count)) = (table, length, count) else {
        return Ok(None);
    };

    for index in 0..u64::from(count) {
        let mut segment = vec![0; usize::from(length)];
        file.read_exact_at(&mut segment, table + index * u64::from(length))?;
        if read_u32(&segment, 0) != Some(u64::from(INTERPRETER_SEGMENT)) {
            continue;
        }

        let (offset, size) = if is_64 {
            (read_u64(&segment, 8), read_u64(&segment, 32))
        } else {
            (read_u32(&segment, 4), read_u32(&segment, 16))
        };
        let size = size.unwrap_or_default().min(LOADER_MAX_BYTES);
        let mut name = vec![0; usize::try_from(size).unwrap_or_default()];
        file.read_exact_at(&mut name, offset.unwrap_or_default())?;
        let name = String::from_utf8_lossy(&name);
        return Ok(Some(name.trim_end_matches('\0').to_owned()));
    }

    Ok(None)
}

fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    let bytes = bytes.get(at..)?.first_chunk()?;
    Some(u16::from_le_bytes(*bytes))
}

/// Returns a `u64` like [`read_u64`], so that the fields of 32-bit and 64-bit programs have the same type.
fn read_u32(bytes: &[u8], at: usize) -> Option<u64> {
    let bytes = bytes.get(at..)?.first_chunk()?;
    Some(u32::from_le_bytes(*bytes).into())
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    let bytes = bytes.get(at..)?.first_chunk()?;
    Some(u64::from_le_bytes(*bytes))
}
