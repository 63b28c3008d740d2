//! Hooks: programs of an administrator that do something for the cluster. They are called as `PROGRAM WORD`, with JSON
//! on standard input.
//!
//! Every request may be repeated. The programs are on each machine with a pacemaker, and run as the agent's user.

use std::io;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

/// The longest answer in bytes: credentials have a few lines.
const ANSWER_MAX_BYTES: usize = 64 * 1024;
/// How much of a program's error output appears in an error.
const STDERR_MAX_CHARACTERS: usize = 500;

/// Runs a hook, and returns its output.
pub(crate) async fn call(program: &Path, action: &str, request: &Value) -> io::Result<Vec<u8>> {
    let mut command = Command::new(program);
    command.arg(action).env_clear().env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().map_err(|error| spawn_error(program, &error))?;

    if let Some(mut input) = child.stdin.take() {
        // A broken pipe is no error, because the program may not need its input.
        let written = input.write_all(request.to_string().as_bytes()).await;
        if let Err(error) = written
            && error.kind() != io::ErrorKind::BrokenPipe
        {
            return Err(error);
        }
    }

    let name = program.file_name().unwrap_or(program.as_os_str()).to_string_lossy();
    let output = child.stdout.take();
    let errors = child.stderr.take();

    let read_answer = async {
        let (answer, _) = read_start(output).await?;
        if answer.len() > ANSWER_MAX_BYTES {
            let reason = format!("`{name} {action}` printed more than {ANSWER_MAX_BYTES} bytes");
            return Err(io::Error::other(reason));
        }
        Ok(answer)
    };
    let read_stderr = async {
        let (stderr, rest) = read_start(errors).await?;
        // A verbose program must not block on a full pipe.
        if let Some(mut rest) = rest {
            tokio::io::copy(&mut rest, &mut tokio::io::sink()).await?;
        }
        Ok(stderr)
    };

    let (answer, stderr, status) = tokio::try_join!(read_answer, read_stderr, child.wait())?;
    if !status.success() {
        let stderr = String::from_utf8_lossy(&stderr);
        let stderr: String = stderr.trim().chars().take(STDERR_MAX_CHARACTERS).collect();
        let reason = format!("`{name} {action}` failed with {status}: {stderr}");
        return Err(io::Error::other(reason));
    }
    Ok(answer)
}

/// Reads at most one byte more than the longest answer. Also returns the pipe, which has the rest.
async fn read_start<R: AsyncRead + Unpin>(mut pipe: Option<R>) -> io::Result<(Vec<u8>, Option<R>)> {
    let mut bytes = Vec::new();
    if let Some(pipe) = &mut pipe {
        let mut start = pipe.take(ANSWER_MAX_BYTES as u64 + 1);
        start.read_to_end(&mut bytes).await?;
    }
    Ok((bytes, pipe))
}

/// The program could not be started.
pub(crate) fn spawn_error(program: &Path, error: &io::Error) -> io::Error {
    let reason =
        format!("could not start {}: {error}; it must be on every machine with a pacemaker", program.display());
    io::Error::new(error.kind(), reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a script as a hook: `sh` takes its path as the word.
    async fn run(script: &str) -> io::Result<Vec<u8>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, script).unwrap();
        call(Path::new("sh"), file.path().to_str().unwrap(), &Value::Null).await
    }

    #[tokio::test]
    async fn hook_with_endless_output_is_rejected() {
        let error = run("exec yes").await.unwrap_err();

        assert!(error.to_string().contains("printed more than"), "{error}");
    }

    #[tokio::test]
    async fn hook_may_write_large_amounts_to_stderr() {
        let answer = run("head -c 1000000 /dev/zero >&2 && echo done").await;

        assert_eq!(answer.unwrap(), b"done\n");
    }
}
