//! The source of a deployment: a directory, an archive, or a repository, which is fetched first.

mod changes;
mod compose_file;
mod credentials;
mod folder;
mod input;

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use super::git_command::git;
use super::temporary::TemporaryDirectory;
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::progress::write_stderr;
use crate::terminal::session;

pub(crate) use credentials::{Credentials, public_part};
pub(crate) use folder::FolderArguments;

/// The directory with the source. Fetched files are deleted when this is dropped.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) directory: PathBuf,
    /// True for a repository, whose content is fully identified by the commit.
    pub(crate) is_repository: bool,
    fetched: Option<TemporaryDirectory>,
}

/// The file endings of archives, and the commands that unpack them.
const ARCHIVE_FORMATS: [(&str, &[&str]); 8] = [
    (".zip", &["unzip", "-q"]),
    (".tar", &["tar", "-xf"]),
    (".tar.gz", &["tar", "-xzf"]),
    (".tgz", &["tar", "-xzf"]),
    (".tar.bz2", &["tar", "-xjf"]),
    (".tar.xz", &["tar", "-xJf"]),
    (".txz", &["tar", "-xJf"]),
    (".tar.zst", &["tar", "--zstd", "-xf"]),
];

/// The exit code of `unzip` when it finishes with warnings.
const UNZIP_WARNING: i32 = 1;
/// The exit code of `unzip` when the central directory at the end of an archive is missing.
const UNZIP_INCOMPLETE: i32 = 9;

/// A repository on this machine.
#[derive(Debug)]
pub(crate) struct Repository {
    pub(crate) path: PathBuf,
    /// A directory with more of its objects.
    pub(crate) quarantine: Option<PathBuf>,
}

impl Source {
    /// Checks out a commit of a repository, into a directory with the application's name.
    pub(crate) fn from_commit(repository: &Repository, commit: &str, application: &str) -> CommandResult<Self> {
        let action = format!("check out commit {commit}");
        let fetched = create_temp_dir(&action)?;
        let directory = fetched.path().join(application);

        let mut command = git();
        command.args(["clone", "--quiet", "--shared", "--no-checkout"]);
        command.arg(&repository.path).arg(&directory);
        // Quiet, because git warns about repositories without a branch.
        run_quietly(command, "git", &action)?;
        if let Some(quarantine) = &repository.quarantine {
            let alternates = directory.join(".git/objects/info/alternates");
            let line = format!("{}\n", quarantine.display());
            OpenOptions::new()
                .create(true)
                .append(true)
                .open(alternates)
                .and_then(|mut file| file.write_all(line.as_bytes()))
                .map_err(|error| CommandError::file(&action, &error))?;
        }

        let mut command = git();
        command.arg("-C").arg(&directory);
        command.args(["checkout", "--quiet", "--detach", commit]);
        run(command, "git", &action)?;

        // Sets the remote of the original repository, because submodules with relative addresses depend on it.
        let mut command = git();
        command.arg("-C").arg(&repository.path);
        command.args(["config", "--get", "remote.origin.url"]);
        if let Ok(origin) = command.output()
            && origin.status.success()
        {
            let mut command = git();
            command.arg("-C").arg(&directory);
            command.args(["remote", "set-url", "origin"]);
            command.arg(String::from_utf8_lossy(&origin.stdout).trim());
            run(command, "git", &action)?;
        }

        if directory.join(".gitmodules").exists() {
            let mut command = git();
            command.arg("-C").arg(&directory);
            command.args(["submodule", "--quiet", "update", "--init", "--recursive"]);
            run(command, "git", &action)?;
        }

        Ok(Self { directory, is_repository: true, fetched: Some(fetched) })
    }

