//! Lists the files of the catalog, so that a new recipe need not be registered.

use std::path::Path;
use std::{env, fs, io};

const CATALOG_DIRECTORY: &str = "../../manifests/catalog";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={CATALOG_DIRECTORY}");

    let mut entries = Vec::new();
    for entry in fs::read_dir(CATALOG_DIRECTORY)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "yml") {
            entries.push(format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/\", {path:?})),"));
        }
    }
    entries.sort();

    let output = env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?;
    fs::write(Path::new(&output).join("catalog.rs"), format!("&[{}]", entries.concat()))
}
