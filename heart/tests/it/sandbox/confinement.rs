//! The filter of system calls, the AppArmor profile, and the names of our processes.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use common::instance::InstanceState;
use heart::process::shim::ProcessRecord;
use testing::{need, require};

use super::{output, sandboxed_node, sandboxed_worker, wait_for_output};

/// Makes calls with invalid arguments, and prints those that a filter has refused before the kernel looked at them.
/// Threads and child processes must still work.
fn calls_script() -> String {
    let calls = [
        ("keyctl", libc::SYS_keyctl, -1),
        ("io_uring", libc::SYS_io_uring_enter, -1),
        ("unshare", libc::SYS_unshare, -1),
        ("user namespace", libc::SYS_clone, libc::CLONE_NEWUSER | libc::CLONE_FS),
        ("vsock", libc::SYS_socket, libc::AF_VSOCK),
        ("socket", libc::SYS_socket, libc::AF_INET),
    ];
    let calls = calls.map(|(name, call, argument)| format!("('{name}', {call}, {argument})"));
    format!(
        "exec python3 -uc \"
import ctypes, errno, os, threading, time
libc = ctypes.CDLL(None, use_errno=True)
for name, call, argument in [{}]:
    if libc.syscall(call, argument, 0, 0, 0, 0) < 0 and ctypes.get_errno() == errno.EPERM:
        print('refused', name)
threading.Thread(target=lambda: os.system('echo done')).start()
time.sleep(1000)\"",
        calls.join(", ")
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn filter_refuses_keyrings_io_uring_and_user_namespaces() {
    let (node, _) = sandboxed_node().await;
    let mut filtered = sandboxed_worker(&node, 6, 1, &calls_script());
    filtered.filters_calls = true;

    node.pacemaker.assign_instances(vec![filtered, sandboxed_worker(&node, 7, 2, &calls_script())]);

    for instance in [1, 2] {
        wait_for_output(&node, instance, "done").await;
    }
    let expected = "refused keyctl\nrefused io_uring\nrefused unshare\nrefused user namespace\nrefused vsock\ndone\n";
    assert_eq!(output(&node, 1), expected);
    assert!(!output(&node, 2).contains("unshare"), "{}", output(&node, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn shim_and_keeper_name_their_application_and_instance() {
    let (node, _) = sandboxed_node().await;
    // The keeper sets its title while the program is already starting.
    let command = "while true; do tr -d '\\0' < /proc/1/cmdline; echo .; sleep 0.2; done";
    let worker = sandboxed_worker(&node, 6, 1, command);
    let subject = &worker.subject;
    let name = format!("{}/{} {} 1", subject.workspace_stub, subject.application, worker.instance_type);

    node.pacemaker.assign_instances(vec![worker]);

    node.wait_for_state(1, InstanceState::Running).await;
    wait_for_output(&node, 1, &format!("pm-keeper {name}.")).await;

    let record = ProcessRecord::read(&node.instance_directory(1).join("run")).unwrap().unwrap();
    let command_line = fs::read_to_string(format!("/proc/{}/cmdline", record.shim.pid)).unwrap();
    assert_eq!(command_line, format!("pm-shim {name}\0"));
}

/// Loads or removes a profile that lets a program read nothing but libraries.
fn change_profile(program: &str, action: &str) {
    let mut parser =
        Command::new("apparmor_parser").args([action, "--skip-cache"]).stdin(Stdio::piped()).spawn().unwrap();
    let profile = format!("abi <abi/3.0>,\n{program} {{ /usr/** mr, /etc/ld.so.cache r, {program} mr, }}\n");
    parser.stdin.take().unwrap().write_all(profile.as_bytes()).unwrap();
    assert!(parser.wait().unwrap().success());
}

/// Y4. `version_2` also runs this on a kernel with AppArmor.
#[tokio::test(flavor = "multi_thread")]
async fn profiles_of_the_machine_do_not_attach_in_a_sandbox() {
    require(&[need::APPARMOR, need::APPARMOR_PARSER, need::ROOT]);
    let (node, _) = sandboxed_node().await;
    let directory = tempfile::tempdir_in("/tmp").unwrap();
    let program = format!("{}/cat", directory.path().display());
    fs::copy("/bin/cat", &program).unwrap();
    change_profile(&program, "--replace");
    let script = format!(
        "mkdir -p $(dirname {program}); cp /bin/cat {program}; {program} /proc/self/attr/apparmor/current; echo done; \
         exec sleep 1000"
    );

    node.pacemaker.assign_instances(vec![sandboxed_worker(&node, 6, 1, &script)]);

    wait_for_output(&node, 1, "done").await;
    let outside = Command::new(&program).arg("/etc/passwd").output().unwrap();
    change_profile(&program, "--remove");
    assert!(!outside.status.success(), "the profile applies on the machine");
    assert_eq!(output(&node, 1), "paasmaker-sandbox (enforce)\ndone\n");
}
