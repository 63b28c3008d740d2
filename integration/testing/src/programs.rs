//! Finds the programs that were built together with a test.

use std::env;
use std::path::PathBuf;

/// The path of a program in the directory of the build's profile, such as `pm` or `examples/shim`.
///
/// # Panics
/// If the test was not built by Cargo.
pub fn built_program(name: &str) -> PathBuf {
    let test = env::current_exe().expect("the test has an executable");
    // The place of a test below that directory is Cargo's own business, and has changed before.
    let profile = test.ancestors().find(|directory| directory.join(".cargo-lock").exists());
    profile.expect("the test is in Cargo's target directory").join(name)
}
