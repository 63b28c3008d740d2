//! `pm repository remote`: adds a remote to a repository, so that `git push` deploys.

use std::path::Path;

use clap::Args;
use common::id::ApplicationName;
use reqwest::Url;

use super::{DEFAULT_BRANCHES, capture_stdout, failed, git};
use crate::connection::access::GlobalArguments;
use crate::error::CommandResult;
use crate::projects::source::FolderArguments;
use crate::terminal::output::Output;

/// How git marks a program that replaces a server.
const TRANSPORT_PREFIX: &str = "ext::";
/// Git replaces this with the service that it wants.
const SERVICE_PLACEHOLDER: &str = "%S";

/// Arguments of `pm repository remote`.
#[derive(Debug, Args)]
pub(crate) struct RemoteArguments {
    /// The application.
    application: ApplicationName,
    /// The name of the remote.
    #[arg(long, default_value = "paasmaker")]
    name: String,
    /// The only branch to deploy [default: main and master].
    #[arg(long)]
    branch: Option<String>,
    #[command(flatten)]
    folder: FolderArguments,
}

pub(super) fn run(arguments: &RemoteArguments, global: &GlobalArguments) -> CommandResult {
    let RemoteArguments { application, name, branch, .. } = arguments;
    let action = format!("add the remote `{name}`");
    let address = remote_address(arguments, global, &action)?;

    let key = format!("remote.{name}.url");
    // The command fails if there is no such remote.
    let old_address =
        capture_stdout(git(&["config", "--get", &key]), &action).ok().filter(|existing| *existing != address);
    if old_address.as_ref().is_some_and(|existing| !existing.starts_with(TRANSPORT_PREFIX)) {
        let reason = "there is another remote with that name";
        return Err(failed(&action, &reason).next("choose another name with --name"));
    }

    // Large files are read from this repository when the commit is checked out, so git-lfs has nothing to upload.
    let lfs_key = format!("remote.{name}.lfsurl");
    let git_dir = capture_stdout(git(&["rev-parse", "--git-common-dir"]), &action)?;
    let git_dir = Path::new(&git_dir).canonicalize().map_err(|error| failed(&action, &error))?;
    let git_dir = Url::from_file_path(&git_dir).map_or_else(|()| String::new(), String::from);
    let fetch_key = format!("remote.{name}.skipFetchAll");
    for (key, value) in [
        (key.as_str(), address.as_str()),
        // The remote has nothing to fetch.
        (&fetch_key, "true"),
        (&lfs_key, &git_dir),
        // Allows only addresses that the user typed: a submodule with such an address could run anything.
        ("protocol.ext.allow", "user"),
    ] {
        capture_stdout(git(&["config", "--replace-all", key, value]), &action)?;
    }

    let branch = branch.as_deref().unwrap_or(DEFAULT_BRANCHES[0]);
    let result = serde_json::json!({ "remote": name, "application": application });
    Output::new(global.format).result(&result, |_| {
        let workspace = &global.workspace;
        let notice = old_address.map(|old_address| {
            format!("\nThis replaced the remote's address. To restore it: git remote set-url {name} '{old_address}'")
        });
        format!(
            "`git push {name} {branch}` deploys `{application}` to workspace `{workspace}`.{}",
            notice.unwrap_or_default()
        )
    })
}

/// The address of the remote: the command that receives a push.
fn remote_address(arguments: &RemoteArguments, global: &GlobalArguments, action: &str) -> CommandResult<String> {
    let RemoteArguments { application, branch, folder, .. } = arguments;
    let program = std::env::current_exe().map_err(|error| failed(action, &error))?;
    let mut words = vec![
        program.to_string_lossy().into_owned(),
        "git".to_owned(),
        "serve".to_owned(),
        SERVICE_PLACEHOLDER.to_owned(),
        application.to_string(),
        "--workspace".to_owned(),
        global.workspace.to_string(),
    ];
    for (flag, value) in [("--branch", branch), ("--dir", &folder.dir), ("--manifest", &folder.manifest)] {
        if let Some(value) = value {
            words.extend([flag.to_owned(), value.clone()]);
        }
    }
    // The remote keeps pushing to this cluster, even after a login to another one.
    if let Some(url) = &global.url {
        words.extend(["--url".to_owned(), url.clone()]);
    }
    if let Some(ca) = &global.ca {
        let absolute = ca.canonicalize().map_err(|error| failed(action, &error))?;
        words.extend(["--ca".to_owned(), absolute.to_string_lossy().into_owned()]);
    }

    // Spaces separate the words of such an address, so the spaces inside a word are escaped.
    let escaped = words.iter().map(|word| match word.as_str() {
        SERVICE_PLACEHOLDER => SERVICE_PLACEHOLDER.to_owned(),
        word => word.replace('%', "%%").replace(' ', "% "),
    });
    Ok(format!("{TRANSPORT_PREFIX}{}", escaped.collect::<Vec<_>>().join(" ")))
}
