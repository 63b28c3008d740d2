//! Makes the virtual environments of Python work outside the directory of their build.
//!
//! Their scripts begin with the absolute path of the interpreter. In a sandbox, that path is the same for the build and
//! the instances. Without a sandbox, it is in a directory that is deleted after the build.

use std::path::Path;
use std::{fs, io};

/// A beginning that the shell reads as a command, and Python as a string.
const RELOCATABLE_SHEBANG: &str =
    "#!/bin/sh\n'''exec' \"$(dirname \"$(realpath \"$0\")\")/python\" \"$0\" \"$@\"\n' '''\n";

/// The largest script that is changed. Larger files are compiled programs.
const SCRIPT_MAX_BYTES: u64 = 1 << 20;

/// Changes the scripts of the environments at the top of `code`. Links are not followed.
pub(super) fn make_relocatable(code: &Path) -> io::Result<()> {
    for entry in fs::read_dir(code)? {
        let entry = entry?;
        let programs = entry.path().join("bin");
        let has_programs = fs::symlink_metadata(&programs).is_ok_and(|metadata| metadata.is_dir());
        if !entry.file_type()?.is_dir() || !has_programs || !entry.path().join("pyvenv.cfg").exists() {
            continue;
        }

        let interpreter = format!("/{}/bin/python", entry.file_name().to_string_lossy());
        for program in fs::read_dir(programs)? {
            let program = program?;
            let metadata = program.metadata()?;
            if metadata.is_file()
                && metadata.len() <= SCRIPT_MAX_BYTES
                && let Ok(script) = String::from_utf8(fs::read(program.path())?)
                && let Some(body) = body(&script, &interpreter)
            {
                fs::write(program.path(), format!("{RELOCATABLE_SHEBANG}{body}"))?;
            }
        }
    }
    Ok(())
}

/// The rest of a script that starts this interpreter. For long paths, pip starts it through a shell, in three lines.
fn body<'a>(script: &'a str, interpreter: &str) -> Option<&'a str> {
    let end = if script.starts_with("#!/bin/sh\n'''exec' ") { "\n' '''\n" } else { "\n" };
    let (head, body) = script.split_once(end)?;
    (head.starts_with("#!") && head.contains(interpreter)).then_some(body)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn scripts_run_after_their_environment_has_moved() {
        testing::require(&[testing::need::VENV]);
        for name in ["short".to_owned(), "a long name ".repeat(12)] {
            let root = tempfile::tempdir().unwrap();
            let built = root.path().join(name);
            let moved = root.path().join("instance");
            let created = Command::new("python3").args(["-m", "venv"]).arg(built.join(".venv")).status();
            assert!(created.unwrap().success());

            make_relocatable(&built).unwrap();
            fs::rename(&built, &moved).unwrap();

            let output = Command::new(moved.join(".venv/bin/pip")).arg("--version").output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains("/instance/.venv/"), "{output:?}");
        }
    }
}
