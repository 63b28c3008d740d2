//! Tests of what is found, advised and compared in the files of instances.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use common::application::keep::{KeptPath, describe};
use common::id::{ApplicationId, InstanceId};

use super::record::KeepRecord;
use super::recover::{FileWriter, Recovery};
use super::retained::{retain, search, search_written};
use super::unclaimed::list_unclaimed;
use super::versions::{hidden_files, written_versions};
use super::{
    data_paths, has_stale_mounts, mark_started, misplaced_paths, new_databases, save_replaced, save_replaced_of_all,
    unkept_files, written_data,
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

#[test]
fn compiled_templates_are_not_advised() {
    let root = tempfile::tempdir().unwrap();
    let written = [("var/templates_c/ab12.page.tpl.php", "<?php echo 1;"), ("uploads/a.png", "x")];
    let directory = instance(root.path(), &[("index.php", "x")], &written);

    assert_eq!(advice(&directory), ["uploads"]);
}

#[test]
fn placeholder_pages_and_logs_are_not_advised() {
    let root = tempfile::tempdir().unwrap();
    let written = [
        ("_data/combined/index.htm", "Not allowed!"),
        ("_data/templates_c/index.htm", "Not allowed!"),
        ("_data/logs/log_2027-01-05.txt", "started"),
        ("pages/index.htm", "Dogs are not allowed!"),
    ];
    let directory = instance(root.path(), &[("index.php", "x")], &written);

    assert_eq!(advice(&directory), ["pages"]);
    assert!(written_data(&directory, &[]).irreplaceable.is_empty());
}

#[test]
fn directory_of_a_leveldb_is_kept_whole_unless_it_is_a_cache() {
    let root = tempfile::tempdir().unwrap();
    let written = [
        ("dbs/users/CURRENT", "MANIFEST-000002\n"),
        ("dbs/users/000003.log", "records"),
        ("page-cache/CURRENT", "MANIFEST-000002\n"),
    ];
    let directory = instance(root.path(), &[("index.js", "x")], &written);

    assert_eq!(describe(&data_paths(&directory)), "`dbs`");
    assert_eq!(new_databases(&directory), ["dbs"]);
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

/// Lets an instance start long before it has written its files.
fn started(directory: WorkDirectory) -> WorkDirectory {
    let long_ago = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
    File::create(directory.start_marker()).unwrap().set_modified(long_ago).unwrap();
    directory
}

/// The paths that are kept automatically, and those that need a decision.
fn decisions(directory: &WorkDirectory) -> [String; 2] {
    let mut data = written_data(directory, &data_paths(directory));
    data.irreplaceable.retain(|path| !path.is_in(&data.keepable));
    [describe(&data.keepable), describe(&data.irreplaceable)]
}

const GUARD: &str = "<?php // Silence is golden.";
const PAGE: &str = "<?php require 'lib.php';";

/// H2
#[test]
fn settings_and_uploads_are_kept_and_a_guard_does_not_split_their_directory() {
    let root = tempfile::tempdir().unwrap();
    let shipped = [
        (".gitignore", "/inc/site.php\n"),
        ("index.php", PAGE),
        ("inc/lib.php", PAGE),
        ("uploads/index.php", GUARD),
        ("uploads/users/index.php", GUARD),
        ("scans/index.php", GUARD),
    ];
    let written = [
        ("config.php", "<?php $owner = 'ann';"),
        ("inc/site.php", "<?php $title = 'Shop';"),
        ("install.lock", ""),
        ("notes.json", "[]"),
        ("scans/1.pdf", "x"),
        ("uploads/users/1/a.jpg", "x"),
        ("var/cache/page.json", "x"),
        ("var/invoices/1.pdf", "x"),
    ];
    let directory = started(instance(root.path(), &shipped, &written));

    let kept = "`config.php`, `inc/site.php`, `install.lock`, `notes.json`, `scans`, `uploads`, `var/invoices`";
    assert_eq!(decisions(&directory), [kept, ""]);
}

/// H2
#[test]
fn advice_names_a_guarded_directory_of_uploads_but_no_directory_with_a_page() {
    let root = tempfile::tempdir().unwrap();
    let shipped = [("uploads/index.php", GUARD), ("uploads/users/index.php", GUARD), ("files/index.php", PAGE)];
    let written = [("uploads/users/1/a.jpg", "xx"), ("files/1/a.jpg", "x")];

    let directory = instance(root.path(), &shipped, &written);

    assert_eq!(advice(&directory), ["uploads", "files/1"]);
}

#[test]
fn account_in_a_php_file_is_kept_but_a_compiled_template_is_not() {
    let root = tempfile::tempdir().unwrap();
    let shipped = [(".gitignore", "/site/users\n/site/out\n"), ("site/index.php", PAGE)];
    let written = [
        ("site/users/ann.php", "<?php\n\n$user = array (\n  'name' => 'ann',\n);"),
        ("site/out/header.php", "<?php if (!defined('SITE')) exit; ?><h1><?= $title ?></h1>"),
    ];

    let directory = started(instance(root.path(), &shipped, &written));

    assert_eq!(decisions(&directory), ["`site/users/ann.php`", ""]);
}

#[test]
fn uploaded_script_in_an_ignored_directory_is_kept() {
    let root = tempfile::tempdir().unwrap();
    let shipped = [(".gitignore", "/scripts/*\n"), ("scripts/__init__.py", "")];

    let directory = started(instance(root.path(), &shipped, &[("scripts/hello.py", "print(1)")]));

    assert_eq!(decisions(&directory), ["`scripts/hello.py`", ""]);
}

#[test]
fn thumbnails_do_not_prevent_keeping_the_pictures_next_to_them() {
    let root = tempfile::tempdir().unwrap();
    let written = [("content/images/a.png", "x"), ("content/images/thumbnails/a.webp", "x")];

    let directory = started(instance(root.path(), &[("content/.gitkeep", "")], &written));

    assert_eq!(decisions(&directory), ["`content/images`", ""]);
}

#[test]
fn caches_logs_and_sessions_are_neither_kept_nor_need_a_decision() {
    let root = tempfile::tempdir().unwrap();
    let shipped = [(".gitignore", "/out/*.php\n/tmp\nflask_session\n*.html\nerror_log\n"), ("storage/.gitignore", "*")];
    let written = [
        ".config/configstore/update.json",
        "bootstrap/cache/config.php",
        "celerybeat-schedule.db",
        "data/pageCache.json",
        "data/sess_4f2a",
        "error_log",
        "flask_session/4f2a",
        "out/4f2a.php",
        "public/index.html",
        "public/thumbs/logo.png",
        "storage/clockwork/17.json",
        "storage/framework/sessions/4f2a",
        "storage/framework/views/4f2a.php",
        "storage/logs/today.txt",
        "templates_c/settings.tpl.php",
        "tmp/upload.png",
        "uploads/tmp/a.png",
    ];

    let directory = started(instance(root.path(), &shipped, &written.map(|file| (file, "x"))));

    assert_eq!(decisions(&directory), ["", ""]);
    assert!(written_data(&directory, &[]).unrecognized.is_empty());
}

#[test]
fn sessions_are_not_advised() {
    let root = tempfile::tempdir().unwrap();
    let written = [("flask_session/4f2a", "x"), ("storage/logs/today.txt", "x")];

    let directory = instance(root.path(), &[], &written);

    assert!(advice(&directory).is_empty());
}

#[test]
fn file_next_to_a_database_is_kept_without_a_question_about_their_directory() {
    let root = tempfile::tempdir().unwrap();
    let written = [("db/shop.db", DATABASE), ("db/token.db", "4f2a")];

    let directory = started(instance(root.path(), &[("db/sample.db", "sample")], &written));

    assert_eq!(decisions(&directory), ["`db/token.db`", "`db/shop.db`"]);
}

#[test]
fn file_is_named_for_a_directory_that_needs_a_decision_and_for_an_unknown_format() {
    let root = tempfile::tempdir().unwrap();
    let written = [("data/orders.json", "[]"), ("invoices/1", "x")];
    let directory = started(instance(root.path(), &[("data/countries.json", "[]")], &written));

    let data = written_data(&directory, &[]);

    assert_eq!(data.examples, ["data/orders.json"]);
    assert!(!data.possible_data_at("invoices").is_empty(), "{data:?}");
}

#[test]
fn data_of_a_removed_instance_is_listed_until_it_is_carried_over() {
    let root = tempfile::tempdir().unwrap();
    let directories = Directories::new(root.path().to_owned());
    let id = InstanceId(7);
    started(instance(directories.instance(id).root(), &[("index.php", PAGE)], &[("config.php", "x")]));
    retain(&directories, ApplicationId(1), id, None).unwrap();

    let listed = list_unclaimed(&directories);
    let retained = WorkDirectory::at(directories.retained().join("7"));
    KeepRecord::record_carried(&retained, vec![kept("config.php")]).unwrap();

    assert_eq!((listed[0].instance, describe(&listed[0].paths).as_str()), (id, "`config.php`"));
    assert!(list_unclaimed(&directories).is_empty());
}

#[test]
fn files_that_are_not_safe_to_keep_need_a_decision_unless_the_start_wrote_them() {
    let root = tempfile::tempdir().unwrap();
    let shipped = [
        ("settings.ini", "sample"),
        ("data/countries.json", "[]"),
        ("img/logo.png", "x"),
        ("plugins/core/core.php", PAGE),
    ];
    let written = [
        ("settings.ini", "edited by the installer"),
        ("config.php", "<?php require __DIR__ . '/lib.php';"),
        ("data/orders.json", "[]"),
        ("img/ann.png", "x"),
        ("plugins/shop/shop.php", PAGE),
    ];
    let directory = instance(root.path(), &shipped, &written);
    assert_eq!(decisions(&directory), ["", ""]);

    let directory = started(directory);

    assert_eq!(decisions(&directory), ["", "`config.php`, `data`, `img`, `plugins/shop`, `settings.ini`"]);
    assert_eq!(describe(&written_data(&directory, &[]).unlinkable), "`config.php`");
}

#[test]
fn files_that_are_named_after_hashes_need_no_decision() {
    let root = tempfile::tempdir().unwrap();
    let written = [("data/9e107d9d372bb6826bd81d3542a419d6.json", "{}")];

    let directory = started(instance(root.path(), &[("data/countries.json", "[]")], &written));

    assert_eq!(decisions(&directory), ["", ""]);
}

#[test]
fn file_that_each_start_writes_needs_a_decision_only_if_its_content_changes() {
    let root = tempfile::tempdir().unwrap();
    let directory = instance(root.path(), &[("settings.ini", "sample")], &[("settings.ini", "port=80")]);
    mark_started(&directory).unwrap();
    let write_later = |text: &str| {
        write(&directory.written(), &[("settings.ini", text)]);
        let later = SystemTime::now() + Duration::from_secs(60);
        File::open(directory.written().join("settings.ini")).unwrap().set_modified(later).unwrap();
    };

    write_later("port=80");
    assert_eq!(decisions(&directory), ["", ""]);

    write_later("port=80 owner=ann");
    assert_eq!(decisions(&directory), ["", "`settings.ini`"]);
}

#[test]
fn settings_are_found_after_startup_commands_have_run_again() {
    let root = tempfile::tempdir().unwrap();
    let directory = started(instance(root.path(), &[("index.php", PAGE)], &[("config.php", "x")]));

    File::create(directory.startup()).unwrap().set_modified(SystemTime::now() + Duration::from_secs(60)).unwrap();

    assert_eq!(decisions(&directory), ["`config.php`", ""]);
}

#[test]
fn removed_instance_still_names_its_settings() {
    let root = tempfile::tempdir().unwrap();
    let directories = Directories::new(root.path().to_owned());
    let id = InstanceId(7);
    started(instance(directories.instance(id).root(), &[("index.php", PAGE)], &[("config.php", "x")]));

    retain(&directories, ApplicationId(1), id, None).unwrap();

    let data = search_written(&directories, id);
    assert_eq!([describe(&data.keepable), describe(&data.irreplaceable)], ["`config.php`"; 2]);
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
