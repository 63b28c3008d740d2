//! Packages: the same content gives the same bytes, and what strangers send cannot do harm.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use common::assignment::PackageReference;
use package::{Contents, Limits, UnpackError, UnpackSummary, copy_tree, unpack};
use testing::{need, require};

use guarded::audit;
use pieces::{archive, directory, file, with_mode};

mod guarded;
mod hostile;
mod limits;
mod pieces;
mod results;
mod sources;

#[test]
fn the_same_content_gives_the_same_package() {
    let temp = tempfile::tempdir().unwrap();
    let first = sample(&temp.path().join("first"));
    let second = sample(&temp.path().join("second"));
    // Another umask, and another day.
    fs::set_permissions(second.join("readme.txt"), mode(0o664)).unwrap();
    let readme = File::open(second.join("readme.txt")).unwrap();
    readme.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let [a, b, c] = ["a", "b", "c"].map(|name| temp.path().join(name));

    let packed = pack(&first, &a);
    assert_eq!(pack(&second, &b), packed);
    assert_eq!(fs::read(&a).unwrap(), fs::read(&b).unwrap());
    assert_eq!(packed.size, fs::metadata(&a).unwrap().len());
    assert_eq!(packed.digest, common::digest::Digest::of(&fs::read(&a).unwrap()));

    let out = temp.path().join("out");
    let summary = unpack(File::open(&a).unwrap(), &out, &Limits::default()).unwrap();
    assert_eq!(pack(&out, &c), packed);
    assert_eq!(
        summary,
        UnpackSummary {
            files: 4,
            directories: 4,
            links: 2,
            bytes: 300_000 + 6 + 10 + 5,
            bytes_on_disk: (74 + 1 + 1 + 1) * 4096,
        }
    );
    assert!(!out.join(".git").exists());
    assert_eq!(permissions(&out.join("bin/run")), 0o700);
    assert_eq!(permissions(&out.join("readme.txt")), 0o644);
    assert_eq!(fs::read_link(out.join("bin/link")).unwrap(), Path::new("../readme.txt"));
}

#[test]
fn a_package_inside_its_directory_leaves_itself_out() {
    let temp = tempfile::tempdir().unwrap();
    let directory = sample(&temp.path().join("first"));
    let outside = pack(&directory, &temp.path().join("outside"));

    let inside = pack(&directory, &directory.join("package"));

    assert_eq!(inside, outside);
}

#[test]
fn archives_created_by_other_tools_are_accepted() {
    require(&[need::ZSTD]);
    let temp = tempfile::tempdir().unwrap();
    let directory = sample(&temp.path().join("first"));
    let deep = directory.join("d".repeat(70)).join("e".repeat(70));
    fs::create_dir_all(&deep).unwrap();
    fs::write(deep.join("ümläut"), "x").unwrap();
    fs::hard_link(directory.join("readme.txt"), directory.join("same")).unwrap();
    fs::remove_dir_all(directory.join(".git")).unwrap();

    for (format, compression) in [
        ("gnu", "--zstd"),
        ("gnu", "--gzip"),
        ("posix", "--gzip"),
        ("posix", "--format=posix"),
        ("ustar", "--format=ustar"),
    ] {
        let archive = temp.path().join("archive");
        let status = Command::new("tar")
            .args(["-C".as_ref(), directory.as_os_str(), "-cf".as_ref()])
            .arg(&archive)
            .args([&format!("--format={format}"), compression, "."])
            .status();
        assert!(status.unwrap().success());
        let out = temp.path().join("out");

        unpack(File::open(&archive).unwrap(), &out, &Limits::default()).unwrap();

        let same = Command::new("diff").args(["-r", "--no-dereference"]).args([&directory, &out]).status();
        assert!(same.unwrap().success(), "{format} {compression}");
        fs::remove_dir_all(out).unwrap();
    }
}

#[test]
fn modes_do_not_depend_on_the_umask() {
    let temp = tempfile::tempdir().unwrap();
    let out = temp.path().join("out");
    let bytes = archive(&[file("a/b/c"), directory("d"), with_mode("run", 0o700)]);

    let before = nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
    let result = unpack(&bytes[..], &out, &Limits::default());
    nix::sys::stat::umask(before);

    result.unwrap();
    for (name, expected) in [("", 0o755), ("a", 0o755), ("a/b", 0o755), ("a/b/c", 0o644)] {
        assert_eq!(permissions(&out.join(name)), expected, "{name}");
    }
    assert_eq!(permissions(&out.join("d")), 0o755);
    assert_eq!(permissions(&out.join("run")), 0o700);
}

#[test]
fn an_existing_destination_is_left_alone() {
    let temp = tempfile::tempdir().unwrap();
    fs::write(temp.path().join("mine"), "x").unwrap();

    let result = unpack(&archive(&[file("a")])[..], temp.path(), &Limits::default());

    assert!(matches!(result, Err(UnpackError::Write { .. })));
    assert!(temp.path().join("mine").exists());
}

#[test]
fn copied_tree_is_identical_and_independent() {
    let temp = tempfile::tempdir().unwrap();
    let original = sample(&temp.path().join("first"));
    let copy = temp.path().join("copy");

    copy_tree(&original, &copy, SystemTime::now(), None).unwrap();

    assert_eq!(audit(&original), audit(&copy));
    let mut file = File::options().append(true).open(copy.join("readme.txt")).unwrap();
    file.write_all(b"more").unwrap();
    assert_eq!(fs::read(original.join("readme.txt")).unwrap(), b"hello\n");
    assert!(copy_tree(&original, &copy, SystemTime::now(), None).is_err());
}

/// Packs a source.
fn pack(directory: &Path, out: &Path) -> PackageReference {
    let contents = Contents::from_source(directory).unwrap();
    contents.pack(out, &|_| {}).unwrap().reference
}

/// Unpacks a package into a directory next to it.
fn unpacked(package: &Path) -> PathBuf {
    let out = package.with_extension("out");
    unpack(File::open(package).unwrap(), &out, &Limits::default()).unwrap();
    out
}

/// A tree with all that a package may hold, and some of what it leaves out.
fn sample(root: &Path) -> PathBuf {
    fs::create_dir_all(root.join("bin/empty")).unwrap();
    fs::create_dir_all(root.join("z/deep")).unwrap();
    fs::create_dir_all(root.join(".git/objects")).unwrap();
    fs::write(root.join(".git/HEAD"), "ref").unwrap();
    fs::write(root.join("readme.txt"), "hello\n").unwrap();
    fs::write(root.join("bin/run"), "#!/bin/sh\n").unwrap();
    fs::set_permissions(root.join("bin/run"), mode(0o700)).unwrap();

    let mut state = 1_u32;
    let noise: Vec<u8> = std::iter::repeat_with(|| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        state.to_le_bytes()[3]
    })
    .take(300_000)
    .collect();

    fs::write(root.join("z/noise"), noise).unwrap();
    fs::write(root.join("z/deep/file"), "12345").unwrap();
    symlink("../readme.txt", root.join("bin/link")).unwrap();
    symlink("z/deep", root.join("shortcut")).unwrap();
    root.to_owned()
}

fn mode(mode: u32) -> fs::Permissions {
    fs::Permissions::from_mode(mode)
}

fn permissions(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}
