//! Tests which file on the node a process sees.

use std::os::unix::fs::symlink;

use super::*;

/// A sandbox with these files in the package, and these changed by the instance.
fn sandbox(place: &Path, package: &[&str], changed: &[&str]) -> Sandbox {
    for (directory, names) in [("trees/7", package), ("layer/files", changed)] {
        let directory = place.join(directory);
        fs::create_dir_all(&directory).unwrap();
        for name in names {
            fs::write(directory.join(name), directory.to_str().unwrap()).unwrap();
        }
    }
    Sandbox {
        image: None,
        users: None,
        network: None,
        beside: None,
        kept: None,
        heart: place.to_owned(),
        home: "/app".into(),
        files: Files::Layered {
            tree: "trees/7".into(),
            layer: "layer".into(),
        },
        user: None,
        mounts: vec![
            Mount::as_it_is("/usr"),
            Mount::read(place.join("bin"), COMMANDS),
        ],
        hidden: Vec::new(),
        limits: Limits::default(),
        group: None,
        quota: Vec::new(),
    }
}

#[test]
fn what_processes_see_is_found_on_the_node() {
    let place = tempfile::tempdir().unwrap();
    let sandbox = sandbox(place.path(), &["app.py", "both"], &["both"]);
    symlink("/app/app.py", place.path().join("trees/7/link")).unwrap();
    symlink("/usr/bin/env", place.path().join("trees/7/env")).unwrap();

    for (inside, outside) in [
        ("/app/app.py", place.path().join("trees/7/app.py")),
        ("/app/both", place.path().join("layer/files/both")),
        ("/app/link", place.path().join("trees/7/app.py")),
        ("/app/env", sandbox.outside(Path::new("/usr/bin/env"))),
        ("/run/paasmaker/bin/python", place.path().join("bin/python")),
        ("/home/other", "/home/other".into()),
    ] {
        assert_eq!(sandbox.outside(Path::new(inside)), outside, "{inside}");
    }
}
