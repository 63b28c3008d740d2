//! Backups in a bucket, on a server that speaks S3 and stores objects as files.

mod changes;
mod faults;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::mpsc;

use anyhow::{Result, anyhow};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use integration::{DevProcess, PmOutput, TestApp, eventually};
use s3s::auth::SimpleAuth;
use s3s::service::S3ServiceBuilder;
use s3s_fs::FileSystem;
use serde_json::Value;
use tokio::net::TcpListener;

use self::faults::BucketFault;
use super::read;
use crate::support::deploy;

pub(crate) const ACCESS_KEY: &str = "keeper";
pub(crate) const SECRET: &str = "it's the keeper's";

/// Serves the directories in a directory as buckets, until the test ends.
async fn serve(root: &Path) -> Result<SocketAddr> {
    serve_at(root, Ipv4Addr::LOCALHOST).await
}

/// Like `serve`, but at the given address of this machine.
pub(crate) async fn serve_at(root: &Path, address: Ipv4Addr) -> Result<SocketAddr> {
    Ok(serve_and_report(root, address).await?.0)
}

/// Like `serve_at`, but also reports the path of each `GET` request.
pub(crate) async fn serve_and_report(root: &Path, address: Ipv4Addr) -> Result<(SocketAddr, mpsc::Receiver<String>)> {
    let (sender, downloads) = mpsc::channel();
    let files = FileSystem::new(root).map_err(|error| anyhow!("{error:?}"))?;
    let mut service = S3ServiceBuilder::new(files);
    service.set_auth(SimpleAuth::from_single(ACCESS_KEY, SECRET));
    let service = service.build();

    let listener = TcpListener::bind((address, 0)).await?;
    let address = listener.local_addr()?;
    let root = root.to_owned();

    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            let service = service.clone();
            let sender = sender.clone();
            let root = root.clone();
            // The bucket `versioned` responds like a bucket that keeps versions. `like-r2` does so only for writes.
            let service = hyper::service::service_fn(move |request: hyper::Request<hyper::body::Incoming>| {
                let path = request.uri().path();
                if request.method() == hyper::Method::GET {
                    // Most tests have dropped the receiver.
                    drop(sender.send(path.to_owned()));
                }
                let is_r2_write = path.starts_with("/like-r2/") && request.method() == hyper::Method::PUT;
                let version = if path.starts_with("/versioned/") || is_r2_write { "4" } else { "null" };
                let fault = BucketFault::of(&root, &request);
                let response = hyper::service::Service::call(&service, request);
                async move {
                    let mut response = fault.apply(response).await?;
                    response.headers_mut().insert("x-amz-version-id", hyper::header::HeaderValue::from_static(version));
                    Ok::<_, s3s::HttpError>(response)
                }
            });
            tokio::spawn(async move {
                let server = Builder::new(TokioExecutor::new());
                // A client may disconnect at any time, which is not a failure of the test.
                drop(server.serve_connection(TokioIo::new(connection), service).await);
            });
        }
    });

    Ok((address, downloads))
}

/// An application whose directory has one file with the number of its starts.
pub(crate) fn counter_app() -> Result<TestApp> {
    let site = TestApp::site("shop", "ready")?;
    let manifest = r#"
manifest: {format: 1}
application: {name: shop}
instances:
  - name: web
    startup:
      - plugin: paasmaker.startup.shell
        parameters: {commands: ["echo start >> /data/files/starts", "rm -rf site/starts", "cp /data/files/starts site/starts"]}
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
services:
  - {name: files, plugin: paasmaker.service.filesystem}
"#;
    site.file("manifest.yml", manifest)?;
    Ok(site)
}

/// The files below a directory.
pub(crate) fn files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() { paths.extend(files(&path)?) } else { paths.push(path) }
    }
    Ok(paths)
}

/// Tells the cluster to keep backups in a bucket. `address` is the bucket's URL and its endpoint.
async fn store(dev: &DevProcess, address: [&str; 2], secret: &str) -> Result<PmOutput> {
    let [url, endpoint] = address;
    let arguments = ["service", "store", url, "--endpoint", endpoint, "--access-key", ACCESS_KEY];
    PmOutput::with_input(&dev.directory().join("config"), &arguments, secret).await
}

