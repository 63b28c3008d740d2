//! Finds the installed versions of a language or a server, and puts the chosen version first in `PATH`.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fmt};

use derive_more::Into;

use super::version_query::VersionQuery;

/// The time that one search waits for programs to print their versions. The node has to start even if a disk does not
/// respond, so slower programs are left to the next search.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// The most searches before a choice among versions: two minutes, which is enough for a machine that swaps.
const SEARCHES_MAX: u32 = 24;

/// The result of one search for a language.
pub(super) struct FoundVersions {
    /// The versions, oldest first.
    pub(super) installed: Vec<Installed>,
    /// False if a program has not answered yet.
    pub(super) is_complete: bool,
}

/// A language, with how to find and use its versions.
#[derive(Debug)]
pub struct Language {
    /// The name of its program in the directories of the `PATH`, which a version may follow.
    pub program: &'static str,
    /// The name of a compatible program.
    pub fork: Option<&'static str>,
    /// Where tools install versions: absolute, or relative to the user's home directory; `*` is a version.
    pub install_roots: &'static [&'static str],
    /// Commands to put first in the `PATH`, each with its arguments for the program.
    pub commands: &'static [(&'static str, &'static str)],
    /// The directory of programs that an application has installed itself, relative to its own directory.
    pub local_bin: &'static str,
    /// The argument that makes the program print its version.
    pub version_flag: &'static str,
    /// The oldest version that works.
    pub oldest: &'static [u32],
    /// True if this program is useless because another program, which it needs, is missing.
    pub is_incomplete: fn(&Path) -> bool,
}

impl Language {
    /// The defaults for most languages.
    pub(crate) const DEFAULT: Self = Self {
        program: "",
        fork: None,
        install_roots: &[],
        commands: &[],
        local_bin: "bin",
        version_flag: "--version",
        oldest: &[],
        is_incomplete: |_| false,
    };
}

/// An installed version of a language.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    /// The full version.
    pub version: Version,
    /// The path of its program, with links resolved.
    pub program: PathBuf,
}

/// A full version, such as `3.11.7`. Newer versions are greater.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Into)]
pub struct Version(Vec<u32>);

impl Version {
    /// The version in the output of a program. Previews, such as `3.14.0rc1`, are ignored: users who request `3` do
    /// not want them.
    fn from_output(text: &str) -> Option<Self> {
        text.split_whitespace().find_map(|word| {
            // Ruby appends the patch level.
            let word = word.split_once('p').map_or(word, |(version, _)| version);
            // The additions of Node.js, Go, Redis and MariaDB, and of builds that are newer than a release.
            let numbers = word.split_once("-MariaDB").map_or(word, |(version, _)| version);
            let numbers: Result<Vec<u32>, _> = numbers
                .trim_start_matches('v')
                .trim_start_matches('=')
                .trim_start_matches("go")
                .trim_end_matches('+')
                .split('.')
                .map(str::parse)
                .collect();
            numbers.ok().map(Self)
        })
    }

    /// The first number.
    pub(crate) fn major(&self) -> u32 {
        self.0.first().copied().unwrap_or_default()
    }

    /// What a manifest may request: `3`, `3.11` and `3.11.7`.
    fn prefixes(&self) -> impl Iterator<Item = Self> {
        (1..=self.0.len()).map(|length| Self(self.0[..length].to_vec()))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<String> = self.0.iter().map(u32::to_string).collect();
        f.write_str(&numbers.join("."))
    }
}

/// The version that a manifest requests by default.
const LATEST: &str = common::manifest::runtime::LATEST;

/// The newest version that matches the request. Whole numbers are compared: `3.1` does not match `3.11`.
pub(super) fn newest<'a>(installed: &'a [Installed], requested: &str) -> Option<&'a Installed> {
    let is_match =
        |version: &Version| requested == LATEST || version.prefixes().any(|prefix| prefix.to_string() == requested);
    installed.iter().filter(|candidate| is_match(&candidate.version)).max_by_key(|candidate| &candidate.version)
}

/// All versions that a manifest may request.
pub(super) fn prefixes(installed: &[Installed]) -> Vec<String> {
    let versions: BTreeSet<Version> = installed.iter().flat_map(|installed| installed.version.prefixes()).collect();
    let latest = (!versions.is_empty()).then(|| LATEST.to_owned());
    versions.iter().map(Version::to_string).chain(latest).collect()
}

impl Language {
    /// All installed versions on this machine. If a version is installed several times, the first program wins, and the
    /// `PATH` comes first.
    pub(super) fn installed(&self) -> FoundVersions {
        self.search(&self.directories())
    }

