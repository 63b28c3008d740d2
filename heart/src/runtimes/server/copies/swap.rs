//! Makes a copy live: prepares it while production runs, and then exchanges the two data directories atomically.
//!
//! The copy gets a file that names the swap, so the live data itself says whether the exchange has happened. Whenever
//! this process is killed, the live data is the old data or the new data, whole. If the server does not start with the
//! new data, the exchange is undone: a restore could not do that, because it needs a running server.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{io, thread};

use common::server_copies::{CopyReport, FileSwap, SideDatabase};
use host::{directory_size, remove_if_present, sync_directory, write_private};
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::files::leave_room;
use super::places::{LockedCopy, Places, SWAP_FILE};
use super::recovery::LOCK_OUT_SCRIPT;
use super::{read_script, run_script};
use crate::runtimes::server::conversion::convert;
use crate::runtimes::server::pause::{self, PAUSE_POLL_INTERVAL, Pause};
use crate::runtimes::server::postgres::{
    CONTROL_FILE, REPLACED_FILE, SYSTEM_IDENTIFIER_LABEL, control_field, major_of_data,
};
use crate::runtimes::server::side_server::{Clients, SideServer};

/// The files in which an administrator may have changed the settings of the live server.
const SETTINGS_FILES: [&str; 3] = ["postgresql.conf", "postgresql.auto.conf", "pg_hba.conf"];
/// The file in a data directory with the content that its control file had at its exchange.
const UNSTARTED_CONTROL_FILE: &str = "paasmaker-unstarted";
/// The longest wait for the server to start with new data. With no log to replay, it takes under a second.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The most swaps that a standby can miss. After more, it sets its data aside as if it were of another database.
const REPLACED_MAX: usize = 20;

/// Gives a copy the place, the accounts, the version and the settings of the live server.
pub(super) fn prepare(places: &Places, swap: FileSwap, database: &str) -> io::Result<()> {
    let script = read_script()?;
    let copy = places.lock(swap.from)?;
    let data = leave_room(&copy)?;

    // Nothing reads the slots of data that was live, so they would keep its log forever.
    for slot in fs::read_dir(data.join("pg_replslot"))? {
        remove_if_present(&slot?.path())?;
    }

    // The script is in the language of the live server's version, and may name its roles and settings.
    let live = places.live();
    match_version(&copy, &data, major_of_data(&live)?)?;
    SideServer::start(&copy.server(&data, Clients::Administrator, Vec::new()))?.administer(|access| {
        access.script("postgres", &format!("\\set owner {database}\n{LOCK_OUT_SCRIPT}"))?;
        run_script(access, database, &script)
    })?;

    for name in SETTINGS_FILES {
        match fs::read(live.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            settings => write_private(&data.join(name), &settings?)?,
        }
    }

    record_replaced(&live, &data)?;
    write_private(&data.join(SWAP_FILE), &serde_json::to_vec(&swap)?)?;
    sync_directory(&data)?;
    pause::announce(&places.settings.data)
}

