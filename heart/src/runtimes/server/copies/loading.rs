//! Makes a copy from a dump: creates an empty server, and completes it once a client has loaded the dump.

use std::io;
use std::process::Command;

use common::manifest::service::ADMINISTRATOR;
use common::server_copies::{CopyDatabase, CopyReport, NewCopy};
use host::directory_size;

use super::places::Places;
use super::{base, read_script, run_script};
use crate::runtimes::server::postgres::{check_shut_down, major_of_data, program_for};
use crate::runtimes::server::run;
use crate::runtimes::server::side_server::{Clients, SideServer, UNFLUSHED};

/// The most that a load needs next to its data: its log, and the files in which it sorts an index.
const WORKSPACE_MAX_BYTES: u64 = 1 << 30;
/// The setting for the most cores that build indexes. A copy has a low priority, so it only gets those that are idle.
const LOAD_CORES: &str = "max_parallel_maintenance_workers=4";

/// The settings of a server whose files are worthless until the load has ended.
pub(super) fn load_settings(places: &Places) -> Vec<String> {
    let sorting_memory = format!("maintenance_work_mem={}MB", places.settings.memory.min(1 << 30) >> 20);
    let settings =
        [UNFLUSHED, "full_page_writes=off", "wal_level=minimal", "max_wal_senders=0", "synchronous_commit=off"];
    settings.into_iter().chain([LOAD_CORES]).map(str::to_owned).chain([sorting_memory]).collect()
}

/// Creates an empty server with the version of the live one.
pub(super) fn create(places: &Places, new: &NewCopy, locale: &[String]) -> io::Result<()> {
    let script = read_script()?;
    let program = program_for(major_of_data(&places.live())?)?;
    let copy = places.lock(new.target.copy)?;
    let data = base::retry_without(|| copy.begin(new, new.bytes.min(WORKSPACE_MAX_BYTES), |_| false))?;

    copy.fill(&data, || {
        let mut initdb = Command::new(program.with_file_name("initdb"));
        initdb.arg("--pgdata").arg(&data).args(locale);
        initdb.args(["--username", ADMINISTRATOR, "--encoding=UTF8", "--auth=reject", "--data-checksums", "--no-sync"]);
        run(&mut initdb)?;

        let server = SideServer::start(&copy.server(&data, Clients::Administrator, load_settings(places)))?;
        server.administer(|access| run_script(access, &new.target.database, &script))
    })
}

/// Completes a loaded copy.
pub(super) fn finish(places: &Places, target: &CopyDatabase) -> io::Result<CopyReport> {
    let script = read_script()?;
    let copy = places.lock(target.copy)?;
    let data = copy.partial_path().ok_or_else(|| io::Error::other("the loaded data is missing on its machine"))?;

    copy.fill(&data, || {
        // A load flushes nothing, so a crash would have lost rows without an error.
        check_shut_down(&data)?;
        let server = SideServer::start(&copy.server(&data, Clients::Administrator, load_settings(places)))?;
        server.administer(|access| {
            access.reopen(&target.database)?;
            run_script(access, &target.database, &script)
        })
    })?;
    Ok(CopyReport { bytes: directory_size(&copy.complete(&data)?), contents: None })
}
