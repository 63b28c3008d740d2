//! The kept paths of recognized projects.

use common::manifest;
use project::without_suggestions;

use crate::projects::detect_files;

#[test]
fn django_keeps_its_sqlite_database_and_its_uploads() {
    let new = "'ENGINE': 'django.db.backends.sqlite3',\n'NAME': BASE_DIR / 'db.sqlite3',\n";
    let old =
        "\"NAME\": os.path.join(BASE_DIR, \"var\", \"shop.sqlite\"),\nMEDIA_ROOT = os.path.join(BASE_DIR, 'media')";
    let other = "# 'NAME': BASE_DIR / 'db.sqlite3',\nMEDIA_ROOT = BASE_DIR / 'media'";
    let cases: [(&str, &[&str]); 3] = [(new, &["db.sqlite3"]), (old, &["media", "var/shop.sqlite"]), (other, &[])];
    for (settings, expected) in cases {
        let files = [("manage.py", ""), ("shop/wsgi.py", ""), ("shop/settings.py", settings)];

        let text = detect_files(&files).unwrap().manifest;

        let kept_paths = manifest::parse(&text).unwrap().spec.keep;
        let kept_paths: Vec<String> = kept_paths.iter().map(ToString::to_string).collect();
        assert_eq!(kept_paths, expected);
        let plain_spec = manifest::parse(&without_suggestions(&text)).unwrap().spec;
        assert!(plain_spec.keep.is_empty() && plain_spec.services.is_empty());
    }
}

#[test]
fn every_database_of_a_python_project_is_kept() {
    let django = "ENGINE = 'sqlite'\nA = BASE_DIR / 'tasks.sqlite3'\nB = BASE_DIR / 'db.sqlite3'\n";
    let flask = "URI = 'sqlite:///' + os.path.join(basedir, 'app.db')\n";
    for (file, text, expected) in [
        ("shop/settings.py", django, r#"keep: ["tasks.sqlite3", "db.sqlite3"]"#),
        ("config.py", flask, r#"keep: ["app.db"]"#),
    ] {
        let files = [("Procfile", "web: x"), ("manage.py", ""), (file, text)];

        let manifest = detect_files(&files).unwrap().manifest;

        assert!(manifest.contains(expected), "{manifest}");
    }
}
