//! The shim as its heart sees it: records, output, stopping, and what is left behind (nothing).

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, Instant};

use common::id::InstanceId;
use common::time::Span;
use heart::machine::processes::ProcessIdentity;
use heart::process::shim::{
    Ending, ExitRecord, LogLimits, ProcessRecord, Spawner, Started, cancel, kill_tree, kill_tree_of, log, request_stop,
};
use testing::{SmallDisk, need, require};

use world::{
    Bystander, Run, descendants, descriptor_count, eventually, kill, server_of_this_process, write_escape_scripts,
};

pub(crate) use world::shim_program;

mod stop;
mod world;

const INSTANCE: InstanceId = InstanceId(42);

#[test]
fn output_is_kept_across_rotation_without_a_gap() {
    let run = Run::new();
    let mut specification = run.shell("i=0; while [ $i -lt 5000 ]; do echo line $i; i=$((i+1)); done");
    specification.log_limits = LogLimits { segment_bytes: 1000, segments: 1000 };
    let expected: String = (0..5000).map(|line| format!("line {line}\n")).collect();

    run.start(&specification);
    run.wait_exit();

    let chunk = log::read(&run.log_directory(), 0, usize::MAX >> 1).unwrap();
    assert_eq!(String::from_utf8(chunk.bytes).unwrap(), expected);
    assert_eq!(chunk.next_offset, expected.len() as u64);
    assert!(logs::segments(&run.log_directory()).unwrap().len() > 40);

    // A second run of the instance continues the same log, and what is kept is bounded.
    specification.log_limits.segments = 3;
    run.start(&specification);
    run.wait_exit();

    // Each segment has a file of times.
    assert_eq!(fs::read_dir(run.log_directory()).unwrap().count(), 2 * 3);
    assert_eq!(log::length(&run.log_directory()).unwrap(), 2 * expected.len() as u64);
    let last = log::offset_of_last_lines(&run.log_directory(), 2).unwrap();
    assert_eq!(log::read(&run.log_directory(), last, 100).unwrap().bytes, b"line 4998\nline 4999\n");
}

#[test]
fn codes_and_signals_are_recorded() {
    for (script, ending) in [
        ("exit 0", Ending::Exited { code: 0 }),
        ("exit 7", Ending::Exited { code: 7 }),
        ("kill -SEGV $$", Ending::Signalled { signal: 11 }),
    ] {
        let run = Run::new();
        run.start(&run.shell(script));

        let record = run.wait_exit();

        assert_eq!(record.ending, ending, "{script}");
        assert!(!record.stop_requested);
        assert_eq!(record.output_lost, 0);
    }
}

#[test]
fn an_application_sees_what_it_is_given_and_nothing_else() {
    let run = Run::new();
    let mut specification = run.shell(
        "env | sort; pwd; ls /proc/self/fd | wc -l; readlink /proc/self/fd/0; umask; \
         grep -E '^(SigBlk|SigIgn|NoNewPrivs):' /proc/self/status; \
         cut -d' ' -f6 /proc/$$/stat | grep -qx $$ && echo leads its session",
    );
    specification.environment.insert("GREETING".to_owned(), "hello world".to_owned());

    run.start(&specification);
    run.wait_exit();

    let output = run.output();
    let marker = output.lines().find_map(|line| line.strip_prefix("PM_RUN=")).unwrap();
    let directory = run.directory().display().to_string();
    let expected = format!(
        "GREETING=hello world\nPATH=/usr/bin:/bin\nPM_RUN={marker}\nPWD={directory}\n{directory}\n\
         4\n/dev/null\n0022\nNoNewPrivs:\t1\nSigBlk:\t0000000000000000\n\
         SigIgn:\t0000000000000000\nleads its session\n"
    );
    let mut lines: Vec<&str> = output.lines().collect();
    let mut wanted: Vec<&str> = expected.lines().collect();
    lines.sort_unstable();
    wanted.sort_unstable();
    assert_eq!(lines, wanted);
}

#[test]
fn an_application_has_an_ordinary_limit_of_open_files_and_may_raise_it() {
    let run = Run::new();
    let hard = rustix::process::getrlimit(rustix::process::Resource::Nofile).maximum;

    run.start(&run.shell("ulimit -Sn; ulimit -Sn $(ulimit -Hn); ulimit -Sn"));
    run.wait_exit();

    let hard = hard.map_or_else(|| "unlimited".to_owned(), |hard| hard.to_string());
    let soft = hard.parse().unwrap_or(u64::MAX).min(65_536);
    assert_eq!(run.output(), format!("{soft}\n{hard}\n"));
}

