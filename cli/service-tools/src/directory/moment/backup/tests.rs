//! A series of backups sends only what has changed, and each of them has the exact files.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;

use common::assignment::PackageReference;
use common::digest::Digest;
use common::file_backups::{CatalogEntry, CatalogEntryType, PackId, PackTrailer};
use tempfile::TempDir;

use super::*;
use crate::directory::moment::tests::shell;

/// The bytes of a backup in which no file has changed.
const CATALOG_BYTES_MAX: usize = 2_000;

/// A directory, and the packs of its last backup.
struct Series {
    root: TempDir,
    packs: BTreeMap<PackId, Vec<u8>>,
}

impl Series {
    fn new(script: &str) -> Self {
        let series = Self { root: tempfile::tempdir().unwrap(), packs: BTreeMap::new() };
        fs::create_dir(series.root.path().join("live")).unwrap();
        series.change(script);
        series
    }

    fn change(&self, script: &str) -> String {
        shell(&self.root.path().join("live"), script)
    }

    fn write(&self) -> Vec<u8> {
        let content = |bytes: &[u8]| PackageReference { digest: Digest::of(b""), size: bytes.len() as u64 };
        let earlier =
            self.packs.iter().map(|(id, bytes)| EarlierPack { id: *id, object: None, content: content(bytes) });
        let source = BackupSource {
            live: &self.root.path().join("live"),
            index: &self.root.path().join("index"),
            earlier: &Vec::from_iter(earlier),
            obstacle: Some("this is a test"),
        };

        let mut pack = Vec::new();
        write_pack(&source, &mut pack).unwrap();
        pack
    }

    /// Makes a backup, and drops the packs that it does not need. Returns the size of its pack, and its regular files.
    fn back_up(&mut self) -> (usize, BTreeMap<Vec<u8>, Vec<u8>>) {
        let pack = self.write();
        let (rest, length) = pack.split_last_chunk().unwrap();
        let trailer: PackTrailer =
            serde_json::from_slice(&rest[rest.len() - u32::from_le_bytes(*length) as usize..]).unwrap();
        let catalog = decode(&pack, trailer.catalog_position, trailer.catalog_length);

        let size = pack.len();
        self.packs.retain(|id, _| trailer.earlier.iter().any(|earlier| earlier.id == *id));
        self.packs.insert(trailer.id, pack);

        let entries = serde_json::Deserializer::from_slice(&catalog).into_iter::<CatalogEntry>().map(Result::unwrap);
        let files = entries.filter(|entry| entry.file_type() == CatalogEntryType::File);
        (size, files.map(|entry| (entry.path.bytes().into_owned(), self.content_of(&entry))).collect())
    }

    fn content_of(&self, entry: &CatalogEntry) -> Vec<u8> {
        let mut content = vec![0; entry.size.try_into().unwrap()];
        for extent in &entry.extents {
            let start = usize::try_from(extent.offset).unwrap();
            let bytes = decode(&self.packs[&extent.pack], extent.position, extent.length);
            content[start..start + bytes.len()].copy_from_slice(&bytes);
        }
        content
    }

    /// Makes a backup, checks that it has the live files, and returns the size of its pack.
    fn back_up_exactly(&mut self) -> usize {
        let (size, files) = self.back_up();
        let live = fs::read_dir(self.root.path().join("live")).unwrap().map(|entry| entry.unwrap());
        let live = live.map(|entry| (entry.file_name().as_bytes().to_vec(), fs::read(entry.path()).unwrap()));
        assert!(files == live.collect(), "the backup differs from the directory");
        size
    }
}

fn decode(pack: &[u8], position: u64, length: u64) -> Vec<u8> {
    zstd::decode_all(&pack[position.try_into().unwrap()..][..length.try_into().unwrap()]).unwrap()
}

#[test]
fn second_backup_has_only_the_changed_blocks() {
    let mut series = Series::new(r#"for name in a b c d $'odd\n\xff%41'; do head -c 1M /dev/urandom >"$name"; done"#);
    let first = series.back_up_exactly();

    let unchanged = series.back_up_exactly();
    series.change("mv a renamed; chmod 600 b; touch b; ln b linked; echo changed 1<>c; fallocate -p -o 64K -l 64K d");
    let changed = series.back_up_exactly();

    assert!((5 << 20..(5 << 20) + 5_000).contains(&first), "{first}");
    assert!(unchanged < CATALOG_BYTES_MAX, "{unchanged}");
    assert!(changed < (64 << 10) + CATALOG_BYTES_MAX, "{changed}");
}

#[test]
fn blocks_of_a_backup_that_was_never_stored_are_sent_again() {
    let mut series = Series::new("head -c 1M /dev/urandom >a");
    series.back_up_exactly();
    series.change("echo changed 1<>a; echo new >b");

    series.write();
    let size = series.back_up_exactly();

    assert!((64 << 10..(64 << 10) + CATALOG_BYTES_MAX).contains(&size), "{size}");
}

#[test]
fn damaged_index_costs_a_complete_backup() {
    let mut series = Series::new("head -c 1M /dev/urandom >a");
    series.back_up_exactly();

    series.change("printf xy | dd of=../index bs=1 seek=200 conv=notrunc");

    assert!(series.back_up_exactly() > 1 << 20);
}

#[test]
fn only_the_changed_pages_of_a_database_are_sent() {
    let mut series = Series::new(
        "sqlite3 shop.db 'PRAGMA journal_mode = WAL; CREATE TABLE a AS SELECT value AS id, randomblob(1000) AS b \
         FROM generate_series(1, 3000)'",
    );
    series.back_up();

    series.change("sqlite3 shop.db 'UPDATE a SET id = -1 WHERE id = 1500'");
    let (size, files) = series.back_up();

    fs::write(series.root.path().join("restored.db"), &files[b"shop.db".as_slice()]).unwrap();
    assert_eq!(series.change("sqlite3 ../restored.db 'SELECT min(id), count(*) FROM a'"), "-1|3000\n");
    assert_eq!(files.len(), 1);
    assert!(size < 200_000, "{size}");
}

#[test]
fn every_backup_of_a_series_of_random_changes_is_exact() {
    let mut series = Series::new("for name in 0 1 2 3 4 5; do head -c 300K /dev/urandom >$name; done");

    for seed in 0..60 {
        series.change(&format!(
            "RANDOM={seed}; for step in 1 2 3; do a=$((RANDOM % 8)); b=$((RANDOM % 8)); n=$((RANDOM * 9))
            case $((RANDOM % 7)) in
                0) head -c $n /dev/urandom >new; mv new $a ;;
                1) head -c $((n / 5)) /dev/urandom >>$a ;;
                2) truncate -s $n $a ;;
                3) head -c 99 /dev/urandom | dd of=$a bs=1 seek=$n conv=notrunc ;;
                4) mv $a $b || true ;;
                5) ln -f $a $b || true ;;
                6) rm -f $a ;;
            esac; done; head -c 9000 /dev/urandom >upload{seed}"
        ));
        if seed % 7 == 0 {
            series.write();
        }

        series.back_up_exactly();
        assert!(series.packs.len() <= 16);
    }
}
