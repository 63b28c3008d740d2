//! The leader's decisions about the previews of pull requests.
//!
//! ```text
//! production ─► a sealed copy, scrubbed ─► a dump ─► the template ─┬─► a preview for each pull request
//! the live commit, built with the previews' variables ─┘           └─► a rehearsal of each commit
//! ```
//! - `templates`: when a template is made, and which one previews may use.
//! - `queue`: the pull requests whose fetch may begin, and what the others wait for.
//! - `upkeep`: visits, the limit, the expiry, and the workspaces that must go.
//! - `poll`: what the forge's list of pull requests means.
//! - `verdicts`: the rehearsals of pull requests.
//! - `comment` and `view`: what the forge and the API show.
//!
//! `definition::previews` derives their definitions, and `pacemaker/src/duties/repositories/previews.rs` does the work.

pub mod comment;
pub mod poll;
pub mod queue;
pub mod templates;
pub mod upkeep;
pub mod verdicts;
pub mod view;