#[test]
fn launch_failure_is_recorded() {
    let run = Run::new();
    let plain = run.directory().join("plain");
    fs::write(&plain, "no program").unwrap();
    fs::set_permissions(&plain, fs::Permissions::from_mode(0o644)).unwrap();
    let mut specification = run.shell("");

    for (program, reason) in
        [("/absent/program", "No such file"), ("not-in-the-path", "No such file"), ("./plain", "Permission denied")]
    {
        specification.arguments = vec![program.to_owned()];
        run.start(&specification);

        let record = ExitRecord::read(&run.records()).unwrap().unwrap();

        let Ending::LaunchFailed { message } = record.ending else {
            panic!("{program}: {record:?}");
        };
        assert!(message.contains(program) && message.contains(reason), "{message}");
        assert_eq!(ProcessRecord::read(&run.records()).unwrap(), None);
    }

    specification.arguments = vec!["sh".to_owned()];
    specification.directory = "/absent".into();
    run.start(&specification);
    let record = ExitRecord::read(&run.records()).unwrap().unwrap();
    assert!(matches!(record.ending, Ending::LaunchFailed { .. }));
}

#[test]
fn stop_kills_the_process_after_the_grace_period() {
    let graceful = Run::new();
    graceful.start(&graceful.shell("trap 'echo bye; exit 7' TERM; echo up; while :; do sleep 0.02; done"));
    graceful.wait_output("up");
    let stubborn = Run::new();
    let mut specification = stubborn.shell("trap '' TERM; echo up; while :; do sleep 0.02; done");
    specification.grace = Span(300);
    stubborn.start(&specification);
    stubborn.wait_output("up");

    graceful.stop();
    let started = Instant::now();
    stubborn.stop();

    let record = graceful.wait_exit();
    assert_eq!(record.ending, Ending::Exited { code: 7 });
    assert!(record.stop_requested);
    assert!(graceful.output().ends_with("bye\n"));
    let record = stubborn.wait_exit();
    assert_eq!(record.ending, Ending::Signalled { signal: 9 });
    assert!(started.elapsed() >= Duration::from_millis(300));
}

#[test]
fn child_processes_also_get_the_grace_period() {
    let run = Run::new();
    run.start(&run.shell("(trap 'sleep 0.2; echo drained; exit' TERM; echo up; while :; do sleep 0.02; done) & wait"));
    run.wait_output("up");

    run.stop();

    run.wait_exit();
    assert!(run.output().ends_with("drained\n"), "{}", run.output());
}

#[test]
fn stop_kills_every_descendant_process() {
    let run = Run::new();
    write_escape_scripts(&run.directory());
    let mut specification = run.shell("./escape; exec sleep 1000");
    specification.grace = Span(100);
    run.start(&specification);
    // Each of these processes ends sooner than a busy machine can count them.
    eventually("the escapes have begun", || {
        (0..20).all(|chain| run.directory().join(format!("begun-{chain}")).exists())
    });

    run.stop();

    run.wait_exit();
    assert_eq!(run.leftovers(), Vec::<String>::new());
}

#[test]
fn nothing_outlives_the_main_process() {
    let run = Run::new();
    write_escape_scripts(&run.directory());
    run.start(&run.shell("./escape; exit 3"));

    let record = run.wait_exit();

    assert_eq!(record.ending, Ending::Exited { code: 3 });
    assert_eq!(run.leftovers(), Vec::<String>::new());
}

#[test]
fn orphans_of_a_killed_shim_are_killed_but_unrelated_processes_are_not() {
    let run = Run::new();
    let script = "setsid sh -c 'trap \"\" TERM; while :; do sleep 1; done' & \
                  (env -i setsid sleep 1000 &) ; \
                  setsid sh -c 'env -i sleep 1001 > /dev/null 2>&1' & \
                  echo up; exec sleep 1002";
    run.start(&run.shell(script));
    run.wait_output("up");
    let record = run.process_record();
    eventually("all have begun", || run.leftovers().len() >= 4);
    let mut bystander = Bystander::new();

    kill(record.shim.pid);
    eventually("the main process dies with its shim", || !record.shim.is_alive() && !record.application.is_alive());
    assert!(run.leftovers().len() >= 2);
    kill_tree(&run.records(), INSTANCE).unwrap();

    assert_eq!(run.leftovers(), Vec::<String>::new());
    assert!(bystander.is_alive());

    assert!(kill_tree(&run.records(), InstanceId(1)).is_err());
    kill_tree(&run.records(), INSTANCE).unwrap();
    assert!(bystander.is_alive());
}

