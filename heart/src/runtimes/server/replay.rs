//! `pm server replay MAJOR DATABASE TIME`: reads a base backup and archived log of a PostgreSQL server from standard
//! input, replays the log up to a time in a temporary server, and writes a backup of one database to standard output.
//!
//! This is the way to another version and to offered servers. It runs as a task in an empty sandbox, whose files are
//! deleted when it ends.

use std::fs::File;
use std::{env, io};

use super::postgres::program_for;
use super::side_server::{Clients, SideServer, SideServerSpec, UNFLUSHED};
use super::space::Reserve;
use super::unpack::{begin_replay, target_at, unpack};

pub(super) fn run(arguments: &[String]) -> io::Result<()> {
    let [major, database, time] = arguments else {
        let usage = "`pm server replay` is started by the leader: MAJOR DATABASE TIME";
        return Err(io::Error::other(usage));
    };

    let program = program_for(major.parse().map_err(io::Error::other)?)?;
    let data = env::temp_dir().join("replay");
    host::create_private_directory(&data)?;
    let reserve = Reserve::of_shared_disk(&data);
    unpack(&data, reserve)?;

    let mut settings = begin_replay(&data, target_at(&program, &data, time)?, "promote")?;
    settings.push(UNFLUSHED.to_owned());
    let lock = File::open(&data)?;
    let spec = SideServerSpec { data: &data, lock: &lock, clients: Clients::Administrator, reserve, settings };
    SideServer::start(&spec)?.administer(|access| {
        access.reopen(database)?;
        access.dump(database)
    })
}
