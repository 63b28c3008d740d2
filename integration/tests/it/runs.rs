//! `pm run`: one-off commands in an application, connected to the client's terminal or pipes.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use common::digest::Hasher;
use integration::{DevProcess, PmOutput, TestApp, eventually, pm_program};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use tokio::process::Command;

/// How long a command may take here.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts a cluster, and deploys an application with this name and the file `greeting`.
async fn start_and_deploy(name: &str) -> Result<DevProcess> {
    let dev = DevProcess::start().await?;
    let application = TestApp::command(name, "python3 -u -m http.server %(port)d")?;
    application.file("greeting", "hello from the package")?;
    dev.pm(&["deploy", application.argument()?]).await?.success()?;
    Ok(dev)
}

fn command(dev: &DevProcess, words: &[&str]) -> Result<Command> {
    let mut command = Command::new(pm_program()?);
    command
        .args(words)
        .env("XDG_CONFIG_HOME", dev.directory().join("config"))
        .env_remove("PM_URL")
        .env_remove("PM_TOKEN")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    Ok(command)
}

/// Restores get their data the same way, and used to start over forever if their client was busy for ten seconds.
#[tokio::test]
async fn command_that_is_slow_to_read_still_gets_all_its_input() -> Result<()> {
    let dev = start_and_deploy("slow").await?;
    let input = dev.directory().join("given");
    fs::write(&input, vec![0_u8; 5_000_000])?;

    let mut run = command(&dev, &["run", "slow", "--", "sh", "-c", "sleep 16; wc -c"])?;
    let output = tokio::time::timeout(TIMEOUT, run.stdin(File::open(input)?).output()).await??;

    assert_eq!(output.stdout, b"5000000\n", "{output:?}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn hundred_megabytes_stream_through_a_command_intact() -> Result<()> {
    let dev = start_and_deploy("pipe").await?;
    let input_file = dev.directory().join("given");
    let output_file = dev.directory().join("taken");
    let mut file = File::create(&input_file)?;
    let mut block = vec![0_u8; 1 << 20];
    for number in 0..100_u32 {
        for (index, byte) in (0_u32..).zip(&mut block) {
            *byte = u8::try_from(index.wrapping_mul(2_654_435_761).wrapping_add(number) >> 24)?;
        }
        file.write_all(&block)?;
    }
    drop(file);

    let mut run = command(&dev, &["run", "pipe", "--", "cat"])?;
    run.stdin(File::open(&input_file)?).stdout(File::create(&output_file)?);
    let status = tokio::time::timeout(TIMEOUT, run.status()).await??;

    ensure!(status.success(), "{status}");
    let digest = |path| -> Result<_> {
        let mut hasher = Hasher::default();
        hasher.update(&fs::read(path)?);
        Ok(hasher.finish())
    };
    assert_eq!(fs::metadata(&output_file)?.len(), 100 << 20);
    assert_eq!(digest(&input_file)?, digest(&output_file)?);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn command_gets_a_terminal_if_the_client_has_one() -> Result<()> {
    let dev = start_and_deploy("term").await?;
    // Python runs `pm` on a pseudo-terminal, types a name, and presses Ctrl-C.
    let typist = r#"
import os, pty, sys, fcntl, termios, struct
pid, terminal = pty.fork()
if pid == 0:
    os.execvp(sys.argv[1], sys.argv[1:])
fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("HHHH", 33, 111, 0, 0))
seen = b""
def until(text):
    global seen
    while text not in seen:
        seen += os.read(terminal, 1000)
until(b"name? ")
os.write(terminal, b"ada\r")
until(b"hello ada")
os.write(terminal, b"\x03")
try:
    while True:
        seen += os.read(terminal, 1000)
except OSError:
    pass
sys.stdout.buffer.write(seen)
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"#;
    let script = "test -t 0 && test -t 1 || exit 9; trap 'echo interrupted; exit 7' INT; printf 'name? '; read name; \
         stty size; echo hello $name; while :; do sleep 0.05; done";
    let mut run = Command::new("python3");
    run.args(["-c", typist])
        .arg(pm_program()?)
        .args(["run", "term", "--", "sh", "-c", script])
        .env("XDG_CONFIG_HOME", dev.directory().join("config"))
        .env("TERM", "xterm")
        .stdin(Stdio::null())
        .kill_on_drop(true);

    let output = tokio::time::timeout(TIMEOUT, run.output()).await??;

    let screen = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(7), "{screen}");
    assert!(screen.contains("33 111") && screen.contains("interrupted"), "{screen}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn command_stops_when_its_client_is_killed() -> Result<()> {
    let dev = start_and_deploy("left").await?;
    let record = dev.shared().join("record");
    let script =
        format!("trap 'echo ended > {0}; exit' TERM; echo begun > {0}; while :; do sleep 0.05; done", record.display());
    let mut run = command(&dev, &["run", "left", "--", "sh", "-c", &script])?.spawn()?;
    let has_written = |word: &'static str| {
        let record = record.clone();
        move || {
            // The file does not exist until the command has started.
            let text = fs::read_to_string(&record).unwrap_or_default();
            async move { (text.trim() == word).then_some(()) }
        }
    };
    eventually("it runs", has_written("begun")).await?;

    let pid = i32::try_from(run.id().context("it runs")?)?;
    kill(Pid::from_raw(pid), Signal::SIGKILL)?;
    run.wait().await?;

    eventually("it has ended", has_written("ended")).await?;
    dev.mark_passed();
    Ok(())
}

