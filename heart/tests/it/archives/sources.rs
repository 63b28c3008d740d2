//! Which files of a user's directory are packed, and how the others are reported.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use package::{Contents, Limits, PackError, Reason, SkippedFile, copy_tree, unpack};

use super::guarded::audit;
use super::{mode, pack, permissions, unpacked};

/// Large enough to be worth a hint, and to be read while it is packed.
const LARGE: u64 = 11_000_000;

#[test]
fn symlinks_are_preserved_whatever_their_target() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("source");
    let package = temp.path().join("package");
    fs::create_dir_all(directory.join("bin")).unwrap();
    fs::write(temp.path().join("secret"), "secret").unwrap();
    let exactly_full = "x".repeat(100);
    let too_long_for_header = format!("/{}", "long/".repeat(80));
    let targets = [
        "/usr/bin/python3",
        "..",
        "../../secret",
        "bin/../file",
        "./bin//tidied?/",
        "nowhere",
        "link-5",
        exactly_full.as_str(),
        too_long_for_header.as_str(),
    ];
    for (number, target) in targets.iter().enumerate() {
        symlink(target, directory.join(format!("link-{number}"))).unwrap();
    }

    let packed = pack(&directory, &package);
    let out = unpacked(&package);
    let copy = temp.path().join("copy");
    copy_tree(&out, &copy, SystemTime::now(), None).unwrap();

    for (number, target) in targets.iter().enumerate() {
        let actual = fs::read_link(copy.join(format!("link-{number}"))).unwrap();
        assert_eq!(actual.as_os_str(), *target);
    }
    assert_eq!(pack(&copy, &temp.path().join("again")), packed);
}

#[test]
fn sockets_and_pipes_are_skipped_and_reported() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("source");
    fs::create_dir_all(directory.join("tmp/sockets")).unwrap();
    fs::write(directory.join("app"), "").unwrap();
    // Closing the listener leaves its socket file behind.
    drop(UnixListener::bind(directory.join("tmp/sockets/puma.sock")).unwrap());
    nix::unistd::mkfifo(&directory.join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();

    let contents = Contents::from_source(&directory).unwrap();
    let packed = contents.pack(&temp.path().join("package"), &|_| {});

    let notice = SkippedFile::notice(&packed.unwrap().left_out).unwrap();
    let expected = "not in the package: pipe (a pipe), tmp/sockets/puma.sock (a socket)";
    assert_eq!(notice, expected);
    let out = unpacked(&temp.path().join("package"));
    assert_eq!(names(&out), ["app", "tmp", "tmp/sockets"]);
    assert_eq!(SkippedFile::notice(&[]), None);
}

#[test]
fn files_that_vanish_or_become_symlinks_during_packing_are_skipped() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("source");
    let outside = temp.path().join("outside");
    for path in ["a", "b", "c"] {
        fs::create_dir_all(directory.join(path)).unwrap();
        fs::write(directory.join(path).join("file"), "mine").unwrap();
    }
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "secret").unwrap();

    let contents = Contents::from_source(&directory).unwrap();
    fs::remove_file(directory.join("a/file")).unwrap();
    fs::remove_dir_all(directory.join("b")).unwrap();
    symlink(&outside, directory.join("b")).unwrap();
    fs::remove_file(directory.join("c/file")).unwrap();
    symlink(outside.join("file"), directory.join("c/file")).unwrap();
    let packed = contents.pack(&temp.path().join("package"), &|_| {});

    let left_out =
        ["a/file", "b", "c/file"].map(|path| SkippedFile { path: PathBuf::from(path), reason: Reason::Vanished });
    assert_eq!(packed.unwrap().left_out, left_out);
    assert_eq!(names(&unpacked(&temp.path().join("package"))), ["a", "c"]);
}

#[test]
fn log_rotated_during_packing_is_packed_in_full() {
    let (temp, log) = large_log();
    let contents = Contents::from_source(&temp.path().join("source")).unwrap();
    let is_rotated = Cell::new(false);
    let rotate = |_| {
        if !is_rotated.replace(true) {
            log.set_len(LARGE / 2).unwrap();
        }
    };

    let packed = contents.pack(&temp.path().join("package"), &rotate);

    assert_eq!(packed.unwrap().left_out, []);
    let out = unpacked(&temp.path().join("package"));
    assert_eq!(fs::metadata(out.join("log")).unwrap().len(), LARGE / 2);
}

#[test]
fn file_that_keeps_shrinking_is_skipped() {
    let (temp, log) = large_log();
    let contents = Contents::from_source(&temp.path().join("source")).unwrap();
    let shorten = |_| {
        let length = log.metadata().unwrap().len();
        log.set_len(length - 1).unwrap();
    };

    let packed = contents.pack(&temp.path().join("package"), &shorten);

    let left_out = packed.unwrap().left_out;
    assert_eq!(left_out[0].reason, Reason::Changing);
    assert_eq!(names(&unpacked(&temp.path().join("package"))), ["readme"]);
}