/// Lets a standby of the live data, or of data before it, know that its copy was replaced on purpose.
fn record_replaced(live: &Path, data: &Path) -> io::Result<()> {
    let earlier = match fs::read_to_string(live.join(REPLACED_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        text => text?,
    };
    let system = control_field(live, SYSTEM_IDENTIFIER_LABEL)?;
    let systems: Vec<&str> = std::iter::once(system.as_str()).chain(earlier.lines()).take(REPLACED_MAX).collect();
    write_private(&data.join(REPLACED_FILE), systems.join("\n").as_bytes())
}

/// Upgrades a copy from before an upgrade of the live server.
fn match_version(copy: &LockedCopy<'_>, data: &Path, major: u32) -> io::Result<()> {
    let own_major = major_of_data(data)?;
    if own_major == major {
        return Ok(());
    }
    if own_major > major {
        return Err(io::Error::other(format!(
            "the data is from PostgreSQL {own_major}, but the server runs {major}: upgrade the server first"
        )));
    }

    // A copy has no passwords. Only this user can connect to the sockets of a conversion.
    write_private(&data.join("pg_hba.conf"), b"local all all trust\n")?;
    let converted: PathBuf = copy.begin_replacement()?;
    copy.fill(&converted, || {
        copy.places.reserve(data).check(data, directory_size(data))?;
        convert(&copy.places.settings, data, &converted, major)?;
        Ok(rustix::fs::syncfs(File::open(&converted)?)?)
    })?;

    renameat_with(CWD, data, CWD, &converted, RenameFlags::EXCHANGE)?;
    sync_directory(&data.join(".."))?;
    remove_if_present(&converted)
}

/// Exchanges a prepared copy with the live data, unless an earlier attempt has done so. None if the server did not
/// start with the new data, and has its old data again.
pub(super) fn exchange(places: &Places, swap: FileSwap) -> io::Result<Option<CopyReport>> {
    if places.last_swap()? != Some(swap) {
        let copy = places.lock(swap.from)?;
        exchange_files(places, swap, &copy.complete_path()?)?;
    }

    if undo_unless_started(places, swap, START_TIMEOUT)? {
        return Ok(None);
    }
    Ok(Some(CopyReport { bytes: directory_size(&places.own_path(SideDatabase::Kept(swap.keep))), contents: None }))
}

fn exchange_files(places: &Places, swap: FileSwap, data: &Path) -> io::Result<()> {
    let prepared_for: FileSwap = serde_json::from_slice(&fs::read(data.join(SWAP_FILE))?)?;
    if prepared_for != swap {
        return Err(io::Error::other("the copy was not prepared for this swap"));
    }
    write_private(&data.join(UNSTARTED_CONTROL_FILE), &fs::read(data.join(CONTROL_FILE))?)?;

    let _pause = Pause::begin(&places.settings.data)?;
    renameat_with(CWD, places.live(), CWD, data, RenameFlags::EXCHANGE)?;
    sync_directory(&places.settings.data)?;
    places.name_replaced_data()
}

/// Waits until the server has started with the new data. If it does not, puts the old data back and returns true.
fn undo_unless_started(places: &Places, swap: FileSwap, timeout: Duration) -> io::Result<bool> {
    let live = places.live();
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline && !has_started(&live)? {
        thread::park_timeout(PAUSE_POLL_INTERVAL);
    }

    // A server that has started is not paused.
    let _pause = if has_started(&live)? { None } else { Some(Pause::begin(&places.settings.data)?) };
    if places.last_swap()? != Some(swap) {
        // Another attempt was faster.
        return Ok(true);
    }
    // Data that has started may have writes, which must not be lost.
    if has_started(&live)? {
        return Ok(false);
    }
    places.undo_exchange(swap).map(|()| true)
}

/// True if a server has used the data since its exchange. It changes the control file before it admits clients.
fn has_started(data: &Path) -> io::Result<bool> {
    Ok(fs::read(data.join(CONTROL_FILE))? != fs::read(data.join(UNSTARTED_CONTROL_FILE))?)
}

#[cfg(test)]
mod tests {
    use common::manifest::service::settings::AssignedSettings;
    use common::secret::Secret;

    use super::*;
    use crate::runtimes::server::ServerSettings;

    const SWAP: FileSwap = FileSwap { from: SideDatabase::Loaded(3), keep: 4 };

    /// The directories of a server whose control file said `old`, and now says `new`.
    fn exchanged_in(directory: &Path) -> Places {
        let settings = ServerSettings {
            program: PathBuf::new(),
            data: directory.to_owned(),
            port: 0,
            is_local: true,
            relayed: None,
            password: Secret::new(String::new()),
            memory: 0,
            assigned: AssignedSettings::default(),
            lock: None,
        };
        let places = Places::new(settings, None);
        let copy = places.own_path(SWAP.from);
        write_private(&places.live().join(CONTROL_FILE), b"old").unwrap();
        write_private(&copy.join(CONTROL_FILE), b"new").unwrap();
        write_private(&copy.join(SWAP_FILE), &serde_json::to_vec(&SWAP).unwrap()).unwrap();

        exchange_files(&places, SWAP, &copy).unwrap();
        places
    }

    fn control_file(data: &Path) -> String {
        fs::read_to_string(data.join(CONTROL_FILE)).unwrap()
    }

    #[test]
    fn server_gets_its_old_data_back_if_the_new_data_does_not_start() {
        let directory = tempfile::tempdir().unwrap();
        let places = exchanged_in(directory.path());

        let is_undone = undo_unless_started(&places, SWAP, Duration::ZERO).unwrap();

        assert!(is_undone);
        assert_eq!(places.last_swap().unwrap(), None);
        assert_eq!(control_file(&places.live()), "old");
        assert_eq!(control_file(&places.own_path(SWAP.from)), "new");
    }

    #[test]
    fn data_that_starts_at_the_last_moment_stays_live() {
        let directory = tempfile::tempdir().unwrap();
        let places = exchanged_in(directory.path());
        fs::write(places.live().join(CONTROL_FILE), "started").unwrap();

        let is_undone = undo_unless_started(&places, SWAP, Duration::ZERO).unwrap();

        assert!(!is_undone);
        assert_eq!(control_file(&places.live()), "started");
        assert_eq!(control_file(&places.own_path(SideDatabase::Kept(SWAP.keep))), "old");
    }
}