/// Starts a server with a bucket, and keeps backups there.
pub(super) async fn keep_backups(dev: &DevProcess) -> Result<()> {
    let root = dev.directory().join("buckets");
    fs::create_dir_all(root.join("backups"))?;
    let endpoint = format!("http://{}", serve(&root).await?);
    let stored = store(dev, ["s3://backups/cluster", &endpoint], SECRET).await?;
    stored.success().map(drop)
}

#[tokio::test]
async fn development_cluster_refuses_a_passphrase_and_keeps_its_backups() -> Result<()> {
    let dev = DevProcess::start().await?;
    let root = dev.directory().join("buckets");
    fs::create_dir_all(root.join("backups"))?;
    let endpoint = format!("http://{}", serve(&root).await?);
    let bucket = ["s3://backups/cluster", "--endpoint", &endpoint, "--access-key", ACCESS_KEY];
    let input = format!("{SECRET}\n\na long passphrase\n");

    for verb in ["cluster bucket", "cluster bucket --passphrase-stdin", "service store"] {
        let arguments = Vec::from_iter(verb.split(' ').chain(bucket));
        let refusal = PmOutput::with_input(&dev.config_home(), &arguments, &input).await?.failure()?.stderr;

        assert!(refusal.contains("takes no passphrase") && !refusal.contains("a long"), "{refusal}");
    }

    let location = dev.pm(&["cluster", "bucket"]).await?.success()?.stdout;
    assert!(location.contains("Pacemakers keep the backups"), "{location}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn only_backups_that_the_cluster_discarded_are_deleted_from_a_bucket() -> Result<()> {
        let dev = DevProcess::start_isolated().await?;
        let root = dev.directory().join("buckets");
        fs::create_dir_all(root.join("backups"))?;
        let port = serve(&root).await?.port();
        let address = ["s3://backups/cluster", &format!("http://127.0.0.1:{port}")];

        let typo = store(&dev, [address[0], &format!("localhost:{port}")], SECRET).await?.failure()?.stderr;
        assert!(typo.contains("is not a URL such as"), "{typo}");
        let refused = store(&dev, address, "wrong").await?.failure()?.stderr;
        assert!(refused.contains("SignatureDoesNotMatch"), "{refused}");

        fs::create_dir(root.join("versioned"))?;
        // X16
        fs::create_dir(root.join("like-r2"))?;
        for (url, keeps_versions) in [("s3://versioned", true), ("s3://like-r2", false), (address[0], false)] {
            let output = store(&dev, [url, address[1]], SECRET).await?.success()?.stdout;
            assert_eq!(output.contains("lifecycle rule"), keeps_versions, "{output}");
        }

        let shop = counter_app()?;
        deploy(&dev, &shop).await?;
        let backup = ["service", "backup", "shop", "--format", "json"];
        let created: Value = dev.pm(&backup).await?.success()?.json()?;
        assert_eq!(created["number"], 1);

        // This object stands for a backup that is newer than the copy of the state that the cluster continues with.
        let backup_dir = root.join("backups/cluster");
        let [first] = &files(&backup_dir)?[..] else {
            anyhow::bail!("there is one object");
        };
        let lost = first.with_file_name("lost.backup.zst");
        fs::copy(first, &lost)?;
        let object = lost.strip_prefix(&backup_dir)?.display().to_string();
        let other_address = ["s3://backups/cluster/", &format!("http://localhost:{port}")];
        let listed = store(&dev, other_address, SECRET).await?.success()?.stdout;
        assert!(listed.contains(&object), "{listed}");

        let delete = ["service", "backup", "shop", "--delete", "1", "--yes"];
        dev.pm(&delete).await?.success()?;
        dev.pm(&backup).await?.success()?;
        eventually("the first backup is deleted", || async { (!first.exists()).then_some(()) }).await?;
        assert_eq!(files(&backup_dir)?.len(), 2, "the second one and the lost one");

        let adopt = [&backup[..], &["--adopt", &object]].concat();
        let adopted: Value = dev.pm(&adopt).await?.success()?.json()?;
        assert_eq!(adopted["number"], 3);
        deploy(&dev, &shop).await?;
        assert_eq!(read(&dev, "shop", "/starts").await?, "start\nstart");
        let restore = ["service", "restore", "shop", "--backup", "3", "--yes"];
        dev.pm(&restore).await?.success()?;
        // The start that is in the backup, and the start after the restore.
        assert_eq!(read(&dev, "shop", "/starts").await?, "start\nstart");
        dev.mark_passed();
        Ok(())
    }
}