#[test]
fn a_late_kill_spares_the_next_run() {
    let run = Run::new();
    run.start(&run.shell("exit 0"));
    let first = run.process_record();
    run.wait_exit();
    run.start(&run.shell("exec sleep 1002"));
    let second = run.process_record();

    kill_tree_of(&run.records(), INSTANCE, &first).unwrap();
    assert!(second.shim.is_alive() && second.application.is_alive());

    kill_tree_of(&run.records(), INSTANCE, &second).unwrap();
    eventually("both have ended", || !second.shim.is_alive() && !second.application.is_alive());
}

#[test]
fn cancelled_run_leaves_nothing_behind() {
    let run = Run::new();
    run.start(&run.shell("setsid sleep 1001 & echo up; exec sleep 1002"));
    run.wait_output("up");
    let shim = run.process_record().shim;

    cancel(&run.records(), INSTANCE).unwrap();

    assert_eq!(run.leftovers(), Vec::<String>::new());
    assert!(!run.records().join("specification.json").exists());
    eventually("the shim has ended", || !shim.is_alive());

    // Without the specification, the record says which processes to kill.
    cancel(&run.records(), INSTANCE).unwrap();
}

#[test]
fn shim_aborts_its_run_if_the_specification_is_removed_during_startup() {
    let run = Run::new();
    let request = run.shell("exec sleep 1002").write(&run.records()).unwrap();
    // Keeps the record from being written.
    let obstacle = run.records().join("process.json.tmp");
    fs::create_dir(&obstacle).unwrap();
    run.spawner.spawn(&request).unwrap();
    assert_ne!(run.leftovers(), Vec::<String>::new());

    fs::remove_file(run.records().join("specification.json")).unwrap();
    fs::remove_dir(&obstacle).unwrap();

    eventually("nothing is left", || run.leftovers().is_empty());
    assert_eq!(ProcessRecord::read(&run.records()).unwrap(), None);
    assert_eq!(ExitRecord::read(&run.records()).unwrap(), None);
}

#[test]
fn a_reused_pid_is_neither_adopted_nor_signalled() {
    let mut bystander = Bystander::new();
    let mut identity = ProcessIdentity::of(bystander.child.id()).unwrap();
    assert!(identity.is_alive());
    identity.start_time_ticks -= 1;
    let run = Run::new();
    run.shell("").write(&run.records()).unwrap();
    let record = ProcessRecord {
        shim: identity.clone(),
        application: identity.clone(),
        output_pipe: 0,
        watches_data_lease: false,
        protocol: None,
    };
    fs::write(run.records().join("process.json"), serde_json::to_vec(&record).unwrap()).unwrap();

    assert!(!identity.is_alive());
    assert!(identity.open_pidfd().unwrap().is_none());
    request_stop(&identity).unwrap();
    kill_tree(&run.records(), INSTANCE).unwrap();

    assert!(bystander.is_alive());
}

#[test]
fn repeated_runs_leak_nothing() {
    let run = Run::new();
    let specification = run.shell("exit 0");
    run.start(&specification);
    run.wait_exit();
    let server = server_of_this_process();
    let is_at_rest = || descendants(std::process::id()) == [server];
    eventually("the server is at rest", is_at_rest);
    let baseline = (descriptor_count(std::process::id()), descriptor_count(server));

    for _ in 0..200 {
        run.start(&specification);
        run.wait_exit();
    }

    assert_eq!(server_of_this_process(), server);
    eventually("everything is closed and reaped", || {
        (descriptor_count(std::process::id()), descriptor_count(server)) == baseline && is_at_rest()
    });
    assert_eq!(run.leftovers(), Vec::<String>::new());
}

#[test]
fn runs_outlive_the_server_and_another_is_started() {
    let run = Run::new();
    run.start(&run.shell("echo up; exec sleep 1000"));
    run.wait_output("up");
    let shim = run.process_record().shim;
    let server = server_of_this_process();

    kill(server);
    let other = Run::with_spawner(run.spawner.clone());
    for _ in 0..3 {
        other.start(&other.shell("exit 5"));
        assert_eq!(other.wait_exit().ending, Ending::Exited { code: 5 });
    }
    assert!(shim.is_alive());

    run.stop();
    assert!(run.wait_exit().stop_requested);
}

#[test]
fn repeated_launch_failures_do_not_break_the_shim_server() {
    let run = Run::new();
    let mut specification = run.shell("");
    specification.arguments = vec!["/absent".to_owned()];
    run.start(&specification);
    let server = server_of_this_process();

    for _ in 0..40 {
        run.start(&specification);
    }

    assert_eq!(server_of_this_process(), server);
}

