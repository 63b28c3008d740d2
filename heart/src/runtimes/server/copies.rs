//! `pm server copy TASK`: works on the copies of a managed PostgreSQL, each of which is a server of its own.
//!
//! `common::server_copies` lists the tasks. To read on: `places` has the directories and their locks, `loading` and
//! `recovery` make a copy, `serving` lets clients in, and `swap` makes a copy live. `base` is a cache for recoveries.

mod advice;
mod base;
mod files;
mod loading;
mod places;
mod recovery;
mod serving;
mod swap;

use std::io::{self, Write as _};

use common::server_copies::{CopyScript, CopyTask};
use serde::Serialize;

use self::places::Places;
use super::dump::ServerAccess;

pub(crate) use self::base::{BASE_LIFETIME, delete_base, last_use};
pub(crate) use self::places::{BASE_VARIABLE, ROOM_VARIABLE, SOCKETS_VARIABLE};

pub(super) fn run(arguments: &[String]) -> io::Result<()> {
    let [task] = arguments else {
        return Err(io::Error::other("`pm server copy` is started by the leader: TASK"));
    };

    match serde_json::from_str(task)? {
        CopyTask::List => print(&Places::open()?.list()?),
        CopyTask::Create { new, locale } => loading::create(&Places::open()?, &new, &locale),
        CopyTask::Serve(target) => serving::serve(&Places::open()?, &target),
        CopyTask::Client { target, arguments } => Err(serving::execute_client(&target, &arguments)),
        CopyTask::Finish(target) => print(&loading::finish(&Places::open()?, &target)?),
        CopyTask::Recover(recovery) => {
            let places = Places::open()?;
            let report = recovery::recover(&places, &recovery)?;
            advice::suggest_room(&places, &recovery.new)?;
            print(&report)
        }
        CopyTask::Prepare { swap, database } => swap::prepare(&Places::open()?, swap, &database),
        CopyTask::Exchange(swap) => print(&swap::exchange(&Places::open()?, swap)?),
        CopyTask::Discard(copy) => Places::open()?.lock(copy)?.discard(),
        CopyTask::Send(copy) => files::send(&Places::open()?, copy),
        CopyTask::Receive(new) => files::receive(&Places::open()?, &new),
        CopyTask::LeaveRoom => {
            let places = Places::open()?;
            places.list()?.copies.iter().try_for_each(|(copy, _)| files::leave_room(&places.lock(*copy)?).map(drop))
        }
        CopyTask::DescribeBase { wanted_bytes } => print(&base::describe(wanted_bytes)?),
        CopyTask::AdvanceBase { major, from, to } => base::advance(major, from.as_ref(), to),
    }
}

fn print(result: &impl Serialize) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(result)?)
}

fn read_script() -> io::Result<CopyScript> {
    Ok(serde_json::from_reader(io::stdin().lock())?)
}

/// Runs the leader's statements, and reports the optional ones that fail.
fn run_script(access: &ServerAccess<'_>, database: &str, script: &CopyScript) -> io::Result<()> {
    let text = |statements: &[String]| statements.iter().map(|statement| format!("{statement};\n")).collect::<String>();
    if !script.required.is_empty() {
        access.script("postgres", &text(&script.required))?;
    }
    if script.optional.is_empty() {
        return Ok(());
    }

    let failures = access.script(database, &format!("\\set ON_ERROR_STOP off\n{}", text(&script.optional)))?;
    failures.iter().try_for_each(|failure| writeln!(io::stderr(), "warning: left out of the new data: {failure}"))
}
