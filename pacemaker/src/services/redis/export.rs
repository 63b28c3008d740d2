//! Exports the live data of a Redis: from a snapshot if the server is managed, and otherwise key by key.
//!
//! The pacemaker asks for the snapshot as a replica would. The server then forks and writes it to its disk, so the
//! application does not wait, however slowly the backup is stored.

use std::io::{self, Read, Write};

use common::api::backups::BackupWarning;
use pacemaker_raft::thread::spawn_blocking;

use super::rdb::{Record, Snapshot};
use super::wire::write_command;
use super::{beside, functions, open_client, prefix, transfer};
use crate::services::ServiceRequest;
use crate::services::account::Account;
use crate::services::transfer::{Export, spawn_writer};

pub(super) async fn export(request: ServiceRequest) -> io::Result<Export> {
    let has_functions = request.is_managed;
    let hidden_prefix = beside::prefix(&Account::for_request(&request)?);

    let snapshot = if request.is_managed {
        let request = request.clone();
        let snapshot = spawn_blocking(move || Snapshot::open(open_client(&request)?.into_snapshot()?)).await?;
        snapshot.map_err(|error| format!("the server made no usable snapshot: {error}"))
    } else {
        Err("an offered Redis is read key by key".to_owned())
    };
    let warning = snapshot
        .as_ref()
        .err()
        .map(|reason| BackupWarning::new(format!("The keys are not of one moment, because {reason}.")));

    let content = spawn_writer(move |out| {
        let payload = if let Ok(mut snapshot) = snapshot {
            write_keys(&mut snapshot, &hidden_prefix, out)?;
            snapshot.into_functions()
        } else {
            let mut client = open_client(&request)?;
            transfer::export(&mut client, &prefix(&request)?, Some(&hidden_prefix), out)?;
            if has_functions { functions::dump(&mut client)? } else { None }
        };

        match payload {
            Some(payload) if has_functions => functions::write(out, &payload),
            _ => Ok(()),
        }
    });
    Ok(Export { content, warning })
}

/// Writes the keys of a snapshot as commands, except for those with a hidden prefix.
fn write_keys(snapshot: &mut Snapshot<impl Read>, hidden_prefix: &str, out: &mut impl Write) -> io::Result<()> {
    // Without any command, the export of an empty server could not be imported.
    write_command(out, &[b"SELECT", b"0"])?;

    while let Some(record) = snapshot.next()? {
        match record {
            Record::Database(number) => write_command(out, &[b"SELECT", number.to_string().as_bytes()])?,
            Record::Key { name, .. } if name.starts_with(hidden_prefix.as_bytes()) => {}
            Record::Key { name, expiry, payload } => {
                let expiry = expiry.to_string();
                write_command(out, &[b"RESTORE", &name, expiry.as_bytes(), &payload, b"REPLACE", b"ABSTTL"])?;
            }
        }
    }
    Ok(())
}
