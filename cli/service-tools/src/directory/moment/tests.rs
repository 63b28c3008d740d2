//! Two passes with changes between them give an exact copy.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::process::{Command, Stdio};

use super::*;

fn shell(directory: &Path, script: &str) -> String {
    let output = Command::new("bash")
        .args(["-ec", script])
        .current_dir(directory)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Copies `live` to `copy`, with `change` before the last pass. Returns the bytes of that pass.
fn copy_with(root: &Path, change: impl FnOnce()) -> usize {
    let assembly = Assembly::new(&root.join("copy")).unwrap();
    let mut tracker = Tracker::new(vec![Part::all_of(&root.join("live"))]);
    tracker
        .catch_up(&mut |block, bytes| assembly.write(block, bytes))
        .unwrap();
    change();
    let mut sent = 0;
    let entries = tracker.pass(&mut |block, bytes| {
        sent += bytes.len();
        assembly.write(block, bytes)
    });
    assembly.finish(&entries.unwrap()).unwrap();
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
        shell(root, "cd live; mv old new; echo changed 1<>new/big; ln new/big second; rm gone; mkdir gone
            truncate -s 70000 shrunk; fallocate -p -o 65536 -l 65536 punched; chmod 400 empty; chmod 750 .");
    });

    let list = r"find . -printf '%p %M %n %T@ %l\n' -type f -exec md5sum {} + | sort";
    assert_eq!(
        shell(&root.join("copy"), list),
        shell(&root.join("live"), list)
    );
    assert!(sent < 200_000, "{sent}");
    assert!(fs::metadata(root.join("copy/sparse")).unwrap().blocks() < 1_000);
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
    BufReader::new(writer.stdout.take().unwrap())
        .read_line(&mut String::new())
        .unwrap();

    copy_with(root, || assert!(writer.wait().unwrap().success()));

    assert_eq!(fs::read(root.join("copy/mapped")).unwrap(), b"2");
}

#[test]
fn truncated_transfer_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    shell(root, "mkdir live; echo text >live/file");
    let mut sent = Vec::new();
    stream::send(
        vec![Part::all_of(&root.join("live"))],
        io::empty(),
        &mut sent,
    )
    .unwrap();

    let receive = |length: usize| {
        stream::receive(&root.join(length.to_string()), &sent[..length], io::sink())
    };

    assert!(receive(sent.len()).is_ok());
    for length in [0, 10, sent.len() / 2, sent.len() - "\"End\"\n".len()] {
        assert!(receive(length).is_err(), "{length}");
    }
}
