//! Installs `pm` and its systemd service, and starts or restarts the agent.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use client::commands::machine::{InstalledProgram, PREVIOUS, PROGRAMS, UPLOADED};
use client::error::{CommandError, CommandResult};
use tokio::time::Instant;

pub(super) const UNIT_FILE: &str = "/etc/systemd/system/paasmaker.service";
pub(super) const PACKAGE_UNIT: &str = "/usr/lib/systemd/system/paasmaker.service";
/// The first line of a unit that may be replaced.
const UNIT_MARKER: &str =
    "# Installed by `pm up`, and replaced at each upgrade. To change it, use `systemctl edit paasmaker`.\n";
const NEEDRESTART_RULE_FILE: &str = "/etc/needrestart/conf.d/paasmaker.conf";
const NEEDRESTART_RULE: &[u8] = include_bytes!("../../../../packaging/needrestart.conf");
const CONFIGURATION_FILE: &str = "/etc/paasmaker/paasmaker.yml";
const ENVIRONMENT_FILE: &str = "/etc/paasmaker/environment";
/// The settings on which the steps depend, as variables without `PM_`.
const SETTING_VARIABLES: [&str; 6] = ["DATA_DIR", "CONFIG", "ADVERTISE", "LISTEN", "ROUTER_PORT", "ROUTER_HTTPS_PORT"];
/// The longest wait for an agent to start. It takes a second, and more with thousands of instances to take over.
const START_TIMEOUT: Duration = Duration::from_secs(45);
/// The time between two checks during that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn check_systemd() -> CommandResult {
    if Path::new("/run/systemd/system").is_dir() {
        return Ok(());
    }
    let error = CommandError::failed("install the service", "the machine does not run systemd");
    Err(error.next("set it up by hand, as docs/operations/nodes.md describes"))
}

/// Refuses a service with flags or variables that the steps would not see. Its node might look like an empty machine.
pub(super) fn check_settings() -> CommandResult {
    let unit = systemctl(&["show", "--property=ExecStart,Environment"])?;
    let file = read_environment(Path::new(ENVIRONMENT_FILE))
        .map_err(|error| CommandError::file(format!("read {ENVIRONMENT_FILE}"), &error))?;
    match hidden_setting(&format!("{unit}\n{file}")) {
        Some(key) => {
            let reason = format!("its unit or {ENVIRONMENT_FILE} sets `{key}`");
            let error = CommandError::failed("read the settings of the service", reason);
            Err(error.next(format!("move that setting to {CONFIGURATION_FILE}")))
        }
        None => Ok(()),
    }
}

/// The text of the service's environment file, which is optional.
fn read_environment(file: &Path) -> io::Result<String> {
    match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        // A comment in another encoding must not hide the settings.
        bytes => Ok(String::from_utf8_lossy(&bytes?).into_owned()),
    }
}

/// The key of the first setting that appears in the text as a flag or a variable.
fn hidden_setting(text: &str) -> Option<String> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    let words: Vec<&str> = lines.flat_map(|line| line.split([' ', '\t', '=', '"'])).collect();
    SETTING_VARIABLES.iter().find_map(|name| {
        let key = name.to_ascii_lowercase();
        let forms = [format!("PM_{name}"), format!("--{}", key.replace('_', "-"))];
        forms.iter().any(|form| words.contains(&form.as_str())).then_some(key)
    })
}

pub(super) fn installed_program() -> InstalledProgram {
    let running = running_program();
    let version_output = running
        .as_ref()
        .and_then(|program| Command::new(program).arg("--version").output().ok())
        .map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    InstalledProgram {
        has_unit: has_unit(),
        path: program_path(),
        version: version_output.and_then(|text| Some(text.trim().strip_prefix("pm ")?.to_owned())),
        is_this: running.as_deref().is_some_and(is_this_program),
    }
}

/// The agent's program, even if its file has been replaced.
fn running_program() -> Option<PathBuf> {
    main_process().map(|process| format!("/proc/{process}/exe").into())
}

fn is_this_program(path: &Path) -> bool {
    let current_exe = Path::new("/proc/self/exe");
    is_same_file(path, current_exe)
        || fs::read(path).is_ok_and(|bytes| fs::read(current_exe).is_ok_and(|own_bytes| own_bytes == bytes))
}

