//! Acknowledged writes are never lost.

use std::fs;

use common::api::CreateWorkspace;
use common::id::WorkspaceStub;
use pacemaker::OpenError;
use testing::{SmallDisk, need, require};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::harness::{Pacemaker, config, eventually, fresh};

/// The number of concurrent writers.
const WRITERS: usize = 200;
/// Room for a new log and for the reserve that the log keeps.
const SMALL_DISK_BYTES: usize = 96 * 1024 * 1024;

#[tokio::test]
async fn everything_acknowledged_to_many_writers_survives_a_crash() {
    let (directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let (sender, mut acknowledged) = tokio::sync::mpsc::unbounded_channel();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let client = client.clone();
        let sender = sender.clone();
        writers.spawn(async move {
            for round in 0..5 {
                let stub = format!("w{writer}-{round}");
                if client.create_workspace(&workspace(&stub), &stub).await.is_ok() {
                    sender.send(stub).unwrap();
                }
            }
        });
    }

    // The crash comes when about half of the thousand writes have been acknowledged.
    let mut confirmed = Vec::new();
    while confirmed.len() < WRITERS * 5 / 2 {
        confirmed.push(acknowledged.recv().await.unwrap());
    }
    pacemaker.crash();
    writers.shutdown().await;
    drop(sender);
    while let Some(stub) = acknowledged.recv().await {
        confirmed.push(stub);
    }

    let pacemaker = Pacemaker::start(directory.path()).await;
    let stubs: Vec<String> = pacemaker
        .administrator()
        .workspaces()
        .await
        .unwrap()
        .iter()
        .map(|workspace| workspace.stub.to_string())
        .collect();
    for stub in confirmed {
        assert!(stubs.contains(&stub), "{stub} was acknowledged and is lost");
    }
}

#[tokio::test]
async fn idempotency_key_survives_a_crash() {
    let (directory, pacemaker) = fresh().await;
    let created = pacemaker.administrator().create_workspace(&workspace("once"), "key").await.unwrap();
    let cluster = pacemaker.administrator().cluster().await.unwrap();
    pacemaker.crash();

    let pacemaker = Pacemaker::start(directory.path()).await;
    let again = pacemaker.administrator().create_workspace(&workspace("once"), "key").await.unwrap();

    assert_eq!(created, again);
    let after = pacemaker.administrator().cluster().await.unwrap();
    assert_eq!(after.id, cluster.id);
    assert!(after.term >= cluster.term && after.applied >= cluster.applied);
}

#[tokio::test]
async fn corrupt_data_directory_is_rejected_with_advice() {
    let (directory, pacemaker) = fresh().await;
    pacemaker.crash();
    // Starting waits until the crashed pacemaker has released the directory, and leaves a cleanly closed file.
    drop(Pacemaker::start(directory.path()).await);
    let log = directory.path().join("raft");

    // This start only waits for the lock, so its result does not matter.
    drop(start(directory.path()).await);
    fs::write(log.join("0000000001.log"), b"this is not a log").unwrap();
    let error = start(directory.path()).await.unwrap_err();
    assert!(error.to_string().contains("is damaged"), "{error}");

    fs::remove_dir_all(&log).unwrap();
    let error = start(directory.path()).await.unwrap_err();
    assert!(error.to_string().contains("its log is missing"), "{error}");

    fs::write(directory.path().join("identity.json"), r#"{"format": 9}"#).unwrap();
    let error = start(directory.path()).await.unwrap_err();
    assert!(error.to_string().contains("format 9"), "{error}");
}

#[tokio::test]
async fn second_pacemaker_on_a_data_directory_is_refused() {
    let (directory, _pacemaker) = fresh().await;

    let error = start(directory.path()).await.unwrap_err();

    assert!(matches!(error, pacemaker::Error::Open(OpenError::Log(_))));
    assert!(error.to_string().contains("in use"), "{error}");
}

#[tokio::test]
async fn full_disk_makes_the_pacemaker_read_only_until_space_is_freed() {
    require(&[need::ROOT]);
    let directory = tempfile::tempdir().unwrap();
    let _disk = SmallDisk::mount(directory.path(), SMALL_DISK_BYTES);
    let pacemaker = Pacemaker::start(directory.path()).await;
    let client = pacemaker.administrator();
    let create = async |stub: &str| client.create_workspace(&workspace(stub), stub).await;
    create("before").await.unwrap();

    let filler = directory.path().join("filler");
    fs::write(&filler, vec![1; SMALL_DISK_BYTES - 40 * 1024 * 1024]).unwrap();
    let refused = eventually("writes are refused", async || {
        fs::write(directory.path().join("more"), vec![1; 12 * 1024 * 1024]).unwrap();
        create("meanwhile").await.err()
    })
    .await;
    assert_eq!(refused.status(), Some(507), "{refused}");
    let workspaces = client.workspaces().await.unwrap();
    assert!(workspaces.iter().any(|workspace| workspace.stub.to_string() == "before"));

    fs::remove_file(&filler).unwrap();
    eventually("writes are taken again", async || create("after").await.ok()).await;
}

async fn start(directory: &std::path::Path) -> Result<(), pacemaker::Error> {
    let shutdown = CancellationToken::new();
    let running = pacemaker::start(config(directory), shutdown.clone()).await?;
    shutdown.cancel();
    running.finished.await.unwrap()
}

fn workspace(stub: &str) -> CreateWorkspace {
    CreateWorkspace {
        name: stub.to_owned(),
        stub: WorkspaceStub::parse(stub).unwrap(),
        tags: std::collections::BTreeMap::new(),
    }
}
