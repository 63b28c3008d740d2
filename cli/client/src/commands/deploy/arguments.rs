//! The arguments of `pm deploy`.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use common::id::ApplicationName;

use crate::commands::rehearsal::RehearsalArguments;
use crate::projects::recognition::ApproachArguments;
use crate::terminal::value;

/// Arguments of `pm deploy`.
#[derive(Clone, Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct DeployArguments {
    /// The directory, archive or compose file to deploy, the address of a repository or a compose file, or an image
    /// with its tag; `-` reads an archive from standard input.
    #[arg(default_value = ".", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    pub(crate) directory: PathBuf,
    /// The manifest [default: manifest.yml in the directory].
    #[arg(long, value_name = "PATH", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    pub(crate) manifest: Option<PathBuf>,
    /// Deploy only this directory or compose file of the repository or archive.
    #[arg(long, value_name = "PATH")]
    pub(crate) dir: Option<String>,
    /// The application's name. A manifest with another name is refused.
    #[arg(long)]
    pub(crate) name: Option<ApplicationName>,
    /// Deploy under this name, even if the manifest has another.
    #[arg(long = "as", value_name = "NAME", conflicts_with_all = ["name", "rebuild", "pull"])]
    pub(crate) alias: Option<ApplicationName>,
    /// The branch or tag of the repository to deploy [default: its main branch].
    #[arg(long)]
    pub(crate) branch: Option<String>,
    /// The commit of the repository to deploy.
    #[arg(long)]
    pub(crate) commit: Option<String>,
    /// Build without the cache of earlier builds.
    #[arg(long)]
    pub(crate) clean: bool,
    /// Build the source of the current release again, with the current settings. Name the application or its directory.
    #[arg(long, conflicts_with_all = ["branch", "commit", "dir"])]
    pub(crate) rebuild: bool,
    /// Deploy newer images with the same tags, if there are any. Name the application or its directory.
    #[arg(long, conflicts_with_all = ["branch", "commit", "dir"])]
    pub(crate) pull: bool,
    /// Build the current release again with the newest patch releases of its tools, and with toolchains instead of the
    /// nodes' programs. Name the application or its directory.
    #[arg(long, conflicts_with_all = ["branch", "commit", "dir", "alias", "pull"])]
    pub(crate) update_tools: bool,
    /// The port on which an image listens [default: the one that it exposes].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// A directory of an image whose files persist; repeat it for more.
    #[arg(long, value_name = "PATH")]
    pub(crate) volume: Vec<String>,
    /// Deploy newer images with this tag automatically: daily, and after the registry's webhook. `=false` ends that.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub(crate) auto_update: Option<bool>,
    #[command(flatten)]
    pub(crate) approach: ApproachArguments,
    /// Accept the types, release commands, kept paths and language version that today's rules conclude, instead of
    /// those that are pinned to the running release.
    #[arg(long, conflicts_with_all = ["manifest", "rebuild", "pull", "update_tools"])]
    pub(crate) replan: bool,
    /// Start the new release next to the current one, without making it current.
    #[arg(long)]
    pub(crate) no_promote: bool,
    /// Stop the application and back up its data first, and go back to both if the new release fails.
    #[arg(long, conflicts_with = "no_promote")]
    pub(crate) backup: bool,
    /// Build the release and try it on a copy of the data, without starting it in production.
    #[arg(long, conflicts_with_all = ["no_promote", "backup", "rebuild", "pull", "update_tools"])]
    pub(crate) rehearse: bool,
    #[command(flatten)]
    pub(crate) rehearsal: RehearsalArguments,
    /// Print the job, and return immediately instead of waiting.
    #[arg(long)]
    pub(crate) detach: bool,
    /// For the console's plan: the start command that it will set if the user deploys.
    #[arg(long, hide = true, value_name = "COMMAND")]
    pub(crate) assume_command: Option<String>,
}
