//! Prepares the files of a scrubbed copy for previews: only named paths stay, and no database keeps an old value.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use host::remove_if_present;
use rusqlite::Connection;

use super::part::Part;
use super::sqlite::{databases_of, files_of_database};
use crate::error::ToolError;
use crate::failed;

/// A query for the full-text indexes, which keep the words of deleted rows until their segments are merged.
const INDEXES_QUERY: &str = "SELECT name FROM sqlite_schema WHERE sql LIKE 'CREATE VIRTUAL TABLE%USING%fts_%'
    AND sql NOT LIKE '%vocab%' AND sql NOT LIKE '%fts4aux%' AND sql NOT LIKE '%fts3tokenize%'";

/// Reads the paths that stay in each directory from standard input. `directories` has the name and the path of each.
pub(crate) fn run(directories: &[(String, PathBuf)]) -> Result<(), ToolError> {
    let named: BTreeMap<String, Vec<PathBuf>> = serde_json::from_reader(io::stdin().lock())
        .map_err(|error| failed(format!("could not read the paths that stay: {error}")))?;

    for (service, directory) in directories {
        prune(directory, named.get(service).map_or(&[], Vec::as_slice))
            .map_err(|error| failed(format!("could not prepare `{service}`: {error}")))?;
    }
    Ok(())
}

fn prune(directory: &Path, named: &[PathBuf]) -> io::Result<()> {
    // The last transactions of a named database may be in the files next to it.
    let staying: Vec<PathBuf> = named
        .iter()
        .map(|path| directory.join(path).components().collect::<PathBuf>())
        .flat_map(|path| Vec::from_iter(files_of_database(&path)))
        .collect();
    remove_others(directory, &staying)?;

    for file in databases_of(&Part::all_of(directory)) {
        let path = directory.join(&file);
        rewrite(&path).map_err(|error| io::Error::other(format!("could not rewrite `{}`: {error}", file.display())))?;
        files_of_database(&path).skip(1).try_for_each(|sidecar| remove_if_present(&sidecar))?;
    }
    Ok(())
}

/// Deletes everything in a directory that is neither one of the paths nor above one. It follows no link.
fn remove_others(directory: &Path, staying: &[PathBuf]) -> io::Result<()> {
    if staying.iter().any(|path| path == directory) {
        return Ok(());
    }

    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() && staying.iter().any(|stays| stays.starts_with(&path)) {
            remove_others(&path, staying)?;
        } else if !staying.contains(&path) {
            remove_if_present(&path)?;
        }
    }
    Ok(())
}

/// Writes a database anew, without its free pages, the samples in its statistics, and deleted words in its indexes.
fn rewrite(path: &Path) -> rusqlite::Result<()> {
    let connection = Connection::open(path)?;
    let indexes: Vec<String> =
        connection.prepare(INDEXES_QUERY)?.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;

    for index in indexes {
        let name = format!("\"{}\"", index.replace('"', "\"\""));
        let command = |word: &str| connection.execute_batch(&format!("INSERT INTO {name}({name}) VALUES ('{word}')"));
        // An index without the texts cannot be built again.
        command("rebuild").or_else(|_| command("optimize"))?;
    }
    connection.execute_batch("DROP TABLE IF EXISTS sqlite_stat4; VACUUM; PRAGMA wal_checkpoint(TRUNCATE)")?;
    connection.close().map_err(|(_, error)| error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_paths_stay() {
        let directory = tempfile::tempdir().unwrap();
        let files = ["media/products/a.png", "media/passports/b.png", "media/products.zip", "keys/secret"];
        for file in files {
            host::write_private(&directory.path().join(file), b"content").unwrap();
        }

        prune(directory.path(), &["media/products".into()]).unwrap();

        assert_eq!(files.map(|file| directory.path().join(file).exists()), [true, false, false, false]);
    }

    #[test]
    fn database_keeps_no_scrubbed_value_in_free_pages_statistics_or_indexes() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("shop.db");
        let statements = "PRAGMA journal_mode = WAL; PRAGMA secure_delete = OFF;
            CREATE TABLE users (email TEXT); CREATE INDEX by_email ON users (email);
            CREATE VIRTUAL TABLE notes USING fts5 (text);
            WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500)
                INSERT INTO users SELECT 'annamarker@customer.example' || i FROM n;
            INSERT INTO notes VALUES ('annamarker'); ANALYZE;
            UPDATE users SET email = 'x'; UPDATE notes SET text = 'y'";
        Connection::open(&path).unwrap().execute_batch(statements).unwrap();
        let has_marker = || String::from_utf8_lossy(&fs::read(&path).unwrap()).contains("annamarker");
        assert!(has_marker());

        prune(directory.path(), &[PathBuf::new()]).unwrap();

        assert!(!has_marker());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        let count = Connection::open(&path).unwrap().query_row("SELECT count(*) FROM users", [], |row| row.get(0));
        assert_eq!(count, Ok(500));
    }
}