/// The numbers of the jobs in this state that are one-off commands, as `pm job list` shows them.
async fn one_off_job_numbers(dev: &DevProcess, state: &str) -> Result<Vec<String>> {
    let list = dev.pm(&["job", "list"]).await?.success()?.stdout;
    let run_number = |line: &str| {
        let mut row = line.split_whitespace();
        let number = row.next()?;
        let kind = row.next()?;
        (kind == "run" && row.any(|word| word == state)).then(|| number.to_owned())
    };
    Ok(list.lines().filter_map(run_number).collect())
}

#[tokio::test]
async fn detached_command_continues_as_a_job() -> Result<()> {
    let dev = start_and_deploy("night").await?;
    let home = dev.directory().join("config");
    let set = ["env", "set", "night", "API_KEY"];
    PmOutput::with_input(&home, &set, "open-sesame-4711").await?.success()?;

    let script = "cat greeting; echo \"|$1|$API_KEY|$PM_INSTANCE_TYPE|\"; exit $2";
    let start_args = ["run", "night", "--detach", "--", "sh", "-c", script, "sh", "a  b $HOME;"];
    let output = dev.pm(&[&start_args[..], &["0"]].concat()).await?.success()?;
    assert!(output.stdout.contains("pm job follow"), "{output:?}");
    let ended = || async { one_off_job_numbers(&dev, "succeeded").await.ok()?.pop() };
    let job = eventually("it has succeeded", ended).await?;
    let log = dev.pm(&["job", "follow", &job]).await?.success()?;
    let printed = format!("{}{}", log.stdout, log.stderr);
    assert!(printed.contains("hello from the package|a  b $HOME;|•••|web|"), "{printed}");

    dev.pm(&[&start_args[..], &["3"]].concat()).await?.success()?;
    let ended = || async { one_off_job_numbers(&dev, "failed").await.ok()?.pop() };
    let job = eventually("it has failed", ended).await?;
    let printed = dev.pm(&["job", "show", &job]).await?.success()?.stdout;
    assert!(printed.contains("exited with code 3"), "{printed}");

    // A deployment neither waits for a detached command nor ends it.
    let endless = ["run", "night", "--detach", "--", "sleep", "1000"];
    dev.pm(&endless).await?.success()?;
    dev.pm(&["restart", "night"]).await?.success()?;
    let running = one_off_job_numbers(&dev, "running").await?;
    assert_eq!(running.len(), 1, "{running:?}");

    dev.pm(&["job", "abort", &running[0]]).await?.success()?;
    assert_eq!(one_off_job_numbers(&dev, "aborted").await?, running);
    let command_line = b"sleep\x001000\x00".to_vec();
    let is_gone = || async { (!is_running(&command_line)).then_some(()) };
    eventually("its process is gone", is_gone).await?;
    dev.mark_passed();
    Ok(())
}

/// Whether any process of this machine has this command line.
fn is_running(command: &[u8]) -> bool {
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| fs::read(entry.path().join("cmdline")).ok())
        .any(|command_line| command_line == command)
}

