//! Tests of what is found, advised and compared in the files of instances.

use std::fs;
use std::path::Path;

use common::application::keep::{KeptPath, describe};
use common::id::{ApplicationId, InstanceId};

use super::record::KeepRecord;
use super::recover::{FileWriter, Recovery};
use super::retained::{retain, search};
use super::versions::{hidden_files, written_versions};
use super::{
    data_paths, has_stale_mounts, misplaced_paths, new_databases, save_replaced, save_replaced_of_all, unkept_files,
};
use crate::machine::directories::{Directories, WorkDirectory};
use crate::records::was_reported;

const DATABASE: &str = "SQLite format 3\0";

fn write(root: &Path, files: &[(&str, &str)]) {
    for (path, text) in files {
        host::write_private(&root.join(path), text.as_bytes()).unwrap();
    }
}

fn instance(root: &Path, shipped: &[(&str, &str)], written: &[(&str, &str)]) -> WorkDirectory {
    let directory = WorkDirectory::at(root.to_owned());
    write(&directory.tree(), shipped);
    write(&directory.written(), written);
    directory
}

fn advice(directory: &WorkDirectory) -> Vec<String> {
    unkept_files(directory, &[]).into_iter().map(|files| files.path).collect()
}

/// D1
#[test]
fn databases_and_keys_are_data_but_caches_and_pictures_are_not() {
    let root = tempfile::tempdir().unwrap();
    let written = [
        ("users/ann.db", DATABASE),
        ("users/bob.db", DATABASE),
        ("data/main.db", DATABASE),
        ("data/main.db-wal", "x"),
        (".secret_key", "x"),
        ("key.png", "x"),
        ("monkey.txt", "x"),
        ("cache/pages.db", DATABASE),
    ];
    let directory = instance(root.path(), &[("data/countries.json", "x")], &written);

    let paths = data_paths(&directory);

    assert_eq!(describe(&paths), "`.secret_key`, `data/main.db`, `users`");
    assert!(!paths[0].is_directory());
}

#[test]
fn database_is_new_if_the_build_left_only_an_empty_file() {
    let root = tempfile::tempdir().unwrap();
    let shipped = [("orders", ""), ("countries.db", DATABASE)];
    let written = [("orders", DATABASE), ("countries.db", DATABASE)];
    let directory = instance(root.path(), &shipped, &written);

    assert_eq!(new_databases(&directory), ["orders"]);
}

#[test]
fn removed_instance_still_names_its_database_and_not_the_code_around_it() {
    let root = tempfile::tempdir().unwrap();
    let directories = Directories::new(root.path().to_owned());
    let id = InstanceId(7);
    let shipped = [("shop/main.py", "x")];
    let written = [("shop/main.db", DATABASE)];
    instance(directories.instance(id).root(), &shipped, &written);
    assert_eq!(describe(&search(&directories, id)), "`shop/main.db`");

    retain(&directories, ApplicationId(1), id, None).unwrap();

    assert_eq!(describe(&search(&directories, id)), "`shop/main.db`");
}

/// D1
#[test]
fn files_are_reported_whatever_their_folder_is_called() {
    let root = tempfile::tempdir().unwrap();
    for name in ["vendor", "sessions", "logs", "tmp", "build"] {
        let file = format!("papers/{name}/contract.pdf");

        let directory = instance(&root.path().join(name), &[], &[(&file, "x")]);

        assert_eq!(advice(&directory), ["papers"], "{name}");
    }
}

/// D2
#[test]
fn directory_with_code_is_neither_kept_nor_advised() {
    let root = tempfile::tempdir().unwrap();
    let shipped = [("opt/main.py", "x"), ("data/models.py", "x")];
    let written = [("opt/.key", "x"), ("data/note.txt", "x")];
    let directory = instance(root.path(), &shipped, &written);
    fs::write(directory.image_config(), "{}").unwrap();

    let stored = serde_json::to_string(&data_paths(&directory)).unwrap();

    let paths: Vec<KeptPath> = serde_json::from_str(&stored).unwrap();
    assert_eq!(paths, [KeptPath::in_image("/opt/.key").unwrap().to_file()]);
    assert_eq!(advice(&directory), ["/data/note.txt", "/opt/.key"]);
}