/// A directory with a large file that is open for writing.
fn large_log() -> (tempfile::TempDir, File) {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("source");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("readme"), "").unwrap();
    let log = File::create(directory.join("log")).unwrap();
    log.set_len(LARGE).unwrap();
    (temp, log)
}

#[test]
fn unreadable_file_is_reported() {
    const NOBODY: u32 = 65_534;
    let temp = tempfile::tempdir().unwrap();
    fs::set_permissions(temp.path(), mode(0o777)).unwrap();
    let directory = temp.path().join("source");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("key"), "").unwrap();
    fs::set_permissions(directory.join("key"), mode(0o000)).unwrap();
    let out = temp.path().join("package");

    let packing = std::thread::spawn({
        let out = out.clone();
        move || {
            // Root may read everything. This call changes the user of this thread only.
            nix::unistd::setfsuid(nix::unistd::Uid::from_raw(NOBODY));
            Contents::from_source(&directory)?.pack(&out, &|_| {})
        }
    });

    let error = packing.join().unwrap().unwrap_err();
    assert!(matches!(error, PackError::Read { .. }), "{error}");
    assert!(error.to_string().ends_with("source/key"), "{error}");
    assert!(!out.exists());
    assert!(Contents::from_source(&temp.path().join("absent")).is_err());
}

#[test]
fn files_listed_in_pmignore_are_excluded() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("source");
    for path in [
        "manifest.yml",
        "app.py",
        "node_modules/a/b",
        "lib/node_modules/c",
        "logs/kept.log",
        "logs/old.log",
        "lib/manifest.yml",
        "lib/secret",
        "secret",
    ] {
        fs::create_dir_all(directory.join(path).parent().unwrap()).unwrap();
        fs::write(directory.join(path), "").unwrap();
    }

    // Files that git ignores are packed all the same.
    fs::write(directory.join(".gitignore"), "app.py\n").unwrap();
    let patterns = "\u{feff}node_modules/\r\n*.log  \r\nmanifest.yml\r\n";
    fs::write(directory.join(".pmignore"), patterns).unwrap();
    fs::write(directory.join("lib/.pmignore"), "/secret").unwrap();
    fs::write(directory.join("logs/.pmignore"), "!kept.log").unwrap();
    let package = temp.path().join("package");

    pack(&directory, &package);

    let expected = [
        ".gitignore",
        ".pmignore",
        "app.py",
        "lib",
        "lib/.pmignore",
        "logs",
        "logs/.pmignore",
        "logs/kept.log",
        "manifest.yml",
        "secret",
    ];
    assert_eq!(names(&unpacked(&package)), expected);

    fs::write(directory.join("lib/.pmignore"), "a\n[z-a]").unwrap();
    let error = Contents::from_source(&directory).unwrap_err().to_string();
    assert!(error.contains("lib/.pmignore: line 2 is not a valid gitignore pattern"), "{error}");
}

#[test]
fn large_gitignored_files_are_reported_with_a_pmignore_suggestion() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("services/[shop]");
    for path in [".venv/lib", "web/node modules*", "web/src", "dist", "small", "tracked"] {
        fs::create_dir_all(directory.join(path)).unwrap();
    }
    fs::create_dir(temp.path().join(".git")).unwrap();
    let ignored = "small\ndist\nnode modules\\*\n*.sql\n";
    fs::write(temp.path().join(".gitignore"), ignored).unwrap();
    // `python3 -m venv` writes this.
    fs::write(directory.join(".venv/.gitignore"), "*").unwrap();

    for (path, length) in [
        (".venv/lib/torch.so", 3 * LARGE),
        ("dump.sql", 2 * LARGE),
        ("dist/bundle.js", LARGE),
        ("small/file", 10),
        ("tracked/video", LARGE),
        ("web/src/index.js", 10),
    ] {
        let file = File::create(directory.join(path)).unwrap();
        file.set_len(length).unwrap();
    }
    for number in 0..1_001 {
        fs::write(directory.join(format!("web/node modules*/{number}")), "").unwrap();
    }

    let ignored_in = |directory: &Path| {
        let entries = Contents::from_source(directory).unwrap().git_ignored();
        entries.into_iter().map(|entry| entry.pattern).collect::<Vec<_>>()
    };

    let patterns = ["/.venv/", "/dump.sql", "/dist/", "/web/node modules\\*/"];
    assert_eq!(ignored_in(&directory), patterns);

    // Paths that `.pmignore` excludes or explicitly includes are no longer reported.
    fs::write(directory.join(".pmignore"), format!("!/dist/\n{}\n{}", patterns[0], patterns[3])).unwrap();
    assert_eq!(ignored_in(&directory), ["/dump.sql"]);
    // A user who deploys an ignored directory itself does so on purpose.
    assert!(ignored_in(&directory.join("dist")).is_empty());
}

