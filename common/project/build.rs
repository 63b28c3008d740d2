//! Gives the rules of this crate a fingerprint, so that no change of them can be forgotten when pins are looked for.
//!
//! A change that affects no plan only costs one more look at an application's running source.

#![expect(clippy::disallowed_methods, reason = "a build script reads the crate's files")]

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::{fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=src");
    let mut hasher = DefaultHasher::new();
    add_directory(Path::new("src"), &mut hasher)?;
    println!("cargo::rustc-env=RULES_FINGERPRINT={:016x}", hasher.finish());
    Ok(())
}

fn add_directory(directory: &Path, hasher: &mut DefaultHasher) -> io::Result<()> {
    let mut paths = fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();

    for path in paths {
        if path.is_dir() {
            add_directory(&path, hasher)?;
        } else {
            fs::read(&path)?.hash(hasher);
        }
    }
    Ok(())
}
