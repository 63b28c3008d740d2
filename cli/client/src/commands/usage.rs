//! `pm workspace usage`: shows what applications and workspaces have used in a month.

use clap::Args;
use common::api::usage::{Consumption, MonthlyUsage, USAGE, UsageQuery};

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::table;

/// The columns of the table, and of the CSV.
const HEADER: [&str; 6] = ["WORKSPACE", "APPLICATION", "CPU HOURS", "MEMORY GIB-HOURS", "DISK GIB-HOURS", "REQUESTS"];
const CSV_HEADER: &str = "month,workspace,application,cpu_hours,memory_gib_hours,disk_gib_hours,requests\n";

const HOUR_MS: u64 = 3_600_000;
const GIB_HOUR_KIB_MINUTES: u64 = 60 << 20;

/// Arguments of `pm workspace usage`.
#[derive(Debug, Args)]
pub(crate) struct UsageArguments {
    /// The month in UTC, such as 2026-11 [default: the current one].
    #[arg(long, value_name = "MONTH", num_args = 0..=1, default_missing_value = "")]
    month: Option<String>,
    /// Print one line of CSV for each application.
    #[arg(long)]
    csv: bool,
}

pub(crate) async fn run(connection: &Connection, arguments: &UsageArguments) -> CommandResult {
    let query = UsageQuery { month: arguments.month.clone().filter(|month| !month.is_empty()) };
    let usage = connection.client.get(&USAGE, (), &query).await.map_err(connection.failed("read the usage"))?;
    connection.print(&usage, if arguments.csv { csv } else { describe })
}

/// The usage as CSV. Nothing is escaped: names contain neither commas nor quotes, and cannot begin a formula.
fn csv(MonthlyUsage { month, applications }: &MonthlyUsage) -> String {
    let lines = applications.iter().map(|application| {
        format!(
            "{month},{}\n",
            row([application.workspace.as_str(), application.name.as_str()], application.used, 6).join(",")
        )
    });
    [CSV_HEADER.to_owned()].into_iter().chain(lines).collect()
}

fn describe(MonthlyUsage { month, applications }: &MonthlyUsage) -> String {
    if applications.is_empty() {
        return format!("No usage is recorded for {month}.");
    }

    let mut rows = Vec::new();
    for workspace in applications.chunk_by(|left, right| left.workspace == right.workspace) {
        let mut total = Consumption::default();
        for application in workspace {
            total.add(application.used);
            rows.push(row([application.workspace.as_str(), application.name.as_str()], application.used, 2));
        }
        rows.push(row([workspace[0].workspace.as_str(), "(all)"], total, 2));
    }

    format!("Usage in {month}:\n{}", table(&HEADER, rows))
}

fn row(names: [&str; 2], used: Consumption, decimals: u32) -> Vec<String> {
    let amounts = [
        (used.cpu_ms, HOUR_MS),
        (used.memory_kib_minutes, GIB_HOUR_KIB_MINUTES),
        (used.disk_kib_minutes, GIB_HOUR_KIB_MINUTES),
    ];
    let amounts = amounts.map(|(amount, unit)| {
        format!("{}.{:02$}", amount / unit, amount % unit * 10_u64.pow(decimals) / unit, decimals as usize)
    });
    names.map(str::to_owned).into_iter().chain(amounts).chain([used.requests.to_string()]).collect()
}