#[test]
fn unusual_names_and_long_paths_are_preserved() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("source");
    let deep = vec!["d".repeat(200); 12].join("/");
    fs::create_dir_all(directory.join(&deep)).unwrap();
    let long = format!("{deep}/{}", "f".repeat(255));
    for name in [
        b"new\nline".as_slice(),
        b"not UTF-8 \xff\xfe",
        b"-rf",
        b"'\"\\ *?",
        b" blank ",
        "gr\u{fc}n".as_bytes(),
        "gru\u{308}n".as_bytes(),
        b"CASE",
        b"case",
        long.as_bytes(),
    ] {
        fs::write(directory.join(OsStr::from_bytes(name)), name).unwrap();
    }

    fs::hard_link(directory.join("case"), directory.join("hard link")).unwrap();
    fs::create_dir(directory.join("read-only")).unwrap();
    fs::write(directory.join("read-only/file"), "").unwrap();
    fs::set_permissions(directory.join("read-only"), mode(0o555)).unwrap();
    let package = temp.path().join("package");

    pack(&directory, &package);
    let out = unpacked(&package);

    assert_eq!(permissions(&out.join("read-only")), 0o755);
    fs::set_permissions(directory.join("read-only"), mode(0o755)).unwrap();
    assert_eq!(audit(&out), audit(&directory));
}

#[test]
fn a_log_of_equal_lines_is_packed_however_well_it_compresses() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("source");
    let package = temp.path().join("package");
    fs::create_dir(&directory).unwrap();
    let log = "#0 Connection.php(600): Connection->runQueryCallback()\n".repeat(2_000_000);
    fs::write(directory.join("laravel.log"), &log).unwrap();

    let packed = pack(&directory, &package);

    assert!(packed.size * 1_000 < log.len() as u64, "{packed:?}");
    let content = fs::read(unpacked(&package).join("laravel.log")).unwrap();
    assert!(content == log.as_bytes());
}

#[test]
fn oversized_source_is_refused_with_a_list_of_its_largest_files() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("large");
    fs::create_dir_all(directory.join("data")).unwrap();
    for (path, length) in [("data/disk.img", 10_u64 << 40), ("data/more", 1 << 30), ("app", 0)] {
        let file = File::create(directory.join(path)).unwrap();
        file.set_len(length).unwrap();
    }

    let error = Contents::from_source(&directory).unwrap_err();

    assert!(error.exceeds_limit());
    let expected = "there are 10 TiB to pack, but the limit is 8 GiB; \
                    the largest files are data/disk.img (10 TiB), data/more (1 GiB), app (0 B)";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn a_build_may_have_ten_gigabytes_of_images_but_a_source_may_not() {
    let temp = tempfile::tempdir().unwrap();
    let layer = File::create(temp.path().join("layer")).unwrap();
    layer.set_len(10_000_000_000).unwrap();

    assert!(Contents::from_build(temp.path()).is_ok());
    assert!(Contents::from_source(temp.path()).is_err());
}

#[test]
fn tree_over_the_depth_limit_is_not_packed() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("deep");
    let out = temp.path().join("package");
    let mut deep = directory.clone();
    deep.extend(std::iter::repeat_n("d", 400));
    fs::create_dir_all(&deep).unwrap();

    let error = Contents::from_source(&directory).unwrap_err();

    assert!(matches!(error, PackError::TooDeep { .. }), "{error}");
    assert!(error.to_string().contains("deep/d/d/d"), "{error}");

    let allowed = temp.path().join("allowed");
    let unpacked = temp.path().join("unpacked");
    let mut deepest = allowed.clone();
    deepest.extend(std::iter::repeat_n("d", Limits::default().depth));
    fs::create_dir_all(&deepest).unwrap();
    pack(&allowed, &out);
    unpack(File::open(&out).unwrap(), &unpacked, &Limits::default()).unwrap();
}

#[test]
fn progress_ends_at_the_total_size() {
    let (temp, _log) = large_log();
    let contents = Contents::from_source(&temp.path().join("source")).unwrap();
    let reported = Cell::new(Vec::new());
    let record = |bytes| {
        let mut sizes = reported.take();
        sizes.push(bytes);
        reported.set(sizes);
    };

    contents.pack(&temp.path().join("package"), &record).unwrap();

    let reported = reported.take();
    assert!(reported.is_sorted());
    assert!(reported.len() > 100, "{}", reported.len());
    assert_eq!(reported.last(), Some(&contents.bytes()));
}

/// All paths below `root`, in order.
fn names(root: &Path) -> Vec<String> {
    audit(root).into_keys().map(|path| path.display().to_string()).collect()
}
