//! `pm route maintenance`: keeps visitors away from an application that continues to run.

use std::path::PathBuf;

use clap::{Subcommand, ValueHint};
use common::api::rules::{RuleChange, RulesView};
use common::id::ApplicationName;
use common::manifest::quantity;
use common::network::Network;
use common::time::Span;

use super::{apply, format_list, network};
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::{text_file, value};

#[derive(Debug, Subcommand)]
pub(crate) enum MaintenanceVerb {
    /// Answer requests with 503. Instances, workers and crons continue.
    On {
        /// The application.
        application: ApplicationName,
        /// The HTML page for visitors; `-` reads standard input.
        #[arg(long, value_name = "FILE", value_parser = value::path(), value_hint = ValueHint::FilePath)]
        page: Option<PathBuf>,
        /// Addresses that still reach the application, such as 10.0.0.0/8.
        #[arg(long, value_name = "NETWORK", value_delimiter = ',', value_parser = network)]
        allow: Vec<Network>,
        /// Let each request wait this long for the maintenance to end, such as 30s.
        #[arg(long, value_name = "TIME", value_parser = parse_span)]
        hold: Option<Span>,
        /// When clients should try again [default: 5m].
        #[arg(long, value_name = "TIME", value_parser = parse_span)]
        retry_after: Option<Span>,
    },
    /// Forward requests again, including those that are being held.
    Off {
        /// The application.
        application: ApplicationName,
    },
    /// Show whether maintenance is on.
    Show {
        /// The application.
        application: ApplicationName,
    },
}

fn parse_span(text: &str) -> Result<Span, String> {
    quantity::span(text.trim()).ok_or_else(|| format!("`{text}` is not a length of time, such as 30s or 5m"))
}

pub(crate) async fn run(connection: &Connection, verb: &MaintenanceVerb) -> CommandResult {
    let (application, change) = match verb {
        MaintenanceVerb::On { application, page, allow, hold, retry_after } => {
            let change = RuleChange::MaintenanceOn {
                allow: allow.clone(),
                hold: *hold,
                retry_after: *retry_after,
                page: page.as_deref().map(text_file::read_page).transpose()?,
            };
            (application, Some(change))
        }
        MaintenanceVerb::Off { application } => (application, Some(RuleChange::MaintenanceOff {})),
        MaintenanceVerb::Show { application } => (application, None),
    };
    apply(connection, application, change, describe).await
}

fn describe(rules: &RulesView) -> String {
    let Some(maintenance) = &rules.maintenance else {
        return "Maintenance is off.".to_owned();
    };
    let wait = maintenance.hold.map(|hold| format!(" wait up to {hold}, and then"));
    format!(
        "Maintenance is on: requests{} get status 503. Allowed addresses: {}.",
        wait.unwrap_or_default(),
        format_list(&maintenance.allow, "none")
    )
}
