//! Tests of complete files on one disk.

use std::path::Path;

use futures_util::stream;
use tempfile::TempDir;

use super::*;
use crate::storage::blobs::fake_http_peer::store;

#[tokio::test]
async fn upload_in_parts_becomes_one_package() {
    let (directory, store) = store();
    let digest = Digest::of(b"hello, world");

    assert_eq!(put(&store, &digest, 0, 12, &[b"hel", b"lo"]).await.unwrap(), UploadProgress::Part(5));
    assert_eq!(store.partial_size(&digest).await.unwrap(), 5);
    let wrong = put(&store, &digest, 3, 12, &[b"lo, world"]).await.unwrap_err();
    assert!(matches!(wrong, ReceiveError::Offset(5)));
    assert_eq!(put(&store, &digest, 5, 12, &[b", world"]).await.unwrap(), UploadProgress::Whole);

    store.make_durable(&digest).await.unwrap();
    assert_eq!(store.size(&digest).await.unwrap(), Some(12));
    assert_eq!(put(&store, &digest, 0, 12, &[b"hello, world"]).await.unwrap(), UploadProgress::AlreadyStored);
    assert_eq!(names(&directory, PARTIAL_DIRECTORY), Vec::<String>::new());
    assert!(store.contains(&digest));
}

#[tokio::test]
async fn upload_with_the_wrong_content_leaves_nothing_behind() {
    let (directory, store) = store();
    let digest = Digest::of(b"right");

    let error = put(&store, &digest, 0, 5, &[b"wrong"]).await.unwrap_err();
    assert!(matches!(error, ReceiveError::Mismatch { .. }));
    let error = put(&store, &digest, 0, 5, &[b"right", b"!"]).await.unwrap_err();
    assert!(matches!(error, ReceiveError::TooLong(5)));

    assert_eq!(store.size(&digest).await.unwrap(), None);
    assert_eq!(names(&directory, PARTIAL_DIRECTORY), Vec::<String>::new());
}

#[tokio::test]
async fn broken_upload_keeps_what_arrived() {
    let (_directory, store) = store();
    let digest = Digest::of(b"abcdef");

    let body = stream::iter([Ok(Bytes::from_static(b"abc")), Err("reset by peer")]);
    let error = store.receive(&digest, 0, 6, body).await.unwrap_err();

    assert!(matches!(error, ReceiveError::BrokenOff { length: 3 }));
    assert_eq!(put(&store, &digest, 3, 6, &[b"def"]).await.unwrap(), UploadProgress::Whole);
}

#[tokio::test]
async fn abandoned_uploads_and_unreferenced_packages_expire() {
    let (directory, store) = store();
    let [old, young] = ["old", "young"].map(|name| Digest::of(name.as_bytes()));
    put(&store, &old, 0, 3, &[b"o"]).await.unwrap();
    put(&store, &young, 0, 5, &[b"y"]).await.unwrap();
    set_age(&store.partial(&old), PARTIAL_MAX_AGE);
    let leftover = directory.path().join("packages/partial/abc.removed");
    fs::write(&leftover, "of an earlier release").unwrap();
    set_age(&leftover, PARTIAL_MAX_AGE);

    let contents = ["named", "recent", "counted on", "needless"];
    let [referenced, recent, pinned, unused] = contents.map(|name| Digest::of(name.as_bytes()));
    for (digest, content) in [&referenced, &recent, &pinned, &unused].into_iter().zip(contents) {
        let length = content.len() as u64;
        put(&store, digest, 0, length, &[content.as_bytes()]).await.unwrap();
        if *digest != recent {
            set_age(&store.final_path(digest), GRACE);
        }
    }

    let guard = store.pin(&pinned);
    store.collect(|digest| *digest == referenced).unwrap();

    assert_eq!(names(&directory, PARTIAL_DIRECTORY), [young.to_string()]);
    let retained = BTreeSet::from([referenced.clone(), recent.clone(), pinned]);
    assert_eq!(store.stored(), retained);
    assert_eq!(store.size(&unused).await.unwrap(), None);

    drop(guard);
    store.collect(|digest| *digest == referenced).unwrap();
    assert_eq!(store.stored(), BTreeSet::from([referenced, recent]));
}

#[tokio::test]
async fn corrupt_package_fails_before_the_end_of_the_read_and_is_deleted() {
    let (_directory, store) = store();
    let content = vec![7; 3 * READ_BYTES];
    let digest = Digest::of(&content);
    let size = content.len() as u64;
    for (position, is_read) in [(0, true), (size - 1, true), (READ_BYTES as u64, false)] {
        let body = stream::iter([Ok::<_, !>(Bytes::from(content.clone()))]);
        store.receive(&digest, 0, size, body).await.unwrap();
        flip_a_bit(&store.final_path(&digest), position);

        if is_read {
            let bytes = store.read(&digest, size, 0).await.unwrap().unwrap();
            let read: Vec<io::Result<Bytes>> = bytes.collect().await;
            let (last, before) = read.split_last().unwrap();
            assert_eq!(last.as_ref().unwrap_err().kind(), io::ErrorKind::InvalidData);
            assert!(before.len() < 3, "the last piece is held back");
        } else {
            assert!(!store.is_intact(&digest, Duration::ZERO).await);
        }

        assert!(!store.contains(&digest));
        assert_eq!(store.size(&digest).await.unwrap(), None);
    }
}

#[tokio::test]
async fn package_that_was_cut_short_is_not_read() {
    let (_directory, store) = store();
    let digest = Digest::of(b"hello, world");
    put(&store, &digest, 0, 12, &[b"hello, world"]).await.unwrap();
    let file = fs::File::options().write(true).open(store.final_path(&digest)).unwrap();
    file.set_len(5).unwrap();

    assert!(store.read(&digest, 12, 0).await.unwrap().is_none());
    assert!(!store.contains(&digest));
}

#[tokio::test]
async fn package_deleted_from_the_disk_is_detected_as_missing() {
    let (directory, store) = store();
    let missing = Digest::of(b"gone");
    let present = Digest::of(b"there");
    put(&store, &missing, 0, 4, &[b"gone"]).await.unwrap();
    put(&store, &present, 0, 5, &[b"there"]).await.unwrap();
    fs::remove_file(store.final_path(&missing)).unwrap();

    store.rescan().unwrap();

    assert_eq!(store.stored(), BTreeSet::from([present.clone()]));
    let reopened = Store::open(store.kind(), directory.path()).unwrap();
    assert_eq!(reopened.stored(), BTreeSet::from([present]));
}

fn flip_a_bit(path: &Path, position: u64) {
    use std::os::unix::fs::FileExt as _;

    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, position).unwrap();
    file.write_all_at(&[byte[0] ^ 1], position).unwrap();
}

/// Sets the age of a file.
fn set_age(path: &Path, age: Duration) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.set_modified(SystemTime::now() - age).unwrap();
}

async fn put(
    store: &Store,
    digest: &Digest,
    offset: u64,
    total: u64,
    chunks: &[&[u8]],
) -> Result<UploadProgress, ReceiveError> {
    let chunks: Vec<Result<Bytes, !>> = chunks.iter().map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
    store.receive(digest, offset, total, stream::iter(chunks)).await
}

fn names(directory: &TempDir, subdirectory: &str) -> Vec<String> {
    fs::read_dir(directory.path().join("packages").join(subdirectory))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
        .collect()
}