/// D2
#[test]
fn only_files_that_the_release_has_changed_count_as_hidden() {
    let root = tempfile::tempdir().unwrap();
    let release = |id, code| {
        let files = [("site/a.py", code), ("site/b.txt", "x"), ("c.py", code)];
        instance(&root.path().join(id), &files, &[])
    };
    let old = release("1", "old");
    let new = release("2", "new");
    let store = root.path().join("store");
    write(&store, &[("site/a.py", "old"), ("site/b.txt", "edited")]);
    let site = KeptPath::try_from("site".to_owned()).unwrap();
    KeepRecord::record_placed(&new, store, vec![site]).unwrap();

    let hidden = hidden_files(&[old], &new).unwrap();

    assert_eq!(Vec::from_iter(hidden), ["site/a.py"]);
}

/// D1
#[test]
fn chosen_version_is_used_with_its_log_and_the_other_is_set_aside() {
    let root = tempfile::tempdir().unwrap();
    let writers = ["1", "2"].map(|id| FileWriter {
        directory: instance(&root.path().join(id), &[], &[("a.db", DATABASE), ("a.db-wal", id)]),
        instance_type: None,
        is_current: id == "2",
    });
    let path = KeptPath::try_from("a.db".to_owned()).unwrap();
    let mut recovery = Recovery::begin(&root.path().join("store"), None).unwrap();
    recovery.preferred = Some(InstanceId(1));

    recovery.merge(&writers, &path).unwrap();

    let [old, new] = writers.map(|writer| written_versions(&writer, &path));
    assert_ne!(old[0].fingerprint, new[0].fingerprint);
    assert_eq!(fs::read(recovery.files().join("a.db-wal")).unwrap(), b"1");
    assert_eq!(fs::read(recovery.set_aside().join("2/a.db-wal")).unwrap(), b"2");
}

/// An instance that has written `a.db`, and whose record of kept paths is damaged.
fn damaged_instance(root: &Path) -> WorkDirectory {
    let directory = instance(&root.join("1"), &[("main.py", "x")], &[("a.db", DATABASE)]);
    fs::write(directory.keep_record(), "{").unwrap();
    directory
}

fn kept(path: &str) -> KeptPath {
    KeptPath::try_from(path.to_owned()).unwrap()
}

#[test]
fn every_reader_reports_a_damaged_record_and_changes_nothing() {
    let readers: [fn(&WorkDirectory); 6] = [
        |directory| assert!(hidden_files(&[], directory).is_err()),
        |directory| assert!(save_replaced(directory).is_err()),
        |directory| assert!(misplaced_paths(directory).is_empty()),
        |directory| assert!(!has_stale_mounts(directory)),
        |directory| assert_eq!(new_databases(directory), ["a.db"]),
        |directory| save_replaced_of_all(directory.root().parent().unwrap(), Path::new("/absent")).unwrap(),
    ];

    for (index, reader) in readers.into_iter().enumerate() {
        let root = tempfile::tempdir().unwrap();
        let directory = damaged_instance(root.path());

        reader(&directory);

        assert!(was_reported(&directory.keep_record()), "reader {index}");
        assert_eq!(fs::read(directory.keep_record()).unwrap(), b"{");
        assert!(directory.written().join("a.db").exists());
    }
}

#[test]
fn damaged_record_prevents_a_start_only_if_a_file_would_be_lost() {
    let root = tempfile::tempdir().unwrap();
    let directory = damaged_instance(root.path());

    let check = |path| KeepRecord::check_nothing_unsaved(&directory, &[kept(path)]);

    assert!(check("b.db").is_ok());
    assert!(check("a.db").unwrap_err().to_string().contains("a.db, then delete the record"));
}

#[test]
fn files_of_an_instance_with_a_damaged_record_are_not_carried_over() {
    let root = tempfile::tempdir().unwrap();
    let writers = [FileWriter { directory: damaged_instance(root.path()), instance_type: None, is_current: false }];
    let mut recovery = Recovery::begin(&root.path().join("store"), None).unwrap();

    recovery.merge(&writers, &kept("uploads")).unwrap();
    let error = recovery.merge(&writers, &kept("a.db")).unwrap_err();

    assert!(error.to_string().contains("keep.json"), "{error}");
    assert!(!recovery.result().exists());
}