/// The program that the unit names, so that a package or a manual installation is upgraded in its place.
fn program_path() -> PathBuf {
    let command = systemctl(&["show", "--value", "--property=ExecStart"]).unwrap_or_default();
    let path = command.split_whitespace().find_map(|word| word.strip_prefix("path="));
    path.filter(|path| path.ends_with("/pm")).unwrap_or(PROGRAMS[0]).into()
}

/// Installs what is missing. The program of a node is replaced only by an upgrade. Returns the path of this program.
pub(super) fn install(is_node: bool) -> CommandResult<PathBuf> {
    let failed = |error| CommandError::file("install pm and its service", &error);
    let current_exe = std::env::current_exe().map_err(failed)?;
    let target = program_path();

    if !Path::new(CONFIGURATION_FILE).exists() && !Path::new(CONFIGURATION_FILE).with_extension("yaml").exists() {
        let sample = include_bytes!("../../../../packaging/paasmaker.yml");
        host::write_private(Path::new(CONFIGURATION_FILE), sample).map_err(failed)?;
    }
    if !has_unit() {
        write_unit()?;
    }
    exempt_from_needrestart(Path::new(NEEDRESTART_RULE_FILE))?;

    if is_node && target.exists() {
        return Ok(current_exe);
    }
    replace_program(&current_exe, &target).map_err(failed)?;
    Ok(target)
}

pub(super) fn has_unit() -> bool {
    Path::new(UNIT_FILE).exists() || Path::new(PACKAGE_UNIT).exists()
}

/// True if `pm up` has written the unit.
pub(super) fn has_own_unit() -> bool {
    fs::read_to_string(UNIT_FILE).is_ok_and(|text| text.starts_with(UNIT_MARKER))
}

/// Writes the rule even without needrestart, which may be installed later. An existing file stays as it is.
fn exempt_from_needrestart(file: &Path) -> CommandResult {
    if file.exists() {
        return Ok(());
    }
    replace(file, NEEDRESTART_RULE, 0o644)
        .map_err(|error| CommandError::file(format!("write {}", file.display()), &error))
}

/// Removes the needrestart rule unless it was edited. Also removes the two parent directories if they become empty.
fn remove_needrestart_rule(file: &Path) -> io::Result<()> {
    if fs::read(file).is_ok_and(|rule| rule == NEEDRESTART_RULE) {
        fs::remove_file(file)?;
        // A directory with needrestart's own files stays.
        for directory in file.ancestors().skip(1).take(2) {
            fs::remove_dir(directory).ok();
        }
    }
    Ok(())
}

/// Removes the unit and its rule for needrestart, if `pm up` has written them.
pub(super) fn remove_unit() -> CommandResult {
    if !Path::new(PACKAGE_UNIT).exists() {
        remove_needrestart_rule(Path::new(NEEDRESTART_RULE_FILE))
            .map_err(|error| CommandError::file(format!("remove {NEEDRESTART_RULE_FILE}"), &error))?;
    }
    if has_own_unit() {
        fs::remove_file(UNIT_FILE).map_err(|error| CommandError::file(format!("remove {UNIT_FILE}"), &error))?;
    }
    run(Command::new("systemctl").arg("daemon-reload")).map(drop)
}

fn write_unit() -> CommandResult {
    let text = [UNIT_MARKER, include_str!("../../../../packaging/paasmaker.service")].concat();
    replace(Path::new(UNIT_FILE), text.as_bytes(), 0o644)
        .map_err(|error| CommandError::file(format!("write {UNIT_FILE}"), &error))?;
    run(Command::new("systemctl").arg("daemon-reload")).map(drop)
}

/// Puts a program in place.
fn replace_program(new: &Path, target: &Path) -> io::Result<()> {
    if is_same_file(new, target) {
        return Ok(());
    }

    replace(target, File::open(new)?, 0o755)?;
    host::remove_if_present(Path::new(UPLOADED))
}

/// Replaces a file in one step, even a program that is running.
pub(super) fn replace(target: &Path, mut content: impl io::Read, mode: u32) -> io::Result<()> {
    let directory = target.parent().unwrap_or(target);
    fs::create_dir_all(directory)?;
    let mut partial = tempfile::NamedTempFile::new_in(directory)?;
    io::copy(&mut content, partial.as_file_mut())?;
    partial.as_file().set_permissions(Permissions::from_mode(mode))?;
    partial.as_file().sync_all()?;
    partial.persist(target)?;
    host::sync_directory(directory)
}

