//! Lists the files of the manual, so that a new page need not be registered.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let variable = |name| env::var_os(name).map(PathBuf::from).ok_or(io::ErrorKind::NotFound);
    // The tests start `pm` thousands of times. At a fixed address, it need not relocate 600,000 pointers each time.
    if variable("PROFILE")? == Path::new("debug") && variable("CARGO_CFG_TARGET_OS")? == Path::new("linux") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }

    let root = variable("CARGO_MANIFEST_DIR")?.join("..");
    let mut paths = vec![PathBuf::from("README.md"), PathBuf::from("CHANGELOG.md")];
    let mut directories = vec![PathBuf::from("docs")];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(root.join(&directory))? {
            let path = directory.join(entry?.file_name());
            if root.join(&path).is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md" || extension == "png") {
                paths.push(path);
            }
        }
    }
    paths.sort();

    let entry = |path: &PathBuf| {
        let file = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/../\", {path:?})");
        format!("({path:?}, include_bytes!({file})),")
    };
    let entries: String = paths.iter().map(entry).collect();

    println!("cargo::rerun-if-changed=../docs");
    fs::write(variable("OUT_DIR")?.join("manual.rs"), format!("&[{entries}]"))
}