    /// Refuses links to files outside. Fetched files may be from strangers, and error messages quote manifests.
    pub(crate) fn check_links(&self, action: &str) -> CommandResult {
        let Some(fetched) = &self.fetched else {
            return Ok(());
        };

        let failed = |error: io::Error| CommandError::file(action, &error);
        let absolute = fetched.path().canonicalize().map_err(failed)?;
        for entry in fs::read_dir(&self.directory).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if path.is_symlink() && path.is_file() && !path.canonicalize().map_err(failed)?.starts_with(&absolute) {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let reason = format!("`{name}` is a link to a file outside the fetched source");
                return Err(CommandError::new(code::FILE, action, reason));
            }
        }
        Ok(())
    }

    /// Fetches a repository, or unpacks an archive. Directories are used as they are.
    pub(crate) fn open(location: &Path, branch: Option<&str>, commit: Option<&str>) -> CommandResult<Self> {
        let text = location.to_string_lossy();
        let is_web = text.starts_with("https://") || text.starts_with("http://");
        if is_web && compose_file::stem(&text).is_some() && !session::is_active() {
            return Self::download_compose_file(&text);
        }

        if is_repository(&text) {
            let revision = RemoteRevision { address: &text, branch, commit, credentials: &Credentials::default() };
            return revision.fetch();
        }

        if branch.is_some() || commit.is_some() {
            let reason = "--branch and --commit need the address of a repository: \
                 give that, or check out the branch or commit yourself";
            return Err(CommandError::usage(format!("deploy {text}"), reason));
        }

        let name = text.to_ascii_lowercase();
        // This also matches `.tar.gz`, which has two extensions.
        match ARCHIVE_FORMATS.iter().find(|(ending, _)| name.ends_with(ending)) {
            Some((ending, unpack)) if location.is_file() => unpack_archive(location, ending, unpack),
            _ => Ok(Self::from_compose_file(location)?.unwrap_or_else(|| Self {
                directory: location.to_owned(),
                is_repository: false,
                fetched: None,
            })),
        }
    }
}

/// What to fetch from a remote repository.
#[derive(Debug)]
pub(crate) struct RemoteRevision<'a> {
    pub(crate) address: &'a str,
    /// A branch or tag; the main branch by default.
    pub(crate) branch: Option<&'a str>,
    pub(crate) commit: Option<&'a str>,
    pub(crate) credentials: &'a Credentials,
}

/// Marks the address of a Mercurial repository, as in package managers.
const MERCURIAL_PREFIX: &str = "hg+";

/// True for `https://…`, `ssh://…` and `git@host:path`. A directory may have any other name.
pub(crate) fn is_repository(text: &str) -> bool {
    let text = text.strip_prefix(MERCURIAL_PREFIX).unwrap_or(text);
    let is_address =
        ["https://", "http://", "ssh://", "git://", "file://"].iter().any(|scheme| text.starts_with(scheme));
    let is_short = text.split_once(':').is_some_and(|(host, _)| host.contains('@') && !host.contains('/'));
    is_address || (is_short && !Path::new(text).exists())
}

