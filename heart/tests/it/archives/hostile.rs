//! Archives that strangers made to do harm: each kind, and hundreds at random.

use std::cell::Cell;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::{fs, io};

use io::Read as _;
use package::{Limits, UnpackError, unpack};
use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};
use tar::EntryType;

use super::guarded::{GuardedDir, assert_refused};
use super::pieces::{
    TarEntry, any_entry, archive, directory, extended, file, global, hard_link, link, long_name, special, with_mode,
};

/// Archives that are generated.
const HOSTILE_ARCHIVES: u32 = 300;

#[test]
fn each_kind_of_malicious_archive_is_refused() {
    let cases = [hostile_paths(), hostile_links(), hostile_kinds(), hostile_extensions()];
    for (name, entries) in cases.into_iter().flatten() {
        let error = assert_refused(&archive(&entries), name);
        assert!(!matches!(error, UnpackError::Write { .. } | UnpackError::StorageFull { .. }), "{name}: {error}");
    }
}

type Case = (&'static str, Vec<TarEntry>);

fn hostile_paths() -> Vec<Case> {
    vec![
        ("..", vec![file("../escaped")]),
        ("inner ..", vec![file("a/../../escaped")]),
        ("absolute", vec![file("/tmp/escaped")]),
        ("file over file", vec![file("a"), file("a")]),
        ("other spelling", vec![file("a/b"), file("./a//b")]),
        ("file below file", vec![file("a"), file("a/b")]),
        ("directory twice", vec![directory("a"), directory("a")]),
        ("file over directory", vec![file("a/b"), file("a")]),
        ("directory over file", vec![file("a"), directory("a")]),
        ("file name, too long", vec![long_name(&"n".repeat(256)), file("a")]),
        ("deep", vec![long_name(&format!("{}x", "d/".repeat(200))), file("a")]),
    ]
}

fn hostile_links() -> Vec<Case> {
    vec![
        ("link to nothing", vec![link("a", "")]),
        ("file behind a link out", vec![link("a", "/tmp"), file("a/escaped")]),
        ("directory behind a link up", vec![link("a", ".."), directory("a/escaped")]),
        ("link behind a link out", vec![link("a", "/tmp"), link("a/escaped", "x")]),
        ("hard link behind a link out", vec![file("x"), link("a", "/tmp"), hard_link("a/escaped", "x")]),
        ("file behind link", vec![link("a", "b"), directory("b"), file("a/x")]),
        ("file over link", vec![link("a", "b"), file("a")]),
        ("directory over link", vec![link("a", "b"), directory("a")]),
        ("link over directory", vec![directory("a"), link("a", "b")]),
        ("hard link out", vec![hard_link("a", "/etc/passwd")]),
        ("hard link up", vec![hard_link("a", "../x")]),
        ("hard link to nothing", vec![hard_link("a", "b")]),
        ("hard link to a later file", vec![hard_link("a", "b"), file("b")]),
        ("hard link to a link", vec![link("b", "c"), hard_link("a", "b")]),
        ("hard link to a directory", vec![directory("b"), hard_link("a", "b")]),
        ("hard link behind a link", vec![file("b/x"), link("c", "b"), hard_link("a", "c/x")]),
    ]
}

fn hostile_kinds() -> Vec<Case> {
    vec![
        ("device", vec![special(EntryType::Char)]),
        ("block device", vec![special(EntryType::Block)]),
        ("pipe", vec![special(EntryType::Fifo)]),
        ("unknown", vec![special(EntryType::new(b'Y'))]),
        ("sparse", vec![special(EntryType::GNUSparse)]),
        ("setuid", vec![with_mode("a", 0o4755)]),
        ("setgid", vec![with_mode("a", 0o2755)]),
        ("sticky", vec![with_mode("a", 0o1755)]),
    ]
}

fn hostile_extensions() -> Vec<Case> {
    let up = format!("{}/../../x", "n".repeat(251));
    vec![
        ("size", vec![extended(&[("size", "3")]), file("a")]),
        ("sparse", vec![extended(&[("GNU.sparse.size", "9999999")]), file("a")]),
        ("path up", vec![extended(&[("path", "../escaped")]), file("a")]),
        ("path with NUL", vec![extended(&[("path", "a\0b")]), file("a")]),
        ("no name", vec![extended(&[("path", "")]), file("a")]),
        ("same file", vec![extended(&[("path", "a/.")]), file("a"), file("a")]),
        ("two names", vec![long_name("b"), extended(&[("path", "c")]), file("a")]),
        ("two long names", vec![long_name("b"), long_name("c"), file("a")]),
        ("long name up", vec![long_name(&up), file("a")]),
        ("long name of nothing", vec![long_name("b")]),
        ("global path", vec![global(&[("path", "b")]), file("a")]),
        ("long name, too long", vec![long_name(&"p/".repeat(3000)), file("a")]),
    ]
}

#[test]
fn generated_archives_never_reach_outside() {
    let mut runner = TestRunner::new_with_rng(
        ProptestConfig { cases: HOSTILE_ARCHIVES, failure_persistence: None, ..ProptestConfig::default() },
        TestRng::deterministic_rng(RngAlgorithm::ChaCha),
    );

    let refused = Cell::new(0);
    let accepted = Cell::new(0);
    runner
        .run(&proptest::collection::vec(any_entry(), 1..12), |entries| {
            let bytes = archive(&entries);
            let guarded = GuardedDir::new();
            let result = unpack(&bytes[..], &guarded.destination(), &Limits::default());
            guarded.check_outside();

            if result.is_ok() {
                accepted.set(accepted.get() + 1);
                guarded.check_inside(&bytes);
            } else {
                refused.set(refused.get() + 1);
                prop_assert!(!guarded.destination().exists());
            }
            Ok(())
        })
        .unwrap();

    let refused = refused.get();
    let accepted = accepted.get();
    assert!(refused > 50 && accepted > 20, "{refused} refused, {accepted} taken");
}

#[test]
fn directory_swapped_for_a_symlink_midway_is_not_followed() {
    let guarded = GuardedDir::new();
    let bytes = archive(&[directory("a"), directory("b"), file("a/1"), file("b/1"), file("a/2")]);
    // Everything up to the last entry, then the swap, then the last entry.
    let last = bytes.len() - 2048;
    let destination = guarded.destination();
    let swap = Swap { path: destination.clone(), is_done: false };
    let package = bytes[..last].chain(swap).chain(&bytes[last..]);

    let result = unpack(package, &destination, &Limits::default());

    assert!(matches!(result, Err(UnpackError::Write { .. })), "{result:?}");
    guarded.check_outside();
}

/// A reader without bytes. Its first read swaps a directory for a link, as another process of the same user could.
struct Swap {
    path: PathBuf,
    is_done: bool,
}

impl io::Read for Swap {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        if !std::mem::replace(&mut self.is_done, true) {
            fs::rename(self.path.join("a"), self.path.join("moved"))?;
            symlink("../neighbour", self.path.join("a"))?;
        }
        Ok(0)
    }
}