    /// The directories that may have the language's program.
    pub(super) fn directories(&self) -> Vec<PathBuf> {
        let path = env::var_os("PATH").unwrap_or_default();
        let mut directories: Vec<PathBuf> = env::split_paths(&path).collect();
        let home = env::home_dir().unwrap_or_default();
        for install_root in self.install_roots {
            let (versions, programs) = install_root.split_once("/*/").unwrap_or((install_root, ""));
            let versions = entries(&home.join(versions));
            directories.extend(versions.map(|version| version.join(programs)));
        }
        directories
    }

    /// All versions in these directories, oldest first. Fails rather than leave out a slow program.
    pub(super) fn installed_in(&self, directories: &[PathBuf]) -> io::Result<Vec<Installed>> {
        let complete = (0..SEARCHES_MAX).map(|_| self.search(directories)).find(|search| search.is_complete);
        complete.map(|search| search.installed).ok_or_else(|| {
            let reason = format!("`{}` did not print its version in time", self.program);
            io::Error::new(io::ErrorKind::TimedOut, reason)
        })
    }

    fn search(&self, directories: &[PathBuf]) -> FoundVersions {
        let mut programs = Vec::new();
        for program in directories.iter().flat_map(|path| self.programs(path)) {
            if !programs.contains(&program) {
                programs.push(program);
            }
        }

        // Ask all programs at the same time, so that this takes no longer than the slowest.
        let deadline = Instant::now() + ANSWER_LIMIT;
        let queries: Vec<_> = programs.iter().map(|program| VersionQuery::start(program, self.version_flag)).collect();
        let outputs: Vec<_> = queries.iter().map(|query| query.output(deadline)).collect();
        let is_complete = outputs.iter().all(Option::is_some);

        let mut program_by_version = BTreeMap::new();
        for (program, output) in programs.into_iter().zip(outputs) {
            if is_complete {
                VersionQuery::forget(&program);
            }
            if let Some(version) = output.as_deref().and_then(Version::from_output)
                && version.0.as_slice() >= self.oldest
                && let Entry::Vacant(entry) = program_by_version.entry(version)
            {
                entry.insert(program);
            }
        }

        let installed = program_by_version.into_iter().map(|(version, program)| Installed { version, program });
        FoundVersions { installed: installed.collect(), is_complete }
    }

    /// The language's programs in a directory. Scripts are skipped, because they only choose one of the other programs
    /// each time.
    fn programs(&self, directory: &Path) -> impl Iterator<Item = PathBuf> {
        let is_named = |path: &PathBuf| {
            let name = path.file_name().and_then(|name| name.to_str());
            let version =
                name.and_then(|name| name.strip_prefix(self.program).or_else(|| name.strip_prefix(self.fork?)));
            version.is_some_and(|rest| rest.chars().all(|c| c.is_ascii_digit() || c == '.'))
        };
        entries(directory)
            .filter(is_named)
            .filter_map(|path| fs::canonicalize(path).ok())
            .filter(|path| path.is_file() && !is_script(path) && !(self.is_incomplete)(path))
    }

    /// A `PATH` in which this version comes first; `commands` is the directory for its commands.
    ///
    /// The commands are scripts, because a program that is started through a link would consider the link its own
    /// path, and write it into the files that it installs.
    pub(super) fn path(&self, installed: &Installed, commands: &Path, path: &str) -> io::Result<String> {
        let program = installed.program.to_string_lossy();
        for (name, arguments) in self.commands {
            write_command(commands, name, &program, arguments)?;
        }

        let directories: Vec<PathBuf> = env::split_paths(path).collect();
        // The directory of the program, unless it is already in the `PATH`.
        let bin_dir = installed.program.parent().map(Path::to_owned).filter(|bin_dir| !directories.contains(bin_dir));
        let new_directories = [commands.to_owned()].into_iter().chain(bin_dir).chain(directories);
        let joined = env::join_paths(new_directories).map_err(io::Error::other)?;
        Ok(joined.to_string_lossy().into_owned())
    }
}

/// Writes a command that runs another program with arguments.
pub(crate) fn write_command(directory: &Path, name: &str, program: &str, arguments: &str) -> io::Result<()> {
    let executable = || Permissions::from_mode(0o755);
    fs::create_dir_all(directory)?;
    fs::set_permissions(directory, executable())?;

    let program = program.replace('\'', r"'\''");
    let text = format!("#!/bin/sh\nexec '{program}' {arguments} \"$@\"\n");
    fs::write(directory.join(name), text)?;
    fs::set_permissions(directory.join(name), executable())
}

/// The paths in a directory, sorted by name; none if it is unreadable.
fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.into_iter()
}