impl RemoteRevision<'_> {
    /// Fetches the repository with git or Mercurial.
    pub(crate) fn fetch(&self) -> CommandResult<Source> {
        let action = format!("fetch {}", without_password(self.address));
        let fetched = create_temp_dir(&action)?;
        let address = self.address.trim_end_matches('/');
        let name = address.rsplit(['/', ':']).next().unwrap_or_default().trim_end_matches(".git");
        let name = if name.is_empty() { "source" } else { name };
        let directory = fetched.path().join(name);

        match self.address.strip_prefix(MERCURIAL_PREFIX) {
            Some(address) => self.fetch_by_mercurial(address, &directory, &action)?,
            None => self.fetch_by_git(&directory, &action)?,
        }
        Ok(Source { directory, is_repository: true, fetched: Some(fetched) })
    }

    /// Asks for the newest commit of the branch, without fetching it.
    pub(crate) fn newest_commit(&self) -> CommandResult<String> {
        let action = format!("read {}", without_password(self.address));
        let name = self.branch.map_or_else(|| "HEAD".to_owned(), |branch| format!("refs/heads/{branch}"));
        let mut command = git();
        self.credentials.add_to(&mut command);
        command.args(["ls-remote", "--", self.address, &name]);

        let output = output_of(command, "git", &action)?;

        let (commit, _) = output
            .lines()
            .filter_map(|line| line.split_once('\t'))
            .find(|(commit, reference)| *reference == name && commit.bytes().all(|digit| digit.is_ascii_hexdigit()))
            .ok_or_else(|| CommandError::failed(&action, "it does not have the branch"))?;
        Ok(commit.to_owned())
    }

    fn fetch_by_git(&self, directory: &Path, action: &str) -> CommandResult {
        let git = || {
            let mut command = git();
            self.credentials.add_to(&mut command);
            command
        };
        let run = if self.credentials.is_unattended() { run_quietly } else { run };

        let mut command = git();
        command.args(["clone", "--quiet", "--recurse-submodules"]);
        // The newest commit is enough, unless an older commit is wanted.
        if self.commit.is_none() {
            command.args(["--depth", "1", "--shallow-submodules"]);
        }
        if let Some(branch) = self.branch {
            command.args(["--branch", branch]);
        }
        command.arg("--").arg(self.address).arg(directory);
        run(command, "git", action)?;

        let Some(commit) = self.commit else {
            return Ok(());
        };
        let mut command = git();
        command.arg("-C").arg(directory);
        command.args(["checkout", "--quiet", "--recurse-submodules", "--detach", commit]);
        run(command, "git", action)
    }

    fn fetch_by_mercurial(&self, address: &str, directory: &Path, action: &str) -> CommandResult {
        let mut command = Command::new("hg");
        command.args(["clone", "--quiet"]).env("HGPLAIN", "1");
        if let Some(revision) = self.commit.or(self.branch) {
            command.args(["--updaterev", revision]);
        }
        command.arg("--").arg(address).arg(directory);
        run(command, "hg", action)
    }
}

/// Unpacks an archive whose name has this `ending` into a temporary directory, with the command line `unpack`.
fn unpack_archive(archive: &Path, ending: &str, unpack: &[&str]) -> CommandResult<Source> {
    let action = format!("unpack {}", archive.display());
    let fetched = create_temp_dir(&action)?;
    let name = archive.file_name().unwrap_or_default().to_string_lossy();
    let name = name.get(..name.len().saturating_sub(ending.len())).unwrap_or("source");
    let directory = fetched.path().join(name);
    let archive = fs::canonicalize(archive).map_err(|error| CommandError::file(&action, &error))?;
    fs::create_dir(&directory).map_err(|error| CommandError::file(&action, &error))?;

    let (program, options) = unpack.split_first().unwrap_or((&"tar", &[]));
    let mut command = Command::new(program);
    command.args(options).arg(&archive).current_dir(&directory);
    let output = command.output().map_err(|error| spawn_error(program, &action, &error))?;
    let status = output.status;

    if *program == "unzip" && status.code() == Some(UNZIP_INCOMPLETE) {
        let reason = "it is incomplete, or not a zip archive";
        return Err(CommandError::new(code::FILE, action, reason).next("create or download it again"));
    }
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        write_stderr(&host::printable(line));
    }
    if *program == "unzip" && status.code() == Some(UNZIP_WARNING) {
        // Windows separates paths with backslashes, which are only worth a warning if all files are intact.
        let mut test = Command::new(program);
        test.arg("-tqq").arg(&archive);
        run(test, program, &action)?;
    } else {
        check_status(status, program, &action)?;
    }

    // Archives of forges have a single directory at the top. Those made on a Mac have metadata next to that directory.
    let entries: Vec<PathBuf> = fs::read_dir(&directory)
        .map_err(|error| CommandError::file(&action, &error))?
        .flatten()
        .filter(|entry| entry.file_name() != "__MACOSX" && entry.file_name() != ".DS_Store")
        .filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"._"))
        .map(|entry| entry.path())
        .collect();
    let directory = match entries.as_slice() {
        [only] if only.is_dir() => only.clone(),
        _ => directory,
    };
    Ok(Source { directory, is_repository: false, fetched: Some(fetched) })
}

fn create_temp_dir(action: &str) -> CommandResult<TemporaryDirectory> {
    TemporaryDirectory::new().map_err(|error| CommandError::file(action, &error))
}

