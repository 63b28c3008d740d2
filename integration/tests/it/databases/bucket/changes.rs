//! The cluster gets another bucket while it is making a backup.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use common::file_backups::{PackTrailer, TRAILER_LENGTH_BYTES};
use integration::{DevProcess, eventually};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, RwLock};

use super::{SECRET, files, serve, store};
use crate::support::deploy;

const PACK_SUFFIX: &str = ".backup.zst";

/// Holds up the requests that check whether a pack exists, while a test has the lock.
#[derive(Default)]
struct PackChecks {
    lock: RwLock<()>,
    is_waiting: Notify,
}

/// Passes connections on to a bucket's server.
async fn serve_proxy(server: SocketAddr, checks: Arc<PackChecks>) -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            // A client may disconnect at any time, which is not a failure of the test.
            tokio::spawn(forward(client, server, Arc::clone(&checks)));
        }
    });
    Ok(address)
}

async fn forward(client: TcpStream, server: SocketAddr, checks: Arc<PackChecks>) -> Result<()> {
    let (mut requests, mut to_client) = client.into_split();
    let (mut responses, mut to_server) = TcpStream::connect(server).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut responses, &mut to_client).await });

    let mut bytes = Vec::with_capacity(64 << 10);
    while requests.read_buf(&mut bytes).await? > 0 {
        let is_check = bytes.starts_with(b"HEAD ") && String::from_utf8_lossy(&bytes).contains(PACK_SUFFIX);
        if is_check && checks.lock.try_read().is_err() {
            checks.is_waiting.notify_one();
            drop(checks.lock.read().await);
        }
        to_server.write_all(&bytes).await?;
        bytes.clear();
    }
    Ok(())
}

/// The names of the earlier packs that a pack needs.
fn needed_packs(pack: &Path) -> Result<Vec<String>> {
    let bytes = fs::read(pack)?;
    let (rest, length) = bytes.split_last_chunk::<TRAILER_LENGTH_BYTES>().context("it has a trailer")?;
    let trailer: PackTrailer = serde_json::from_slice(&rest[rest.len() - u32::from_le_bytes(*length) as usize..])?;
    Ok(trailer.earlier.into_iter().map(|earlier| earlier.object.unwrap_or_default()).collect())
}

#[tokio::test]
async fn pack_stays_next_to_its_earlier_packs_when_the_bucket_changes_during_the_backup() -> Result<()> {
    let dev = DevProcess::start_isolated().await?;
    let root = dev.directory().join("buckets");
    for bucket in ["old", "new"] {
        fs::create_dir_all(root.join(bucket))?;
    }
    let checks = Arc::new(PackChecks::default());
    let endpoint = format!("http://{}", serve_proxy(serve(&root).await?, Arc::clone(&checks)).await?);
    store(&dev, ["s3://old", &endpoint], SECRET).await?.success()?;
    deploy(&dev, &super::counter_app()?).await?;
    let fill = ["run", "shop", "--", "sh", "-c", "head -c 100000 /dev/urandom > /data/files/picture"];
    dev.pm(&fill).await?.success()?;
    dev.pm(&["service", "backup", "shop"]).await?.success()?;
    eventually("the test of the backup, which also looks for its pack, has ended", || async {
        let service = dev.pm(&["service", "show", "shop", "files"]).await.ok()?.success().ok()?.stdout;
        service.contains("test restore succeeded").then_some(())
    })
    .await?;

    let hold = checks.lock.write().await;
    let change = async {
        checks.is_waiting.notified().await;
        let changed = store(&dev, ["s3://new", &endpoint], SECRET).await;
        drop(hold);
        changed
    };
    let (backup, changed) = tokio::join!(dev.pm(&["service", "backup", "shop"]), change);

    backup?.success()?;
    changed?.success()?;
    let mut needed_paths = Vec::new();
    for pack in files(&root)?.iter().filter(|path| path.to_string_lossy().ends_with(PACK_SUFFIX)) {
        needed_paths.extend(needed_packs(pack)?.iter().map(|name| pack.with_file_name(name)));
    }
    assert!(matches!(&needed_paths[..], [first] if first.exists()), "{needed_paths:?}");
    dev.mark_passed();
    Ok(())
}