#[test]
fn stale_start_request_does_not_start_the_next_run() {
    let run = Run::new();
    let late = run.shell("exit 1").write(&run.records()).unwrap();
    run.shell("exit 2").write(&run.records()).unwrap();

    let started = run.spawner.spawn(&late).unwrap();

    assert!(matches!(started, Started::Failed { .. }), "{started:?}");
    assert_eq!(ProcessRecord::read(&run.records()).unwrap(), None);
}

#[test]
fn starts_may_overlap() {
    let first = Run::new();
    std::thread::scope(|scope| {
        for code in 0..16 {
            let run = Run::with_spawner(first.spawner.clone());
            scope.spawn(move || {
                for _ in 0..5 {
                    run.start(&run.shell(&format!("exit {code}")));
                    assert_eq!(run.wait_exit().ending, Ending::Exited { code });
                }
            });
        }
    });
}

#[test]
fn path_lookup_picks_the_first_executable_file() {
    let run = Run::new();
    let mut specification = run.shell("");
    for (directory, mode) in [("first", 0o644), ("second", 0o755), ("third", 0o755)] {
        let directory = run.directory().join(directory);
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("program"), "#!/bin/sh\necho $0\n").unwrap();
        fs::set_permissions(directory.join("program"), fs::Permissions::from_mode(mode)).unwrap();
    }
    fs::create_dir_all(run.directory().join("zeroth/program")).unwrap();
    specification.arguments = vec!["program".to_owned()];
    let path = "/absent:zeroth:first:second:third";
    specification.environment.insert("PATH".to_owned(), path.to_owned());

    run.start(&specification);
    run.wait_exit();

    assert_eq!(run.output(), "second/program\n");
}

#[test]
fn large_environment_is_supported() {
    let run = Run::new();
    let mut specification = run.shell("echo ${#LONG}");
    let long = "x".repeat(100_000);
    specification.environment.insert("LONG".to_owned(), long);

    run.start(&specification);
    run.wait_exit();

    assert_eq!(run.output(), "100000\n");
}

#[test]
fn start_request_with_a_nul_byte_is_refused_with_the_reason() {
    let run = Run::new();
    let mut specification = run.shell("");
    specification.arguments.push("a\0b".to_owned());
    let request = specification.write(&run.records()).unwrap();

    let started = run.spawner.spawn(&request).unwrap();

    let Started::Failed { message } = started else {
        panic!("it runs: {started:?}");
    };
    assert!(message.starts_with("could not execute `sh`"), "{message}");
    assert!(message.contains("nul byte"), "{message}");
}

#[test]
fn applications_still_start_after_the_shim_binary_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("pm");
    fs::copy(shim_program(), &program).unwrap();
    let spawner = Spawner::new(program.clone(), vec!["shim".into()]);
    // Replace the program as an upgrade does: write the new file next to it, and rename it.
    let newer = directory.path().join("newer");
    fs::copy("/bin/true", &newer).unwrap();
    fs::rename(newer, program).unwrap();
    let run = Run::with_spawner(spawner.into());

    run.start(&run.shell("exit 5"));

    assert_eq!(run.wait_exit().ending, Ending::Exited { code: 5 });
}

#[test]
fn program_that_is_not_a_shim_is_an_error() {
    let run = Run::new();
    let request = run.shell("").write(&run.records()).unwrap();

    for program in ["/absent/shim", "/bin/true"] {
        let spawner = Spawner::new(program.into(), Vec::new());
        assert!(spawner.spawn(&request).is_err(), "{program}");
    }
}

#[test]
fn a_full_disk_blocks_the_application_and_loses_nothing() {
    require(&[need::ROOT]);
    let disk = SmallDisk::new(64 << 10);
    let run = Run::new();
    let mut specification =
        run.shell("i=0; while [ $i -lt 20000 ]; do echo line $i; i=$((i+1)); done; echo end > ended");
    specification.log_directory = disk.path().join("log");
    specification.log_limits = LogLimits { segment_bytes: 16 << 10, segments: 100 };
    let expected: String = (0..20000).map(|line| format!("line {line}\n")).collect();

    run.start(&specification);
    eventually("the disk is full", || log::length(&specification.log_directory).unwrap() >= 48 << 10);

    let shim = run.process_record().shim;
    assert!(!run.directory().join("ended").exists());
    disk.resize(4 << 20);

    eventually("it has ended", || !shim.is_alive());
    let chunk = log::read(&specification.log_directory, 0, 1 << 20).unwrap();
    assert_eq!(String::from_utf8(chunk.bytes).unwrap(), expected);
}
