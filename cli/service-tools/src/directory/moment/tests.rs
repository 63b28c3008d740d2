//! Two passes with changes between them give an exact copy.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::*;
use crate::directory::transfer::install;

pub(in crate::directory) fn shell(directory: &Path, script: &str) -> String {
    let output = Command::new("bash").args(["-ec", script]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Copies `live` to `copy`, with `change` before the last pass. Returns the bytes of that pass.
fn copy_with(root: &Path, change: impl FnOnce()) -> usize {
    let assembly = Assembly::new(root.join("numbered")).unwrap();
    let mut tracker = Tracker::new(vec![Part::all_of(&root.join("live"))], Index::default());
    tracker.catch_up(&mut |block, bytes| assembly.write(block, bytes)).unwrap();

    change();
    let mut sent = 0;
    tracker
        .run_pass(&mut |block, bytes| {
            sent += bytes.len();
            assembly.write(block, bytes)
        })
        .unwrap();

    assembly.set_sizes(tracker.entries()).unwrap();
    fs::create_dir(root.join("copy")).unwrap();
    assembly.link(&root.join("copy"), tracker.entries()).unwrap();
    assembly.remove().unwrap();
    sent
}

#[test]
fn the_last_pass_carries_only_the_changes_and_the_copy_is_exact() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    shell(
        root,
        r"mkdir -p live/old; cd live
        for name in old/big shrunk punched gone; do head -c 1000000 /dev/urandom >$name; done
        echo odd >$'odd\n\xff'; truncate -s 20M sparse; echo end >>sparse; mkfifo pipe; ln -s nowhere link; : >empty",
    );

    let sent = copy_with(root, || {
        shell(
            root,
            "cd live; mv old new; echo changed 1<>new/big; ln new/big second; rm gone; mkdir gone
            truncate -s 70000 shrunk; fallocate -p -o 65536 -l 65536 punched; chmod 400 empty; chmod 750 .",
        );
    });

    let list = r"find . -printf '%p %M %n %T@ %l\n' -type f -exec md5sum {} + | sort";
    assert_eq!(shell(&root.join("copy"), list), shell(&root.join("live"), list));
    assert!(sent < 200_000, "{sent}");
    assert!(fs::metadata(root.join("copy/sparse")).unwrap().blocks() < 1_000);
}

#[test]
fn a_file_that_is_saved_during_a_pass_is_neither_left_out_nor_cut_off() {
    for save in ["printf longer >new; mv new $name", "printf longer >$name"] {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        shell(root, "printf old >a; printf old >b");
        let mut tracker = Tracker::new(vec![Part::all_of(root)], Index::default());

        let mut contents = Vec::new();
        tracker
            .run_pass(&mut |_, bytes| {
                contents.push(String::from_utf8_lossy(bytes).into_owned());
                shell(root, &format!("for name in a b; do {save}; done"));
                Ok(())
            })
            .unwrap();

        let sizes: Vec<u64> =
            tracker.entries().iter().filter(|entry| entry.is_file()).map(|entry| entry.size).collect();
        assert_eq!(contents, ["old", "longer"], "{save}");
        assert_eq!(sizes, [3, 6], "{save}");
    }
}

#[test]
fn a_write_to_a_mapped_file_is_noticed() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    shell(root, "mkdir live; printf 0 >live/mapped");
    // The page stays dirty while the file's time becomes old enough to count as proof.
    let program = "import mmap, os, time
file = os.open('live/mapped', os.O_RDWR); page = mmap.mmap(file, 1); page[0] = 49
while time.time() < os.fstat(file).st_ctime + 2.1: time.sleep(0.05)
print(flush=True); os.read(0, 1); page[0] = 50";
    let mut writer = Command::new("python3")
        .args(["-c", program])
        .current_dir(root)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    BufReader::new(writer.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();

    copy_with(root, || assert!(writer.wait().unwrap().success()));

    assert_eq!(fs::read(root.join("copy/mapped")).unwrap(), b"2");
}

/// The directory `live/data`, and a machine with a standby of it.
struct Standby {
    root: tempfile::TempDir,
}

impl Standby {
    fn of(script: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        shell(root.path(), "mkdir -p live/data other/data; echo stale >other/data/stale");
        let standby = Self { root };
        standby.change(script);
        standby
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn change(&self, script: &str) {
        shell(&self.path("live/data"), script);
    }

    fn open(&self) -> StoredCopy {
        StoredCopy::open(&self.path("other/copy")).unwrap()
    }

    /// The bytes of the next round.
    fn send(&self) -> Vec<u8> {
        let mut greeting = Vec::new();
        let mut sent = Vec::new();
        self.open().receive(io::empty(), &mut greeting).unwrap_err();
        let parts = Part::named(&self.path("live/data")).into_iter().collect();
        let frozen = send_round(parts, &self.path("live/indexes"), &*greeting, &mut sent);
        assert_eq!(frozen.unwrap(), Duration::ZERO);
        sent
    }

    /// Makes a round, and returns its size.
    fn round(&self) -> usize {
        let sent = self.send();
        self.open().receive(&*sent, io::sink()).unwrap();
        sent.len()
    }

    fn list(&self, machine: &str) -> String {
        let list = r"find . -mindepth 1 -printf '%p %M %U %n %T@ %l\n' -type f -exec md5sum {} + | sort";
        shell(&self.path(machine).join("data"), list)
    }

    /// Takes over, and lists the result.
    fn take_over(&self) -> String {
        install(&self.open(), &[self.path("other/data")]).unwrap();
        self.list("other")
    }
}

#[test]
fn rounds_carry_only_the_changes_and_the_copy_stays_exact() {
    let standby = Standby::of(
        "mkdir old; for name in old/big saved log punched gone; do head -c 2000000 /dev/urandom >$name; done
        truncate -s 20M sparse; echo end >>sparse; ln -s nowhere link; touch small{1..500}",
    );
    assert!(standby.round() > 10_000_000);
    assert!(standby.round() < 20, "nothing has changed");

    for (change, max_bytes) in [
        ("mv old new; ln new/big second; rm gone; mkdir gone; chmod 400 small1", 2_000),
        ("echo changed 1<>new/big", 70_000),
        ("mv log log.1; echo first >log", 2_000),
        ("cp saved next; echo changed 1<>next; mv next saved", 70_000),
        ("truncate -s 70000 saved", 70_000),
        ("truncate -s 1M saved; fallocate -p -o 0 -l 1M punched", 1_200_000),
    ] {
        standby.change(change);
        let sent = standby.round();
        assert!(sent < max_bytes, "{change}: {sent}");
    }

    assert_eq!(standby.take_over(), standby.list("live"));
    let blocks = |name| fs::metadata(standby.path(name)).unwrap().blocks();
    assert!(blocks("other/data/sparse") < 1_000 && blocks("other/data/punched") < 2_500);
}

/// K9
#[test]
fn takeover_does_not_wait_for_a_round_whose_leader_is_lost() {
    let standby = Standby::of("echo text >file");
    standby.round();
    let (silent_input, _leader) = io::pipe().unwrap();
    let orphan = standby.open();
    let round = std::thread::spawn(move || orphan.receive(orphan.yielding(silent_input), io::sink()));

    let files = standby.take_over();

    assert_eq!(files, standby.list("live"));
    assert_eq!(round.join().unwrap().unwrap_err().to_string(), "another task has taken over the copy");
}

/// K1
#[test]
fn copy_that_cannot_fit_is_refused_before_its_first_block() {
    let standby = Standby::of("head -c 300000 /dev/urandom >file");
    let mut too_large = Vec::new();
    write(&mut too_large, &stream::Message::Size(u64::MAX / 2)).unwrap();

    let error = standby.open().receive(&*too_large, io::sink()).unwrap_err();
    let next_round = standby.send();

    assert!(error.to_string().contains("too full: they need"), "{error}");
    let mut messages = &*next_round;
    let [_reset, size] = [(); 2].map(|()| read::<stream::Message>(&mut messages).unwrap());
    assert!(matches!(size, stream::Message::Size(300_000..400_000)));
}

#[test]
fn interrupted_round_leaves_the_last_copy() {
    let standby = Standby::of("head -c 300000 /dev/urandom >changed; echo text >removed");
    standby.round();
    let before = standby.list("live");
    standby.change("head -c 400000 /dev/urandom 1<>changed; cp changed new; rm removed");
    let sent = standby.send();

    for length in (0..sent.len()).step_by(100_000).chain([sent.len() - 1]) {
        let received = standby.open().receive(&sent[..length], io::sink());
        assert!(received.is_err(), "{length}");
    }

    assert_eq!(standby.take_over(), before);
}

#[test]
fn changes_that_have_arrived_are_applied_after_a_crash() {
    let standby = Standby::of("head -c 300000 /dev/urandom >changed; echo text >removed");
    standby.round();
    standby.change("head -c 400000 /dev/urandom 1<>changed; rm removed");
    // Without new files, the changes on the disk are what was sent.
    let sent = standby.send();

    for _ in ["before they are applied", "after"] {
        fs::write(standby.path("other/copy/changes"), &sent).unwrap();
        standby.open();
    }

    assert_eq!(standby.take_over(), standby.list("live"));
}

#[test]
fn sender_without_an_index_replaces_the_whole_copy() {
    let standby = Standby::of("head -c 300000 /dev/urandom >first; echo text >second");
    standby.round();
    standby.change("rm -r ../indexes first second; truncate -s 300000 third");

    standby.round();

    assert_eq!(standby.take_over(), standby.list("live"));
}

#[test]
fn repeated_takeover_leaves_the_live_files_alone() {
    let standby = Standby::of("echo old >file");
    standby.round();
    // The first attempt is killed when the copy has its names.
    standby.open().tree().unwrap();
    assert_eq!(standby.take_over(), standby.list("live"));
    shell(&standby.path("other/data"), "echo new >file");
    let written = standby.list("other");

    assert_eq!(standby.take_over(), written);
    standby.round();
    assert_eq!(standby.list("other"), written);
}

#[test]
fn copy_that_was_installed_in_vain_counts_until_the_next_is_complete() {
    let standby = Standby::of("echo old >file");
    standby.round();
    let installed = standby.take_over();
    standby.change("echo new >file");

    let sent = standby.send();
    standby.open().receive(&sent[..sent.len() - 1], io::sink()).unwrap_err();
    assert_eq!(standby.take_over(), installed);
    standby.round();

    assert_eq!(standby.take_over(), standby.list("live"));
}

#[test]
fn inode_that_gets_another_name_and_content_during_a_pass_is_not_a_hard_link() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    shell(root, "mkdir first second; echo old >first/a");
    // The last part is read first.
    let parts = ["second", "first"].map(|name| Part { directory: root.to_owned(), name: name.into() });
    let mut tracker = Tracker::new(parts.into(), Index::default());

    tracker
        .run_pass(&mut |_, bytes| {
            if bytes == b"old\n" {
                shell(root, "mv first/a second/b; echo another >second/b");
            }
            Ok(())
        })
        .unwrap();

    let files = tracker.entries().iter().filter(|entry| entry.is_file());
    assert_eq!(Vec::from_iter(files.map(|entry| entry.file)), [1, 3]);
}