/// Runs a program, and shows its messages only if it fails.
fn run_quietly(command: Command, program: &str, action: &str) -> CommandResult {
    output_of(command, program, action).map(drop)
}

/// Runs a program, and returns its output. On failure, the program's messages become the error's reason.
fn output_of(mut command: Command, program: &str, action: &str) -> CommandResult<String> {
    match command.stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => {
            let stderr = String::from_utf8_lossy(&output.stderr);
            // Lines of ssh end with `\r\n`.
            let lines: Vec<&str> = stderr.lines().map(str::trim_end).collect();
            Err(CommandError::new(code::FILE, action, lines.join("\n").trim()))
        }
        Err(error) => Err(spawn_error(program, action, &error)),
    }
}

/// Runs a program that reports its own errors, and may ask for a password.
pub(crate) fn run(mut command: Command, program: &str, action: &str) -> CommandResult {
    let status = command.status().map_err(|error| spawn_error(program, action, &error))?;
    check_status(status, program, action)
}

fn check_status(status: ExitStatus, program: &str, action: &str) -> CommandResult {
    if status.success() {
        return Ok(());
    }
    let reason = format!("{program} ended with {status}; its own output says why");
    Err(CommandError::new(code::FILE, action, reason))
}

fn spawn_error(program: &str, action: &str, error: &io::Error) -> CommandError {
    let reason = format!("could not start {program}: {error}");
    let next = format!("install it: {} install {program}", crate::system::INSTALLER);
    CommandError::new(code::FILE, action, reason).next(next)
}

/// The address without its credentials.
fn without_password(address: &str) -> String {
    let Some((scheme, rest)) = address.split_once("://") else {
        return address.to_owned();
    };
    match rest.split_once('@') {
        Some((login, host)) if !login.contains('/') => format!("{scheme}://{host}"),
        _ => address.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn zip_files_from_windows_and_macos_lead_to_their_project() {
        #[cfg(target_os = "linux")]
        testing::require(&[testing::need::UNZIP]);
        let script = "import sys, zipfile
with zipfile.ZipFile(sys.argv[1], 'w') as archive:
    for name in sys.argv[2:]:
        entry = zipfile.ZipInfo(name)
        entry.create_system = 0
        archive.writestr(entry, '')";
        let directory = tempfile::tempdir().unwrap();
        let archive = directory.path().join("shop.zip");
        for names in [&[r"shop\Procfile"][..], &["shop/Procfile", ".DS_Store", "._shop", "__MACOSX/._shop"]] {
            let mut python = Command::new("python3");
            python.args(["-c", script]).arg(&archive).args(names);
            run(python, "python3", "test").unwrap();

            let source = Source::open(&archive, None, None).unwrap();

            assert!(source.directory.join("Procfile").is_file(), "{names:?}");
        }
    }

    #[test]
    fn fetched_source_cannot_link_to_local_files() {
        let temp_dir = create_temp_dir("test").unwrap();
        let directory = temp_dir.path().to_owned();
        fs::write(directory.join("own.yml"), "").unwrap();
        symlink("own.yml", directory.join("manifest.yaml")).unwrap();
        let source = Source { directory: directory.clone(), is_repository: true, fetched: Some(temp_dir) };
        source.check_links("deploy").unwrap();

        symlink("/etc/passwd", directory.join("manifest.yml")).unwrap();
        let refused = source.check_links("deploy").unwrap_err();

        assert!(refused.reason.contains("`manifest.yml` is a link"));
    }

    #[test]
    fn urls_are_distinguished_from_directories_and_stripped_of_passwords() {
        for address in ["https://example.com/a.git", "git@example.com:a/b", "ssh://x/y"] {
            assert!(is_repository(address), "{address}");
        }
        for directory in [".", "shop", "/srv/a:b", "a/b@c:d", "C:"] {
            assert!(!is_repository(directory), "{directory}");
        }
        assert_eq!(without_password("https://me:secret@example.com/a"), "https://example.com/a");
        assert_eq!(without_password("git@example.com:a"), "git@example.com:a");
    }
}
