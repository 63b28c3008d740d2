//! Modes and times: those of a build's output are preserved, and those of a source are normalized.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use package::{Contents, copy_tree};

use super::pieces::{archive, file};
use super::{mode, pack, permissions, unpacked};

/// The deployment time of every package in these tests.
const DEPLOYED: u64 = 1_700_000_000;

#[test]
fn a_build_keeps_modes_and_times() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("built");
    fs::create_dir_all(directory.join("cache/module")).unwrap();
    let modes = [
        ("cache/module/file", 0o444),
        ("cache/module", 0o555),
        ("cache", 0o750),
        ("storage", 0o777),
        (".pgpass", 0o600),
        ("run", 0o711),
    ];
    for name in ["cache/module/file", "storage", ".pgpass", "run"] {
        fs::write(directory.join(name), "").unwrap();
    }
    for (timestamp, (name, bits)) in (1_500_000_000..).zip(modes) {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(timestamp);
        let opened = File::open(directory.join(name)).unwrap();
        opened.set_modified(time).unwrap();
        opened.set_permissions(mode(bits)).unwrap();
    }

    let package = temp.path().join("package");

    let contents = Contents::from_build(&directory).unwrap();
    contents.pack(&package, &|_| {}).unwrap();
    let instance = instance_of(&package);

    for (timestamp, (name, bits)) in (1_500_000_000..).zip(modes) {
        let path = instance.join(name);
        assert_eq!(permissions(&path), bits, "{name}");
        assert_eq!(fs::metadata(&path).unwrap().mtime(), timestamp, "{name}");
    }
}

#[test]
fn build_output_includes_files_listed_in_pmignore() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("built");
    fs::create_dir_all(directory.join("node_modules")).unwrap();
    fs::write(directory.join(".pmignore"), "node_modules").unwrap();

    let contents = Contents::from_build(&directory).unwrap();
    contents.pack(&temp.path().join("package"), &|_| {}).unwrap();

    assert!(unpacked(&temp.path().join("package")).join("node_modules").is_dir());
}

#[test]
fn python_bytecode_from_the_build_is_reused() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("built");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("module.py"), "print('imported')\n").unwrap();
    let compiled = Command::new("python3").args(["-m", "compileall", "-q"]).arg(&directory).status();
    assert!(compiled.unwrap().success());
    let package = temp.path().join("package");

    let contents = Contents::from_build(&directory).unwrap();
    contents.pack(&package, &|_| {}).unwrap();
    let output = Command::new("python3")
        .args(["-v", "-c", "import module"])
        .env("PYTHONPATH", instance_of(&package))
        .current_dir(temp.path())
        .output()
        .unwrap();

    let stderr = String::from_utf8_lossy(&output.stderr);
    let uses_bytecode = |line: &str| line.contains("module.cpython") && line.contains(".pyc matches ");
    assert!(stderr.lines().any(uses_bytecode), "{stderr}");
}

#[test]
fn a_source_has_plain_modes_and_the_time_of_its_deployment() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("source");
    fs::create_dir_all(directory.join(".ssh")).unwrap();
    let modes = [
        (".pgpass", 0o600, 0o600),
        (".ssh", 0o700, 0o700),
        ("group", 0o660, 0o600),
        ("page", 0o664, 0o644),
        ("private", 0o750, 0o700),
        ("read-only", 0o444, 0o644),
        ("run", 0o775, 0o755),
    ];
    for (name, bits, _) in modes {
        if name != ".ssh" {
            fs::write(directory.join(name), "").unwrap();
        }
        fs::set_permissions(directory.join(name), mode(bits)).unwrap();
    }

    let package = temp.path().join("package");

    pack(&directory, &package);

    let instance = instance_of(&package);
    for (name, _, expected) in modes {
        let path = instance.join(name);
        assert_eq!(permissions(&path), expected, "{name}");
        let modified = fs::metadata(&path).unwrap().mtime();
        assert_eq!(modified.unsigned_abs(), DEPLOYED, "{name}");
    }
}

/// Zip cannot store times before 1980, and browsers cache files that look old for years.
#[test]
fn files_of_a_legacy_package_get_the_deployment_time() {
    let temp = tempfile::tempdir().unwrap();
    let package = temp.path().join("package");
    fs::write(&package, archive(&[file("page")])).unwrap();

    let page = instance_of(&package).join("page");

    let modified = fs::metadata(page).unwrap().mtime();
    assert_eq!(modified.unsigned_abs(), DEPLOYED);
}

/// The directory of an instance, as a heart makes it from a package.
fn instance_of(package: &Path) -> std::path::PathBuf {
    let instance = package.with_extension("instance");
    let deployed = SystemTime::UNIX_EPOCH + Duration::from_secs(DEPLOYED);
    copy_tree(&unpacked(package), &instance, deployed, None).unwrap();
    instance
}