fn is_script(path: &Path) -> bool {
    let mut start = [0; 2];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start == *b"#!"
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn installed(versions: &[&str]) -> Vec<Installed> {
        versions
            .iter()
            .map(|version| Installed {
                version: Version::from_output(version).unwrap(),
                program: PathBuf::from(version),
            })
            .collect()
    }

    #[test]
    fn newest_version_with_the_requested_prefix_is_chosen() {
        let installed = installed(&["3.9.18", "3.1.4", "3.11.2", "3.11.10", "2.7.18"]);

        for (requested, expected) in [
            (LATEST, Some("3.11.10")),
            ("3", Some("3.11.10")),
            ("3.1", Some("3.1.4")),
            ("3.11", Some("3.11.10")),
            ("3.11.2", Some("3.11.2")),
            ("3.11.1", None),
            ("3.11.", None),
            ("", None),
            ("4", None),
        ] {
            let chosen = newest(&installed, requested).map(|chosen| chosen.version.to_string());
            assert_eq!(chosen.as_deref(), expected, "{requested}");
        }
    }

    #[test]
    fn each_version_is_offered_under_all_its_prefixes() {
        let installed = installed(&["3.11.2", "3.9.18", "3.11.10"]);

        assert_eq!(prefixes(&installed), ["3", "3.9", "3.9.18", "3.11", "3.11.2", "3.11.10", LATEST]);
    }

    #[test]
    fn versions_are_parsed_from_program_output_except_prereleases() {
        let version_of = |text| Version::from_output(text).map(|version| version.to_string());

        assert_eq!(version_of("Python 3.11.7").as_deref(), Some("3.11.7"));
        assert_eq!(version_of("Python 3.12.0+").as_deref(), Some("3.12.0"));
        assert_eq!(version_of("v20.20.2").as_deref(), Some("20.20.2"));
        assert_eq!(version_of("ruby 3.1.2p20 (2022-04-12)").as_deref(), Some("3.1.2"));
        assert_eq!(version_of("openjdk 17.0.15 2025-04-15").as_deref(), Some("17.0.15"));
        let go = version_of("go version go1.19.8 linux/amd64");
        assert_eq!(go.as_deref(), Some("1.19.8"));
        let mariadb = version_of("mariadbd  Ver 10.11.14-MariaDB-0+deb12u2 for debian-linux-gnu");
        assert_eq!(mariadb.as_deref(), Some("10.11.14"));
        let redis = version_of("Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0");
        assert_eq!(redis.as_deref(), Some("7.0.15"));
        assert_eq!(version_of("Python 3.14.0rc1"), None);
        assert_eq!(version_of(""), None);
    }

    #[test]
    fn program_lookup_follows_symlinks_but_not_wrapper_scripts() {
        let temp_dir = tempfile::tempdir().unwrap();
        let path = |name: &str| temp_dir.path().join(name);
        let program = fs::canonicalize("/bin/bash").unwrap();
        for link in ["tool", "tool5.2", "tool-config", "tools"] {
            std::os::unix::fs::symlink(&program, path(link)).unwrap();
        }
        fs::write(path("tool9"), "#!/bin/sh\necho 9.9.9\n").unwrap();
        std::os::unix::fs::symlink(path("absent"), path("tool8")).unwrap();
        let language = Language { program: "tool", ..Language::DEFAULT };

        let programs: Vec<PathBuf> = language.programs(temp_dir.path()).collect();

        assert_eq!(programs, [program.clone(), program]);
        assert_eq!(language.programs(&path("absent")).count(), 0);
    }

    /// X11
    #[test]
    fn version_that_is_too_old_is_not_offered() {
        let tar = |oldest| Language { program: "tar", oldest, ..Language::DEFAULT };
        let count_versions = |oldest| tar(oldest).installed_in(&["/bin".into()]).unwrap().len();

        assert_eq!((count_versions(&[1]), count_versions(&[99])), (1, 0));
    }

    #[test]
    fn commands_of_the_chosen_version_come_first_in_the_path() {
        let temp_dir = tempfile::tempdir().unwrap();
        let installed = Installed { version: Version(vec![1]), program: PathBuf::from("/bin/echo") };
        let language = Language { program: "echo", commands: &[("say", ""), ("greet", "hello")], ..Language::DEFAULT };
        let commands = temp_dir.path().join("bin");

        let path = language.path(&installed, &commands, "/usr/bin").unwrap();

        assert_eq!(path, format!("{}:/bin:/usr/bin", commands.display()));
        let output_of = |line: &str| {
            let output = Command::new("/bin/sh").args(["-c", line]).env("PATH", &path).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        assert_eq!(output_of("say 'a  b' c"), "a  b c\n");
        assert_eq!(output_of("greet you"), "hello you\n");

        // This happens again at each start.
        let again = language.path(&installed, &commands, "/usr/bin").unwrap();
        assert_eq!(again, path);
    }
}
