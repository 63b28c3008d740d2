//! Makes a copy from the files of a server: replays their log, and removes what belongs to the original.
//!
//! Each copy gets a new system identifier. So no standby or archive can mistake it for its original or another copy.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;

use common::server_copies::{CopyPurpose, CopyReport, Recipient, Recovery, RecoveryInput};
use host::directory_size;

use super::base::{self, ReadableBase};
use super::places::{LockedCopy, Places};
use crate::runtimes::server::conversion::{COLLATION_VERSIONS, REINDEX_SCRIPT};
use crate::runtimes::server::dump::ServerAccess;
use crate::runtimes::server::postgres::{CONTROL_FILE, check_shut_down, program_for};
use crate::runtimes::server::run;
use crate::runtimes::server::side_server::{Clients, SideServer, UNFLUSHED};
use crate::runtimes::server::unpack::{ReplayTarget, begin_replay, target_at, unpack};

/// Takes the passwords of all roles, and lets only the administrator and the owner `:owner` log in. Rewriting the
/// table removes the old rows from its file.
pub(super) const LOCK_OUT_SCRIPT: &str = r"
UPDATE pg_authid SET rolpassword = NULL, rolvaliduntil = NULL, rolconnlimit = -1,
    rolcanlogin = rolname IN (current_user, :'owner') WHERE rolname !~ '^pg_';
VACUUM FULL pg_authid;
";
/// Drops the other databases, and renames the database and the role `:original` to `:owner`.
const RENAME_SCRIPT: &str = r"
SELECT format('DROP DATABASE %I', datname) FROM pg_database
    WHERE datname NOT IN (:'original', 'postgres', 'template0', 'template1') \gexec
SELECT format('ALTER %s %I RENAME TO %I', kind, :'original', :'owner')
    FROM unnest(ARRAY['DATABASE', 'ROLE']) AS kind WHERE :'original' <> :'owner' \gexec
";
/// Gives the objects of all other roles in one database to the owner `:owner`, and revokes their privileges.
const DISOWN_SCRIPT: &str = r"
SELECT format('REASSIGN OWNED BY %I TO %I', rolname, :'owner'), format('DROP OWNED BY %I', rolname)
    FROM pg_roles WHERE rolname !~ '^pg_' AND rolname NOT IN (current_user, :'owner') \gexec
";
const DROP_ROLES_SCRIPT: &str = r"
SELECT format('DROP ROLE %I', rolname) FROM pg_roles
    WHERE rolname !~ '^pg_' AND rolname NOT IN (current_user, :'owner') \gexec
";
/// Removes the statistics of one database that may quote passwords: those of roles and of subscriptions.
const FORGET_PASSWORDS_SCRIPT: &str = r"
DELETE FROM pg_statistic WHERE starelid IN ('pg_authid'::regclass, 'pg_subscription'::regclass);
VACUUM FULL pg_statistic;
";
/// Removes all subscriptions with their passwords. They would take the changes that are meant for the original.
const DROP_SUBSCRIPTIONS_SCRIPT: &str = r"
SELECT format('ALTER SUBSCRIPTION %I DISABLE', subname),
    format('ALTER SUBSCRIPTION %I SET (slot_name = NONE)', subname), format('DROP SUBSCRIPTION %I', subname)
    FROM pg_subscription JOIN pg_database ON pg_database.oid = subdbid WHERE datname = current_database() \gexec
VACUUM FULL pg_subscription;
";
/// Removes the statistics of columns, which the owner can read, and which quote their most common values.
const FORGET_STATISTICS_SCRIPT: &str = r"
DELETE FROM pg_statistic WHERE starelid >= 16384;
DELETE FROM pg_statistic_ext_data;
";
/// Removes what imports have next to the application's tables. No command that scrubs the data knows those rows.
const DROP_IMPORTS_SCRIPT: &str = r"
SELECT format('DROP SCHEMA %I CASCADE', nspname) FROM pg_namespace
    WHERE nspname ~ '^pm_(staged_[0-9]+|replaced_[0-9]+|overwritten)$' \gexec
";
/// A query for the extensions of a database that these programs lack.
const MISSING_EXTENSIONS_QUERY: &str =
    "SELECT extname FROM pg_extension WHERE extname NOT IN (SELECT name FROM pg_available_extensions);";
/// A query for whether this machine sorts the text of the current database differently.
const COLLATION_CHANGED_QUERY: &str = "SELECT 1 FROM pg_database \
    WHERE datname = current_database() AND datcollversion <> pg_database_collation_actual_version(oid);";
/// The end of a query for the application's tables.
const OWN_TABLES: &str = "FROM pg_class c WHERE relkind = 'r' AND relpersistence <> 't' AND c.oid >= 16384";

