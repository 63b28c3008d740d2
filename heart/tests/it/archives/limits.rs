//! Tests of the limits on archives: decompression bombs, truncated archives, and full disks.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};

use package::{Contents, Limits, UnpackError, unpack};
use tar::EntryType;
use testing::{SmallDisk, need, require};

use super::guarded::{GuardedDir, assert_refused};
use super::pieces::{TarEntry, archive, directory, hard_link, header, long_name};
use super::{pack, sample};

#[test]
fn truncation_is_detected_and_a_flipped_bit_does_no_harm() {
    let temp = tempfile::tempdir().unwrap();
    let directory = sample(&temp.path().join("first"));
    let package = temp.path().join("package");
    pack(&directory, &package);
    let zstd = fs::read(&package).unwrap();
    let mut plain = Vec::new();
    zstd::Decoder::new(&zstd[..]).unwrap().read_to_end(&mut plain).unwrap();
    let gzip = gzip(&plain);

    for bytes in [&zstd, &gzip, &plain] {
        for percent in 0..100 {
            let cut_at = bytes.len() * percent / 100;
            assert_refused(&bytes[..cut_at], &format!("cut at {percent} %"));

            let guarded = GuardedDir::new();
            let mut flipped = bytes.clone();
            flipped[cut_at] ^= 0x10;
            let result = unpack(&flipped[..], &guarded.destination(), &Limits::default());
            guarded.check_outside();
            assert_eq!(result.is_ok(), guarded.destination().exists());
        }

        let mut with_garbage = bytes.clone();
        with_garbage.extend_from_slice(b"garbage");
        assert_refused(&with_garbage, "followed by garbage");
    }

    assert_refused(b"", "nothing");
    assert_refused(b"not an archive at all, only some words", "words");
}

#[test]
fn each_hard_link_counts_as_a_file_of_its_own() {
    let mut entries = vec![TarEntry::new("file", EntryType::Regular, &[7; 1_000])];
    entries.extend((0..9).map(|number| hard_link(&format!("link{number}"), "file")));
    let bytes = archive(&entries);
    let temp = tempfile::tempdir().unwrap();
    let mut limits = Limits { total_bytes: 10_000, ..Limits::default() };

    let summary = unpack(&bytes[..], &temp.path().join("fits"), &limits).unwrap();
    assert_eq!((summary.files, summary.bytes), (10, 10_000));

    limits.total_bytes = 9_999;
    assert_limit_exceeded(&bytes, &limits);
}

#[test]
fn bombs_are_stopped_early() {
    let past_the_limit = Limits::default().total_bytes + 1;
    let zeros = zstd_of(|out| {
        out.write_all(header("zeros", EntryType::Regular, past_the_limit, 0o644).as_bytes())?;
        // More than enough to reach the limit; the rest is never read.
        io::copy(&mut io::repeat(0).take(1 << 30), out).map(drop)
    });
    assert_limit_exceeded(&zeros, &Limits::default());

    let huge = archive(&[TarEntry::raw(header("huge", EntryType::Regular, 8 << 60, 0o644))]);
    assert_limit_exceeded(&huge, &Limits::default());

    let many = zstd_of(|out| {
        for number in 0..600_000 {
            out.write_all(header(&format!("f{number}"), EntryType::Regular, 0, 0o644).as_bytes())?;
        }
        Ok(())
    });
    let limits = Limits { entries: 20_000, ..Limits::default() };
    assert_limit_exceeded(&many, &limits);

    let long_names = zstd_of(|out| {
        out.write_all(header("././@LongLink", EntryType::GNULongName, 1 << 30, 0).as_bytes())?;
        io::copy(&mut io::repeat(b'a').take(64 << 20), out).map(drop)
    });
    assert_limit_exceeded(&long_names, &Limits::default());

    let deep = archive(&[long_name(&"d/".repeat(1400)), directory("d")]);
    assert_limit_exceeded(&deep, &Limits::default());
}

#[test]
fn full_disk_at_any_point_leaves_no_partial_files() {
    require(&[need::ROOT]);
    let disk = SmallDisk::new(2 << 20);
    let temp = tempfile::tempdir().unwrap();
    let directory = sample(&temp.path().join("first"));
    let package = temp.path().join("package");
    pack(&directory, &package);
    let ballast = disk.path().join("ballast");
    let destination = disk.path().join("out");
    let mut full_count = 0;

    for percent in 0..100_u64 {
        let free = 400_000 * percent / 100;
        fs::write(&ballast, vec![1; usize::try_from(2_097_152 - free).unwrap()]).unwrap();

        match unpack(File::open(&package).unwrap(), &destination, &Limits::default()) {
            Ok(_) => fs::remove_dir_all(&destination).unwrap(),
            Err(error) => {
                assert!(matches!(error, UnpackError::StorageFull { .. }), "{error}");
                assert!(!destination.exists());
                full_count += 1;
            }
        }

        // If the package itself cannot be written either, no partial file is left.
        let copy = disk.path().join("package");
        let contents = Contents::from_source(&directory).unwrap();
        if percent < 5 && contents.pack(&copy, &|_| {}).is_err() {
            assert!(!copy.exists());
        }

        fs::remove_file(&ballast).unwrap();
        // The copy exists only if it was packed.
        drop(fs::remove_file(&copy));
    }

    assert!((50..100).contains(&full_count), "{full_count} times");
}

fn assert_limit_exceeded(bytes: &[u8], limits: &Limits) {
    let temp = tempfile::tempdir().unwrap();
    let destination = temp.path().join("out");
    let error = unpack(bytes, &destination, limits).unwrap_err();
    assert!(matches!(error, UnpackError::LimitExceeded { .. }), "{error}");
    assert!(!destination.exists());
}

fn zstd_of(write: impl FnOnce(&mut dyn io::Write) -> io::Result<()>) -> Vec<u8> {
    let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
    write(&mut encoder).unwrap();
    encoder.finish().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}
