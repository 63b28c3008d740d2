//! Tests which file on the node a process sees.

use std::os::unix::fs::symlink;

use super::*;

/// A sandbox with these files in the package, and these files changed by the instance.
fn sandbox(dir: &Path, package: &[&str], changed: &[&str]) -> Sandbox {
    for (directory, names) in [("trees/7", package), ("layer/files", changed)] {
        let directory = dir.join(directory);
        fs::create_dir_all(&directory).unwrap();
        for name in names {
            fs::write(directory.join(name), directory.to_str().unwrap()).unwrap();
        }
    }

    Sandbox {
        image: None,
        users: None,
        network: None,
        rank: None,
        ignores_apt_layer: false,
        filters_calls: false,
        beside: None,
        kept: None,
        heart: dir.to_owned(),
        home: "/app".into(),
        files: Files::Layered { tree: "trees/7".into(), layer: "layer".into() },
        user: None,
        mounts: vec![Mount::at_same_path("/usr"), Mount::read(dir.join("bin"), COMMANDS)],
        hidden: Vec::new(),
        limits: Limits::default(),
        group: None,
        quota: Vec::new(),
    }
}

#[test]
fn sandbox_paths_resolve_to_host_paths() {
    let directory = tempfile::tempdir().unwrap();
    let sandbox = sandbox(directory.path(), &["app.py", "both"], &["both"]);
    symlink("/app/app.py", directory.path().join("trees/7/link")).unwrap();
    symlink("/usr/bin/env", directory.path().join("trees/7/env")).unwrap();

    for (inside, outside) in [
        ("/app/app.py", directory.path().join("trees/7/app.py")),
        ("/app/both", directory.path().join("layer/files/both")),
        ("/app/link", directory.path().join("trees/7/app.py")),
        ("/app/env", sandbox.host_path(Path::new("/usr/bin/env"))),
        ("/run/paasmaker/bin/python", directory.path().join("bin/python")),
        ("/home/other", "/home/other".into()),
    ] {
        assert_eq!(sandbox.host_path(Path::new(inside)), outside, "{inside}");
    }
}