/// Makes a complete copy. For a test, it only counts the rows.
pub(super) fn recover(places: &Places, recovery: &Recovery) -> io::Result<CopyReport> {
    let new = &recovery.new;
    let program = program_for(recovery.major)?;
    let copy = places.lock(new.target.copy)?;
    let base = match &recovery.input {
        RecoveryInput::Base(progress) => Some(ReadableBase::open(progress)?),
        RecoveryInput::BaseBackup | RecoveryInput::Archive(_) => None,
    };
    let data = match &base {
        Some(base) => copy.begin(new, 0, |parent| base.shares_blocks_with(parent))?,
        None => base::retry_without(|| copy.begin(new, 0, |_| false))?,
    };

    let contents = copy.fill(&data, || {
        let reserve = places.reserve(&data);
        let time = match recovery.input {
            RecoveryInput::Archive(time) => Some(time.to_string()),
            RecoveryInput::BaseBackup | RecoveryInput::Base(_) => None,
        };
        let target = if let Some(base) = base {
            ReplayTarget::Position(base.clone_into(&data, reserve)?)
        } else {
            unpack(&data, reserve)?;
            time.as_deref().map_or(Ok(ReplayTarget::Consistent), |time| target_at(&program, &data, time))?
        };
        replay(&copy, &data, target, recovery)
    })?;

    if new.purpose == CopyPurpose::Test {
        return Ok(CopyReport { bytes: directory_size(&data), contents });
    }
    copy.fill(&data, || renew_identity(&program, &data))?;
    Ok(CopyReport { bytes: directory_size(&copy.complete(&data)?), contents })
}

/// Replays the log. Returns the contents for a test, and otherwise hands the data over to its recipient.
fn replay(
    copy: &LockedCopy<'_>,
    data: &Path,
    target: ReplayTarget<'_>,
    recovery: &Recovery,
) -> io::Result<Option<String>> {
    let mut settings = begin_replay(data, target, "promote")?;
    settings.push(UNFLUSHED.to_owned());

    SideServer::start(&copy.server(data, Clients::Administrator, settings))?.administer(|access| {
        let original = &recovery.original;
        access.reopen(original)?;
        if let Some(extension) = access.rows(original, MISSING_EXTENSIONS_QUERY)?.first() {
            let reason = format!("its server lacks the extension `{extension}`");
            return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
        }

        if recovery.new.purpose == CopyPurpose::Test {
            return count_contents(access, original).map(Some);
        }
        hand_over(access, recovery).map(|()| None)
    })
}

fn hand_over(access: &ServerAccess<'_>, recovery: &Recovery) -> io::Result<()> {
    let owner = &recovery.new.target.database;
    // The names have only letters, digits and `_`.
    let with_names = |script: &str| format!("\\set original {}\n\\set owner {owner}\n{script}", recovery.original);
    access.script("postgres", &with_names(&format!("{RENAME_SCRIPT}{LOCK_OUT_SCRIPT}")))?;

    let databases = &access.rows("postgres", "SELECT datname FROM pg_database WHERE datallowconn;")?;
    if recovery.recipient != Recipient::Original {
        for database in databases {
            access.script(database, &with_names(&format!("{DROP_SUBSCRIPTIONS_SCRIPT}{DISOWN_SCRIPT}")))?;
        }
        access.script("postgres", &with_names(DROP_ROLES_SCRIPT))?;
    }
    if recovery.recipient == Recipient::Preview {
        access.script(owner, &format!("{DROP_IMPORTS_SCRIPT}{FORGET_STATISTICS_SCRIPT}"))?;
    }
    for database in databases {
        access.script(database, FORGET_PASSWORDS_SCRIPT)?;
    }

    if recovery.major >= COLLATION_VERSIONS && !access.rows(owner, COLLATION_CHANGED_QUERY)?.is_empty() {
        access.script(owner, REINDEX_SCRIPT)?;
    }
    Ok(())
}

/// Reads every row, which also verifies the checksums of the pages. Unlike a query, `COPY` calls no function of the
/// application, which would run as a superuser.
fn count_contents(access: &ServerAccess<'_>, database: &str) -> io::Result<String> {
    let tables = access.count_lines(database, &format!("SELECT c.oid {OWN_TABLES};"))?;
    let first_column = "SELECT format('(%I)', attname) FROM pg_attribute \
        WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '' ORDER BY attnum LIMIT 1";
    let copies =
        format!("SELECT format('COPY %s %s TO STDOUT', c.oid::regclass, ({first_column})) {OWN_TABLES} \\gexec");
    let rows = access.count_lines(database, &copies)?;

    let count = |number: u64, noun: &str| format!("{number} {noun}{}", if number == 1 { "" } else { "s" });
    Ok(format!("{}, {}", count(tables, "table"), count(rows, "row")))
}

/// Gives stopped data a new system identifier and an empty log, which no longer has anything of the original.
fn renew_identity(program: &Path, data: &Path) -> io::Result<()> {
    // With any other state, the log would still be needed.
    check_shut_down(data)?;

    // The identifier is the first field. `pg_resetwal` keeps it, and corrects the checksum. SQL shows it as signed.
    let identifier = getrandom::u64().map_err(io::Error::other)? >> 1;
    OpenOptions::new().write(true).open(data.join(CONTROL_FILE))?.write_all_at(&identifier.to_ne_bytes(), 0)?;
    run(Command::new(program.with_file_name("pg_resetwal")).arg("--force").arg(data))
}
