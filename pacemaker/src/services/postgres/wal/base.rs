//! Base backups: the files of a running server, and the log that makes them consistent.

use std::io;

use common::wal_archive::FilePart;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::oneshot;

use super::{LogState, PARTS_IN_FLIGHT, WalReader, encode, number, query, ranges};
use crate::services::Content;

/// Lists the data directory, without what a server creates again or must not find. Files may vanish meanwhile.
const FILES_QUERY: &str = "\
WITH RECURSIVE files (path, size, isdir) AS (
    SELECT ''::text, 0::bigint, true
    UNION ALL
    SELECT files.path || name || CASE WHEN stat.isdir THEN '/' ELSE '' END, stat.size, stat.isdir
    FROM files, pg_ls_dir(CASE WHEN files.isdir THEN './' || files.path END, true, false) AS name,
        pg_stat_file(files.path || name, true) AS stat
    WHERE stat.size IS NOT NULL
        AND files.path NOT IN ('pg_wal/', 'pg_replslot/', 'pg_dynshmem/', 'pg_notify/', 'pg_serial/', 'pg_snapshots/',
            'pg_stat_tmp/', 'pg_subtrans/')
        AND name NOT IN ('postmaster.pid', 'postmaster.opts', 'postgresql.auto.conf')
        AND name !~ '^(pgsql_tmp|pg_internal\\.init)')
SELECT path, CASE WHEN isdir THEN 0 ELSE size END FROM files WHERE path <> ''";

impl WalReader {
    /// A base backup in the format of the archive. When the whole backup was read, the receiver gets the state that it
    /// ends with. If the session ends earlier, the server cancels the backup.
    pub(crate) async fn base(&self) -> io::Result<(Content, oneshot::Receiver<LogState>)> {
        let (start_call, stop_call) = match self.major {
            ..15 => ("pg_start_backup('paasmaker', true, false)", "pg_stop_backup(false, false)"),
            _ => ("pg_backup_start('paasmaker', true)", "pg_backup_stop(false)"),
        };
        let start_query = format!("SELECT ({start_call} - '0/0')::bigint");
        let start = number(&self.row(&start_query).await?, 0) / self.segment_bytes * self.segment_bytes;

        let parts = query(&self.client, FILES_QUERY, &[])
            .await?
            .into_iter()
            .flat_map(|file| split_into_parts(file.get(0), number(&file, 1)));
        let reader = self.clone();
        let files = stream::iter(parts).map(move |part| {
            let reader = reader.clone();
            async move {
                if part.size == 0 {
                    return encode(part, &[]);
                }
                // If the file has become shorter or is gone, the log records that too.
                match reader.read(&part).await? {
                    Some(bytes) => encode(part, &bytes),
                    None => Ok(bytes::Bytes::new()),
                }
            }
        });

        let reader = self.clone();
        let (sender, receiver) = oneshot::channel();
        let end = stream::once(async move {
            let row = reader.row(&format!("SELECT labelfile FROM {stop_call}")).await?;
            let label: String = row.get(0);
            let part = FilePart { path: "backup_label".to_owned(), size: label.len() as u64, offset: 0, length: 0 };
            let label = stream::iter([encode(part, label.as_bytes())]);
            let state = reader.commit_marker().await?;
            // Without a receiver, the backup was given up.
            sender.send(state).unwrap_or_default();
            Ok::<_, io::Error>(label.chain(reader.log(start..state.position)))
        });

        Ok((files.buffered(PARTS_IN_FLIGHT).chain(end.try_flatten()).boxed(), receiver))
    }
}

/// The parts of a file. An empty file or a directory has one part too.
fn split_into_parts(path: String, size: u64) -> Vec<FilePart> {
    ranges(0..size.max(1))
        .map(move |range| FilePart { path: path.clone(), size, offset: range.start, length: range.end - range.start })
        .collect()
}
