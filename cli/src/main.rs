//! The `pm` command: the client, and on Linux the verbs of a server.

#[cfg(target_os = "linux")]
mod commands;
#[cfg(target_os = "linux")]
mod configuration;
mod embedded_manual;
#[cfg(target_os = "linux")]
mod error;
#[cfg(target_os = "linux")]
mod server;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    server::main()
}

#[cfg(not(target_os = "linux"))]
fn main() -> std::process::ExitCode {
    client::main(client::program::Program { manual: embedded_manual::MANUAL, server: None })
}
