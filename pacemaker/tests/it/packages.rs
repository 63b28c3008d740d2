//! Packages over HTTP: whole or not at all.

use std::path::{Path, PathBuf};

use common::api::tokens::CreateToken;
use common::api::{DeployRequest, tokens};
use common::assignment::PackageReference;
use common::digest::Digest;
use common::parts::PartList;
use common::rights::UserRole;
use futures_util::TryStreamExt as _;
use pacemaker_client::{Client, Error, Stored};
use reqwest::Method;
use testing::{SmallDisk, need, require};
use tokio::task::JoinSet;

use crate::deploy::MANIFEST;
use crate::harness::{Pacemaker, config, eventually, fresh, http_client, problem};

/// The number of concurrent uploads of the same package.
const PUSHERS: usize = 20;
/// The size of the small disk.
const SMALL_DISK_BYTES: usize = 1024 * 1024;
/// The unit in which a tmpfs allocates space.
const PAGE_BYTES: usize = 4096;

#[tokio::test]
async fn package_can_be_uploaded_and_downloaded() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.node();
    let content = noise(3_000_000);
    let (file, package) = package(&content);

    assert_eq!(client.stored_package(&package.digest).await.unwrap(), Stored::Part(0));
    client.upload_package(&package, file.path(), &|_| ()).await.unwrap();

    assert_eq!(client.stored_package(&package.digest).await.unwrap(), Stored::Whole);
    assert_eq!(download(&client, &package.digest, 0).await, content);
    assert_eq!(download(&client, &package.digest, 2_999_990).await, content[2_999_990..]);
}

#[tokio::test]
async fn interrupted_upload_resumes_even_after_a_crash() {
    let (directory, pacemaker) = fresh().await;
    let content = noise(1_000_000);
    let (file, package) = package(&content);

    let half = put(&pacemaker, &package, 0, content[..400_000].to_vec()).await;
    assert_eq!(half.status(), 202);
    assert_eq!(half.headers()["upload-offset"], "400000");
    pacemaker.crash();

    let pacemaker = Pacemaker::start(directory.path()).await;
    let client = pacemaker.node();
    assert_eq!(client.stored_package(&package.digest).await.unwrap(), Stored::Part(400_000));
    let wrong = put(&pacemaker, &package, 5, content[5..].to_vec()).await;
    assert_eq!(wrong.headers()["upload-offset"], "400000");
    assert_eq!(problem(wrong).await, (409, "offset_mismatch".to_owned()));
    client.upload_package(&package, file.path(), &|_| ()).await.unwrap();
    assert_eq!(download(&client, &package.digest, 0).await, content);
}

#[tokio::test]
async fn upload_fails_if_the_file_has_shrunk() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.node();
    let (file, package) = package(&noise(100_000));
    file.as_file().set_len(60_000).unwrap();

    let error = client.upload_package(&package, file.path(), &|_| ()).await.unwrap_err();

    assert!(matches!(error, Error::UploadStuck { .. }), "{error}");
    assert_eq!(client.stored_package(&package.digest).await.unwrap(), Stored::Part(60_000));
}

