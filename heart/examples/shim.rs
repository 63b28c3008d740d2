//! The commands of `pm` that the heart runs, as a small program for the tests and benchmarks of this crate: `shim` and
//! `static --root DIR`.

use std::process::ExitCode;

fn main() -> ExitCode {
    match std::env::args().nth(1).as_deref() {
        Some("shim") => heart::process::shim::main(),
        Some("static") => static_site::main(),
        _ => ExitCode::FAILURE,
    }
}
