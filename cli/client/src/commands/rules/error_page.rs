//! `pm route error-page`: the pages that browsers get for errors of the router.

use std::path::PathBuf;

use clap::{Subcommand, ValueHint};
use common::api::rules::RuleChange;
use common::id::ApplicationName;

use super::{apply, format_list};
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::{text_file, value};

#[derive(Debug, Subcommand)]
pub(crate) enum ErrorPageVerb {
    /// Set the page for some errors of the router.
    Set {
        /// The application.
        application: ApplicationName,
        /// The HTML page; `-` reads standard input.
        #[arg(value_parser = value::path(), value_hint = ValueHint::FilePath)]
        file: PathBuf,
        /// The statuses, out of 401, 403, 413, 429, 502, 503 and 504.
        #[arg(long, value_delimiter = ',', default_value = "502,503,504")]
        status: Vec<u16>,
    },
    /// Return to the router's own messages.
    Remove {
        /// The application.
        application: ApplicationName,
        /// The statuses, out of 401, 403, 413, 429, 502, 503 and 504.
        #[arg(long, value_delimiter = ',', default_value = "401,403,413,429,502,503,504")]
        status: Vec<u16>,
    },
    /// List the statuses that have a page.
    List {
        /// The application.
        application: ApplicationName,
    },
}

pub(crate) async fn run(connection: &Connection, verb: &ErrorPageVerb) -> CommandResult {
    let change = |statuses: &[u16], page| Some(RuleChange::ErrorPage { statuses: statuses.to_vec(), page });
    let (application, change) = match verb {
        ErrorPageVerb::Set { application, file, status } => {
            (application, change(status, Some(text_file::read_page(file)?)))
        }
        ErrorPageVerb::Remove { application, status } => (application, change(status, None)),
        ErrorPageVerb::List { application } => (application, None),
    };
    apply(connection, application, change, |rules| {
        format!("Statuses with a custom page: {}.", format_list(&rules.error_pages, "none"))
    })
    .await
}
