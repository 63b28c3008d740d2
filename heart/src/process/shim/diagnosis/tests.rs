//! Tests with programs that cannot be executed, as users deploy them.

use std::fs::Permissions;
use std::os::unix::fs::symlink;

use common::application::StopSignal;
use common::id::InstanceId;
use common::time::Span;

use super::*;
use crate::process::shim::log::LogLimits;
use crate::process::shim::secrets::Secrets;

/// An application's directory, and a directory of programs in the `PATH`.
struct Fixture(tempfile::TempDir);

impl Fixture {
    fn new() -> Self {
        let location = tempfile::tempdir().unwrap();
        for directory in ["code", "bin"] {
            fs::create_dir(location.path().join(directory)).unwrap();
        }
        Self(location)
    }

    fn path(&self) -> String {
        self.0.path().join("bin").display().to_string()
    }

    /// An executable file.
    fn file(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.0.path().join(name);
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
        path
    }

    fn explain(&self, program: &str) -> Option<String> {
        explain(&Specification {
            instance: InstanceId::default(),
            arguments: vec![program.to_owned()],
            environment: [("PATH".to_owned(), self.path())].into(),
            directory: self.0.path().join("code"),
            secrets: Secrets::default(),
            streams: None,
            stop_signal: StopSignal::Term,
            grace: Span::default(),
            task_grace: None,
            log_directory: PathBuf::from("/"),
            log_limits: LogLimits::default(),
            lease: None,
            sandbox: None,
        })
    }
}

#[test]
fn missing_program_is_reported_with_the_path() {
    let fixture = Fixture::new();
    let path = fixture.path();

    assert_eq!(fixture.explain("python").unwrap(), format!("there is no `python` in the PATH of this node, {path}"));

    fixture.file("bin/python3", "");
    assert_eq!(
        fixture.explain("python").unwrap(),
        format!("there is no `python` in the PATH of this node, {path}; there is a `python3`")
    );

    fixture.file("code/run.sh", "");
    assert!(fixture.explain("run.sh").unwrap().ends_with("`./run.sh`"));
    assert_eq!(fixture.explain("bin/serve").unwrap(), "there is no file `bin/serve`");
}

#[test]
fn missing_interpreter_is_reported() {
    let fixture = Fixture::new();
    let path = fixture.path();
    fixture.file("bin/python3", "");

    for (first_line, reason) in [
        (
            "#!/usr/bin/python2 -u",
            "`app.py` asks for `/usr/bin/python2` in its first line, which does not exist on this node".to_owned(),
        ),
        (
            "#! /usr/bin/env python",
            format!(
                "`app.py` asks for `python` in its first line, but there is no `python` in the PATH of this node, \
                 {path}; there is a `python3`"
            ),
        ),
        (
            "#!/usr/bin/env -S python -u",
            format!(
                "`app.py` asks for `python` in its first line, but there is no `python` in the PATH of this node, \
                 {path}; there is a `python3`"
            ),
        ),
        (
            "#!/usr/bin/env python3 -u",
            "`env` reads `python3 -u` in the first line of `app.py` as a single name: \
             write `#!/usr/bin/env -S python3 -u`"
                .to_owned(),
        ),
    ] {
        fixture.file("code/app.py", format!("{first_line}\nprint()\n"));

        assert_eq!(fixture.explain("./app.py"), Some(reason), "{first_line}");
    }

    fixture.file("code/app.py", "#!/usr/bin/env python3\n");
    assert_eq!(fixture.explain("./app.py"), None);
}

#[test]
fn windows_line_endings_are_distinguished_from_a_missing_interpreter() {
    let fixture = Fixture::new();
    for first_line in ["#!/bin/sh\r\n", "#!/usr/bin/env sh\r\n"] {
        fixture.file("code/start", first_line);

        let reason = fixture.explain("./start").unwrap();

        let expected = "the first line of `start` has a Windows line ending";
        assert!(reason.starts_with(expected), "{reason}");
    }

    fixture.file("code/start", b"\xef\xbb\xbf#!/bin/sh\n");
    assert!(fixture.explain("./start").unwrap().contains("byte order mark"));
}

#[test]
fn file_that_is_not_a_program_is_reported_with_its_type() {
    let fixture = Fixture::new();
    fs::create_dir(fixture.0.path().join("code/bin")).unwrap();
    fs::write(fixture.0.path().join("code/app.py"), "print()").unwrap();
    symlink("/opt/python/bin/python3.9", fixture.0.path().join("code/python")).unwrap();
    fixture.file("code/empty", "");
    fixture.file("code/text", "echo hello\n");

    for (program, reason) in [
        ("./bin", "`bin` is a directory"),
        ("./app.py", "`app.py` is not executable: run `chmod +x app.py`, or start the command with its interpreter"),
        ("./python", "`python` is a link to /opt/python/bin/python3.9, which does not exist on this node"),
        ("./empty", "`empty` is empty"),
        (
            "./text",
            "`text` does not name its interpreter: begin it with a line such as `#!/bin/sh`, or start the command \
             with the interpreter",
        ),
    ] {
        assert_eq!(fixture.explain(program).as_deref(), Some(reason));
    }
}

#[test]
fn binary_for_another_architecture_or_os_is_reported() {
    let fixture = Fixture::new();
    let native = fs::read("/bin/sh").unwrap();
    fixture.file("code/own", &native);
    assert_eq!(fixture.explain("./own"), None);

    // The same program for a nonexistent processor, and with another loader.
    let mut other = native.clone();
    other[18..20].copy_from_slice(&[0xf3, 0x7f]);
    fixture.file("code/other", other);
    let reason = fixture.explain("./other").unwrap();
    assert!(reason.starts_with("`other` was built for another processor"), "{reason}");

    let loader = native.windows(4).position(|bytes| bytes == b"/lib").unwrap();
    let mut foreign = native;
    foreign[loader..loader + 4].copy_from_slice(b"/bil");
    fixture.file("code/strange", foreign);
    let reason = fixture.explain("./strange").unwrap();
    assert!(reason.starts_with("`strange` needs the loader /bil"), "{reason}");

    fixture.file("code/server.exe", "MZ…");
    assert_eq!(fixture.explain("./server.exe").unwrap(), "`server.exe` was built for Windows: build it for Linux");
}
