//! Gives MariaDB the node's time zones. Without them, `CONVERT_TZ` returns `NULL`, and filters by date find nothing.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use common::digest::Digest;

const ZONES: &str = "/usr/share/zoneinfo";
/// Debian has all zones twice more under these names. They would triple the time and the space.
const DUPLICATES: [&str; 2] = ["posix", "right"];

/// The statements that load the zones; none if the data has the present zones already.
///
/// The last statement records their digest in a table's comment, so an interrupted load is repeated at the next start.
pub(super) fn statements(data: &Path) -> io::Result<String> {
    let mark = format!("zones {}", Digest::of(&fs::read(Path::new(ZONES).join("tzdata.zi"))?));
    let definition = fs::read(data.join("mysql/time_zone.frm"))?;
    if String::from_utf8_lossy(&definition).contains(&mark) {
        return Ok(String::new());
    }

    let zones = tempfile::tempdir()?;
    for entry in fs::read_dir(ZONES)? {
        let entry = entry?;
        if DUPLICATES.iter().all(|name| entry.file_name() != *name) {
            symlink(entry.path(), zones.path().join(entry.file_name()))?;
        }
    }

    let converted = Command::new("mariadb-tzinfo-to-sql").arg(zones.path()).output()?;
    if !converted.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&converted.stderr).trim().to_owned()));
    }
    let load = String::from_utf8_lossy(&converted.stdout);
    Ok(format!("USE mysql;\n{load}\nALTER TABLE mysql.time_zone COMMENT '{mark}';\n"))
}
