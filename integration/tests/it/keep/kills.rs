//! `pm kept-paths` is killed before each of its changes to the disk, and then repeated (A5).

use std::path::Path;

use anyhow::Result;
use integration::pm_program;
use testing::{need, require};
use tokio::process::Command;

use crate::support::run_in_shell;

/// Two instances and an earlier instance, each with a database whose rows are only in its log.
const FILES: &str = r#"
database() { mkdir -p "${1%/*}"; sqlite3 "$1" '.dbconfig no_ckpt_on_close on' "PRAGMA journal_mode = wal; CREATE TABLE t AS SELECT '$2'"; }
mkdir -p files/store/var && cd files
database older/var/db older; touch -d yesterday older/var/*; echo a >older/var/a
database newer/var/db newer; ln -s a newer/var/link
database store/.pm-earlier/files/var/earlier earlier
mkdir package; echo b >package/notes.txt
"#;
/// Runs all steps, kills each at its `$number`th `$call`, and repeats it. Then prints the store.
const ROUND: &str = r#"
rm -rf round; cp -a files round; store=$PWD/round/store
step() (
    cd "round/$1"; set -- "$pm" kept-paths "$2" "$store" "${@:3}"
    strace -o /dev/null -e "trace=$call" -e "inject=$call:signal=KILL:when=$number" "$@" || { echo killed >&2; "$@"; }
)
step older first var/; step newer collect var/; step package recover var/; step package store; step package link var/ notes.txt
cd round/package; sqlite3 var/db 'SELECT * FROM t'; sqlite3 var/earlier 'SELECT * FROM t'; cat var/link notes.txt; ls -A "$store"
"#;

async fn bash(directory: &Path, script: &str) -> Result<integration::PmOutput> {
    run_in_shell(Command::new("bash"), directory, script).await?.success()
}

#[tokio::test]
async fn killed_merge_keeps_each_database_with_its_log() -> Result<()> {
    require(&[need::STRACE, need::SQLITE]);
    // Each round calls `syncfs` several times. On a disk, that would wait for all that other tests have written.
    let directory = tempfile::tempdir_in("/dev/shm")?;
    let pm = pm_program()?;
    bash(directory.path(), FILES).await?;

    for call in ["/^rename", "/^link", "/^unlink", "/^mkdir", "/^symlink", "/chmod", "syncfs"] {
        for number in 1.. {
            let variables = format!("pm='{}' call={call} number={number}", pm.display());
            let round = bash(directory.path(), &format!("{variables}{ROUND}")).await?;

            assert_eq!(round.stdout, "newer\nearlier\na\nb\nnotes.txt\nvar\n", "{call} {number}");
            if !round.stderr.contains("killed") {
                assert!(number > 1, "no step calls {call}");
                break;
            }
        }
    }
    Ok(())
}
