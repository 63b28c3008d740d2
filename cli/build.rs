//! Lists the files of the manual for `src/embedded_manual.rs`, so that a new page is served without being registered.

use std::path::PathBuf;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let variable = |name| {
        env::var_os(name)
            .map(PathBuf::from)
            .ok_or(io::ErrorKind::NotFound)
    };
    let root = variable("CARGO_MANIFEST_DIR")?.join("..");
    let mut paths = vec![PathBuf::from("README.md")];
    let mut directories = vec![PathBuf::from("docs")];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(root.join(&directory))? {
            let path = directory.join(entry?.file_name());
            if root.join(&path).is_dir() {
                directories.push(path);
            } else if path
                .extension()
                .is_some_and(|found| found == "md" || found == "png")
            {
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
    fs::write(
        variable("OUT_DIR")?.join("manual.rs"),
        format!("&[{entries}]"),
    )
}
