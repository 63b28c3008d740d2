//! The client alone, as on macOS, but without the manual that `pm mcp` searches. The tests of `pm up` run it on Linux.

fn main() -> std::process::ExitCode {
    client::main(client::program::Program::default())
}