#[tokio::test]
async fn interrupted_upload_keeps_the_received_bytes() {
    use tokio::io::AsyncWriteExt as _;

    let (_directory, pacemaker) = fresh().await;
    let content = noise(200_000);
    let (_file, package) = package(&content);

    let address = pacemaker.url.trim_start_matches("http://");
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let head = format!(
        "PUT /v1/packages/{} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {}\r\nupload-offset: 0\r\n\
         upload-length: 200000\r\ncontent-length: 200000\r\n\r\n",
        package.digest,
        crate::harness::NODE
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&content[..150_000]).await.unwrap();
    drop(stream);

    let client = pacemaker.node();
    eventually("what arrived is kept", async || {
        let stored = client.stored_package(&package.digest).await.unwrap();
        (stored == Stored::Part(150_000)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn wrong_bytes_and_wrong_headers_are_refused_and_leave_nothing() {
    let (directory, pacemaker) = fresh().await;
    let content = noise(100_000);
    let (_file, package) = package(&content);

    let wrong = put(&pacemaker, &package, 0, vec![0; 100_000]).await;
    assert_eq!(problem(wrong).await, (422, "digest_mismatch".to_owned()));

    let mut longer = content.clone();
    longer.push(0);
    let long = put(&pacemaker, &package, 0, longer).await;
    assert_eq!(problem(long).await, (400, "upload_too_long".to_owned()));

    let huge = PackageReference { digest: package.digest.clone(), size: common::assignment::PACKAGE_MAX_BYTES + 1 };
    let large = put(&pacemaker, &huge, 0, vec![0; 10]).await;
    assert_eq!(problem(large).await, (413, "package_too_large".to_owned()));

    let path = format!("/v1/packages/{}", package.digest);
    let bare = pacemaker.request(Method::PUT, &path).body("x").send().await.unwrap();
    assert_eq!(problem(bare).await, (400, "upload_headers".to_owned()));
    let range = pacemaker.request(Method::GET, &path).header("range", "bytes=5-");
    assert_eq!(problem(range.send().await.unwrap()).await.0, 404);

    assert_eq!(files(&directory.path().join("packages")), Vec::<PathBuf>::new());
}

#[tokio::test]
async fn many_pushes_of_one_package_all_succeed() {
    let (directory, pacemaker) = fresh().await;
    let client = pacemaker.node();
    let content = noise(5_000_000);
    let (file, package) = package(&content);
    let path = file.path().to_owned();

    let mut pushers = JoinSet::new();
    for _ in 0..PUSHERS {
        let client = client.clone();
        let package = package.clone();
        let path = path.clone();
        pushers.spawn(async move { client.upload_package(&package, &path, &|_| ()).await });
    }
    for result in pushers.join_all().await {
        result.unwrap();
    }

    assert_eq!(download(&client, &package.digest, 0).await, content);
    assert_eq!(files(&directory.path().join("packages")).len(), 1);
}

#[tokio::test]
async fn full_disk_rejects_the_whole_package_with_a_clear_error() {
    require(&[need::ROOT]);
    let directory = tempfile::tempdir().unwrap();
    let packages = directory.path().join("packages");
    std::fs::create_dir(&packages).unwrap();
    let _disk = SmallDisk::mount(&packages, SMALL_DISK_BYTES);
    let pacemaker = Pacemaker::start_with(config(directory.path())).await;
    let client = pacemaker.node();
    let content = noise(PAGE_BYTES * 100);
    let (file, package) = package(&content);
    let filler = packages.join("filler");

    // In each round, the disk fills up one page later in the upload, and finally during the flush or the rename.
    for free_pages in 0..100 {
        std::fs::write(&filler, vec![1; SMALL_DISK_BYTES + PAGE_BYTES]).unwrap_err();
        let filled = std::fs::metadata(&filler).unwrap().len();
        let keep = filled - (PAGE_BYTES * free_pages) as u64;
        std::fs::File::options().write(true).open(&filler).unwrap().set_len(keep).unwrap();
        let answer = put(&pacemaker, &package, 0, content.clone()).await;
        assert_eq!(problem(answer).await, (507, "storage_full".to_owned()), "{free_pages}");
        assert_eq!(files(&packages), [filler.as_path()], "nothing is left");
        assert_eq!(client.stored_package(&package.digest).await.unwrap(), Stored::Part(0));
    }

    std::fs::remove_file(&filler).unwrap();
    client.upload_package(&package, file.path(), &|_| ()).await.unwrap();
    assert_eq!(client.stored_package(&package.digest).await.unwrap(), Stored::Whole);
}

/// A client whose token is for one workspace only.
async fn scoped_client(pacemaker: &Pacemaker, name: &str) -> Client {
    let request = CreateToken {
        name: name.to_owned(),
        hash: Digest::of(name.as_bytes()),
        role: UserRole::Developer,
        workspace: Some("default".parse().unwrap()),
        other_workspaces: Vec::new(),
        domains_only: false,
        application: None,
        whole_cluster: false,
        ttl: None,
    };
    pacemaker.administrator().change(&tokens::CREATE, (), &request, None).await.unwrap();
    Client::new(std::slice::from_ref(&pacemaker.url), name).unwrap()
}

#[tokio::test]
async fn user_cannot_name_the_part_of_another_user_without_uploading_it() {
    let (_directory, pacemaker) = fresh().await;
    let client = scoped_client(&pacemaker, "a token").await;
    let (file, foreign) = package(b"secret");
    pacemaker.administrator().upload_package(&foreign, file.path(), &|_| ()).await.unwrap();
    let list = PartList { parts: vec![foreign.clone()] };
    let digest = list.reference().digest;
    assert!(pacemaker.administrator().store_parts(&list).await.unwrap().is_empty());

    assert_eq!(client.store_parts(&list).await.unwrap(), std::slice::from_ref(&foreign.digest));
    assert_eq!(client.stored_package(&digest).await.unwrap(), Stored::Part(0));

    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join(foreign.digest.as_str()), b"secret").unwrap();
    client.upload_parts(&list, directory.path(), &|_| ()).await.unwrap();
    assert_eq!(client.stored_package(&digest).await.unwrap(), Stored::Whole);

    let refusal = pacemaker.node().download_package(&digest, 0).await.map(drop).unwrap_err();
    assert!(refusal.to_string().contains("consists of parts"), "{refusal}");
}

#[tokio::test]
async fn user_without_access_to_a_package_must_upload_it_in_full() {
    let (_directory, pacemaker) = fresh().await;
    let content = noise(300_000);
    let (file, package) = package(&content);
    pacemaker.administrator().upload_package(&package, file.path(), &|_| ()).await.unwrap();

    let ci = scoped_client(&pacemaker, "a token of the one").await;
    let other = scoped_client(&pacemaker, "a token of the other").await;
    let stored = async |client: &Client| client.stored_package(&package.digest).await.unwrap();
    eventually("the newest rules count", async || (stored(&ci).await == Stored::Part(0)).then_some(())).await;

    let part = |token: &str, offset: usize, end: usize| {
        http_client()
            .put(format!("{}/v1/packages/{}", pacemaker.url, package.digest))
            .bearer_auth(token)
            .header("upload-offset", offset)
            .header("upload-length", package.size)
            .body(content[offset..end].to_vec())
            .send()
    };
    let end = part("a token of the one", 299_990, 300_000).await.unwrap();
    assert_eq!(problem(end).await, (409, "offset_mismatch".to_owned()));
    let partial = part("a token of the one", 0, 100_000).await.unwrap();
    assert_eq!(partial.status(), 202);
    let end = part("a token of the other", 100_000, 300_000).await.unwrap();
    assert_eq!(problem(end).await, (409, "offset_mismatch".to_owned()));
    assert_eq!(stored(&ci).await, Stored::Part(100_000));
    let complete = part("a token of the one", 100_000, 300_000).await.unwrap();

    assert_eq!(complete.status(), 201, "as if it had not been there");
    assert_eq!(stored(&ci).await, Stored::Whole);
    assert_eq!(stored(&other).await, Stored::Part(0));

    let request = DeployRequest {
        workspace: "default".parse().unwrap(),
        manifest: MANIFEST.to_owned(),
        source: package.digest.clone(),
        promote: true,
        revision: None,
        origin: None,
        suggested_keep: Vec::new(),
        clean: false,
        unless_unchanged: false,
        backup: false,
        rehearsal: None,
        suggested_services: Vec::new(),
        project: common::api::applications::ProjectFacts::default(),
        confirms: None,
    };
    for (client, code) in [(&ci, "not_offered"), (&other, "package_not_found")] {
        let refused = client.deploy(&request, "key").await.unwrap_err();
        assert_eq!(refused.problem().unwrap().code, code);
    }
}

pub(crate) async fn put(
    pacemaker: &Pacemaker,
    package: &PackageReference,
    offset: u64,
    body: Vec<u8>,
) -> reqwest::Response {
    pacemaker
        .request(Method::PUT, &format!("/v1/packages/{}", package.digest))
        .header("upload-offset", offset)
        .header("upload-length", package.size)
        .body(body)
        .send()
        .await
        .unwrap()
}

pub(crate) async fn download(client: &Client, digest: &Digest, offset: u64) -> Vec<u8> {
    let chunks: Vec<bytes::Bytes> = client.download_package(digest, offset).await.unwrap().try_collect().await.unwrap();
    chunks.concat()
}

pub(crate) fn package(content: &[u8]) -> (tempfile::NamedTempFile, PackageReference) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    let package = PackageReference { digest: Digest::of(content), size: content.len() as u64 };
    (file, package)
}

/// Pseudorandom bytes, which are the same for the same length.
pub(crate) fn noise(length: usize) -> Vec<u8> {
    let mut state = 0x2545_f491_4f6c_dd1d_u64 ^ length as u64;
    (0..length)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes()[0]
        })
        .collect()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            paths.extend(files(&path));
        } else {
            paths.push(path);
        }
    }
    paths
}