fn is_same_file(first: &Path, second: &Path) -> bool {
    let identity = |path| fs::metadata(path).map(|file| (file.dev(), file.ino())).ok();
    identity(first).is_some() && identity(first) == identity(second)
}

/// Enables and starts the service, and waits until the agent runs.
pub(super) async fn start(data: &Path) -> CommandResult {
    systemctl(&["enable", "--now"])?;
    wait_for_agent(data).await
}

/// Installs this program, and restarts the agent. Meanwhile, systemd keeps the router's ports open.
pub(super) async fn upgrade(data: &Path) -> CommandResult {
    exempt_from_needrestart(Path::new(NEEDRESTART_RULE_FILE))?;
    if let Some(running) = running_program()
        && !is_this_program(&running)
    {
        File::open(running)
            .and_then(|old| replace(Path::new(PREVIOUS), old, 0o755))
            .map_err(|error| CommandError::file("keep the previous pm", &error))?;
    }

    std::env::current_exe()
        .and_then(|current_exe| replace_program(&current_exe, &program_path()))
        .map_err(|error| CommandError::file("install the new pm", &error))?;
    if has_own_unit() {
        write_unit()?;
    }

    systemctl(&["restart"])?;
    wait_for_agent(data).await
}

/// Waits until the service's process has started all its roles.
async fn wait_for_agent(data: &Path) -> CommandResult {
    let deadline = Instant::now() + START_TIMEOUT;
    let restarts = || systemctl(&["show", "--value", "--property=NRestarts"]);
    let restarts_before = restarts()?;

    while Instant::now() < deadline && restarts()? == restarts_before {
        let running = agent::running_node(data);
        if running.is_ok_and(|(_, addresses)| Some(addresses.pid) == main_process()) {
            return Ok(());
        }
        host::delay(POLL_INTERVAL).await;
    }

    let journal = run(Command::new("journalctl").args(["--unit=paasmaker", "--lines=12", "--output=cat"]));
    let reason = format!("it ended, or took too long:\n{}", journal.unwrap_or_else(|error| error.reason.clone()));
    Err(CommandError::failed("start the agent", reason))
}

fn main_process() -> Option<u32> {
    let output = systemctl(&["show", "--value", "--property=MainPID"]).ok()?;
    output.trim().parse().ok().filter(|process| *process != 0)
}

/// Runs `systemctl` for the service.
pub(super) fn systemctl(arguments: &[&str]) -> CommandResult<String> {
    run(Command::new("systemctl").args(arguments).arg("paasmaker.service"))
}

/// Runs a program of the system, and returns its output.
pub(super) fn run(command: &mut Command) -> CommandResult<String> {
    let action = format!("run {}", command.get_program().display());
    let output = command.stdin(Stdio::null()).output().map_err(|error| CommandError::file(&action, &error))?;
    if !output.status.success() {
        return Err(CommandError::failed(action, String::from_utf8_lossy(&output.stderr)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// X16
    #[test]
    fn rule_for_needrestart_is_removed_without_a_trace_unless_it_was_edited() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("needrestart/conf.d/paasmaker.conf");

        exempt_from_needrestart(&file).unwrap();
        assert_eq!(fs::read(&file).unwrap(), NEEDRESTART_RULE);
        remove_needrestart_rule(&file).unwrap();
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);

        replace(&file, &b"# edited"[..], 0o644).unwrap();
        exempt_from_needrestart(&file).unwrap();
        remove_needrestart_rule(&file).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "# edited");
    }

    #[test]
    fn environment_file_counts_as_empty_only_if_it_is_missing() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("environment");
        fs::write(&file, b"# Schl\xfcssel\nPM_DATA_DIR=/srv\n").unwrap();

        let text = read_environment(&file).unwrap();

        assert_eq!(hidden_setting(&text).as_deref(), Some("data_dir"));
        assert_eq!(read_environment(&root.path().join("missing")).unwrap(), "");
        assert!(read_environment(root.path()).is_err());
    }

    #[test]
    fn settings_are_found_as_flags_and_variables_but_not_in_comments() {
        for (text, key) in [
            ("argv[]=/usr/bin/pm agent --data-dir=/srv ;", Some("data_dir")),
            ("Environment=A=1 PM_ROUTER_PORT=80", Some("router_port")),
            ("# PM_DATA_DIR=/srv\nPM_JOIN=token", None),
        ] {
            assert_eq!(hidden_setting(text).as_deref(), key, "{text}");
        }
    }
}
