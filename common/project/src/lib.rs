//! Projects without a manifest: concludes from their files how to build and run them.
//!
//! A module only imports those below it:
//!
//! ```text
//! choice        route         chooses the files to build from; start reading here
//! result        pins          the running values that stay when the rules change
//!               manifest      writes a draft as manifest.yml and as a plan, with the reason behind each line
//! conclusions   built_image   a Dockerfile that is built as an image
//!               platforms     Procfile, fly.toml, dotcloud.yml …
//!               containers    compose files, and Dockerfiles that are translated
//!               workspaces    repositories with several applications
//!               needs         databases, variables, kept files and workers
//!               languages     versions, builds and servers
//!               draft         the conclusions so far, to which the modules above add
//! evidence      evidence      packages, frameworks, code, and what a Dockerfile says
//! reading       formats       TOML, YAML, JSON, INI, and the instructions of a Dockerfile
//!               source        the project's files, and the existing application
//! ```
//! Each platform and each language has its own file. Nothing is guessed silently: users see what decided, and what is
//! not carried over. This crate is pure: it reads files through [`Source`].

#![warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod built_image;
mod containers;
mod draft;
mod evidence;
mod formats;
mod languages;
mod manifest;
mod needs;
pub mod pins;
mod platforms;
mod route;
mod source;
mod workspaces;

pub use draft::needs::Needs;
pub use draft::settings::ComposeSettings;
pub use manifest::DetectedProject;
pub use manifest::write::without_suggestions;
pub use platforms::crontab::import::{Crontab, CrontabJob};
pub use route::{from_image, recognise};
pub use source::existing::{ExistingApplication, ExistingType};
pub use source::{Approach, ComposeOptions, DetectionError, Source, Toolchains};
pub use workspaces::javascript::needs_workspace;