#[tokio::test]
async fn attached_command_can_be_listed_and_stopped_from_another_client() -> Result<()> {
    let dev = start_and_deploy("watched").await?;
    let run = command(&dev, &["run", "watched", "--", "sleep", "1001"])?.spawn()?;
    let listed = || async { one_off_job_numbers(&dev, "running").await.ok()?.pop() };
    let job = eventually("it is listed", listed).await?;

    dev.pm(&["job", "abort", &job]).await?.success()?;

    let output = tokio::time::timeout(TIMEOUT, run.wait_with_output()).await??;
    assert_eq!(output.status.code(), Some(143), "{output:?}");

    let output = dev.pm(&["run", "watched", "--", "sh", "-c", "exit 4"]).await?;
    assert_eq!(output.code, Some(4));
    let ended = || async { one_off_job_numbers(&dev, "failed").await.ok()?.pop() };
    eventually("its end is known", ended).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn exec_sees_the_files_of_the_running_instance() -> Result<()> {
    let dev = DevProcess::start().await?;
    let launch = "sh -c 'echo changed > greeting; echo mine > /tmp/own; exec python3 -u -m http.server %(port)d'";
    let application = TestApp::command("room", launch)?;
    application.file("greeting", "hello from the package")?;
    dev.pm(&["deploy", application.argument()?]).await?.success()?;
    let instance = dev.instances("room").await?[0].id.to_string();

    let script = "cat greeting /tmp/own; id -un; cat /proc/1/comm; tr '\\0' ' ' < /proc/2/cmdline; echo; \
         echo $PM_INSTANCE $PORT; echo left > /tmp/left; exit 5";
    let output = dev.pm(&["exec", &instance, "--", "sh", "-c", script]).await?;

    let port = dev.instances("room").await?[0].port.context("a port")?;
    assert_eq!(output.code, Some(5), "{output:?}");
    let lines: Vec<&str> = output.stdout.lines().collect();
    assert_eq!(lines[..4], ["changed", "mine", "app", "pm-keeper"], "{output:?}");
    assert!(lines[4].contains("http.server"), "{output:?}");
    assert_eq!(lines[5], format!("{instance} {port}"));
    let again = dev.pm(&["exec", &instance, "--", "cat", "/tmp/left"]).await?;
    assert_eq!(again.success()?.stdout, "left\n");

    // The command ends with the instance.
    let run = command(&dev, &["exec", &instance, "--", "sleep", "1002"])?.spawn()?;
    let listed = || async { one_off_job_numbers(&dev, "running").await.ok()?.pop() };
    eventually("it is listed", listed).await?;
    dev.pm(&["delete", "room", "--yes"]).await?.success()?;
    let output = tokio::time::timeout(TIMEOUT, run.wait_with_output()).await??;
    assert!(!output.status.success());
    let gone = dev.pm(&["exec", &instance, "--", "true"]).await?.failure()?;
    assert!(gone.stderr.contains("no such instance"), "{gone:?}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn exec_chooses_a_running_instance_by_application_and_type() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut shop = TestApp::command("shop", "sleep 1000")?;
    let runtime =
        json!({"plugin": "paasmaker.runtime.shell", "version": 1, "parameters": {"launch_command": "sleep 1000"}});
    let types = ["mailer", "worker"].map(|name| json!({"name": name, "runtime": runtime, "standalone": true}));
    shop.set("/instances", json!(types))?;
    dev.pm(&["deploy", shop.argument()?]).await?.success()?;
    let view = dev.application("shop").await?;
    let types = &view.versions[0].instance_types;
    let exec = |flag| ["exec", "shop", flag, "--", "printenv", "PM_INSTANCE"];

    let first = dev.pm(&["exec", "shop", "--", "printenv", "PM_INSTANCE"]).await?.success()?;
    let worker = dev.pm(&exec("--type=worker")).await?.success()?;
    let unknown = dev.pm(&exec("--type=web")).await?.failure()?;
    dev.pm(&["scale", "shop", "worker=0"]).await?.success()?;
    let stopped = dev.pm(&exec("--type=worker")).await?.failure()?;

    assert_eq!(first.stdout.trim(), types[0].instances[0].id.to_string());
    assert_eq!(worker.stdout.trim(), types[1].instances[0].id.to_string());
    assert!(unknown.stderr.contains("`mailer`, `worker`"), "{unknown:?}");
    assert!(stopped.stderr.contains("pm run shop"), "{stopped:?}");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn command_gets_its_files_and_arguments_and_returns_its_exit_code() -> Result<()> {
        let dev = start_and_deploy("desk").await?;
        let home = dev.directory().join("config");
        let set = ["env", "set", "desk", "API_KEY"];
        PmOutput::with_input(&home, &set, "open-sesame-4711").await?.success()?;

        let script = "cat greeting; echo \"|$1|$API_KEY|\"; echo oh $API_KEY >&2; exit 3";
        let words = ["run", "desk", "--", "sh", "-c", script, "sh", "a  b $HOME;"];
        let output = dev.pm(&words).await?;

        assert_eq!(output.code, Some(3), "{output:?}");
        // A file gets what the program writes, and people do not see secrets.
        let key = "open-sesame-4711";
        assert_eq!(output.stdout, format!("hello from the package|a  b $HOME;|{key}|\n"));
        assert_eq!(output.stderr, "oh •••\n");

        let missing = dev.pm(&["run", "desk", "--", "no-such-program"]).await?;
        assert!(missing.failure()?.stderr.contains("no-such-program"));
        let audit = dev.pm(&["audit", "desk"]).await?.success()?.stdout;
        assert!(audit.contains("ran `sh -c 'cat greeting; echo ••• "), "{audit}");
        assert!(audit.contains("ran `no-such-program` (job 4: failed)") && !audit.contains(key), "{audit}");
        dev.mark_passed();
        Ok(())
    }
}
