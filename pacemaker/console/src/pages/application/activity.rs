//! The activity of a database on the Data page: its sessions, costliest queries and largest tables.

use common::api::NoQuery;
use common::api::applications::ServiceView;
use common::api::standby::{ACTIVITY, DatabaseActivity, END_SESSION, QueryCost, SlowSession, TableUsage};
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{MYSQL, POSTGRES};
use common::size::ByteSize;
use common::time::latency;
use maud::{Html, html};

use super::ApplicationPage;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, joined};
use crate::labels::{Tone, state};
use crate::page::{FormResponse, redirect};
use crate::remedies::end_session_question;

/// The activity of a database, if the visitor may see it and the server responds quickly.
pub(super) async fn load(visitor: &Visitor, app: &ApplicationPage, service: &ServiceView) -> Option<DatabaseActivity> {
    let is_database = [POSTGRES, MYSQL].contains(&service.kind.as_ref()?.as_str());
    if !is_database || !app.may_change() {
        return None;
    }

    visitor.best_effort(visitor.get(&ACTIVITY, (app.view.id, service.name.clone()), &NoQuery {})).await
}

fn holds_lock(activity: &DatabaseActivity, session: &SlowSession) -> bool {
    activity.slow.iter().any(|other| other.blocked_by.contains(&session.process))
}

fn end_button(app: &ApplicationPage, service: &ServiceName, session: &SlowSession) -> Html {
    let process = session.process;
    let path = app.path(&format!("/services/{service}/sessions/{process}/end"));
    action(&path, "End session", &end_session_question(process), &[])
}

/// The rows for the list of a service's facts.
pub(super) fn facts(activity: &DatabaseActivity) -> Html {
    html! {
        dt { "Connections" } dd { (activity.connections) " of " (activity.connections_max) }
        @if let Some(lag) = activity.lag_bytes { dt { "Standby lag" } dd { (ByteSize(lag)) " left to apply" } }
    }
}

/// The tables of sessions, queries and tables. Those without rows are left out.
pub(super) fn tables(app: &ApplicationPage, service: &ServiceName, activity: &DatabaseActivity) -> Html {
    html! {
        @if !activity.slow.is_empty() {
            h3 { "Slow sessions" }
            table .rows {
                thead { tr {
                    th { "Query" } th { "State" } th .number .wide { "Duration" } th { span .unseen { "Actions" } }
                } }
                tbody { @for session in &activity.slow {
                    tr { (session_cells(activity, session)) td .actions { (end_button(app, service, session)) } }
                } }
            }
        }
        @if !activity.queries.is_empty() {
            h3 { "Costliest queries" }
            table .rows {
                thead { tr {
                    th { "Query" } th .number .wide { "Calls" } th .number { "Average" } th .number { "Total" }
                } }
                tbody { @for cost in &activity.queries { (query_row(cost)) } }
            }
        }
        @if !activity.tables.is_empty() {
            h3 { "Largest tables" }
            table .rows {
                thead { tr { th { "Table" } th .number { "Rows" } th .number { "Size" } } }
                tbody { @for usage in &activity.tables { (table_row(usage)) } }
            }
        }
    }
}

fn session_cells(activity: &DatabaseActivity, session: &SlowSession) -> Html {
    let is_waiting = !session.blocked_by.is_empty();
    let (tone, label) = if is_waiting {
        (Tone::Odd, "Waiting for a lock")
    } else if holds_lock(activity, session) {
        (Tone::Bad, "Holding a lock")
    } else if session.is_idle {
        (Tone::Odd, "Idle in a transaction")
    } else {
        (Tone::Good, "Running")
    };

    html! {
        td { code { (session.query) } small { "Process " (session.process) } }
        td {
            (state(tone, label))
            @if is_waiting { small { "Blocked by process " (joined(&session.blocked_by, ", ")) } }
            div .narrow { "For " (session.duration.rounded()) }
        }
        td .number .wide { (session.duration.rounded()) }
    }
}

fn query_row(cost: &QueryCost) -> Html {
    let average_micros = cost.total.0.saturating_mul(1000) / cost.calls.max(1);
    html! {
        tr {
            td { code { (cost.query) } }
            td .number .wide { (grouped(cost.calls)) }
            td .number { (latency(average_micros)) }
            td .number { (cost.total.rounded()) }
        }
    }
}

fn table_row(usage: &TableUsage) -> Html {
    // An offered server cannot measure a locked table, and has no estimate before it has analyzed the table.
    let is_size_known = usage.bytes > 0 || usage.rows == 0;
    html! {
        tr {
            th scope="row" {
                code { (usage.name) }
                @if let Some(scans) = usage.full_scans {
                    small { (grouped(scans)) " full scans: it may lack an index" }
                }
            }
            td .number title="An estimate" { (grouped(usage.rows)) }
            td .number { @if is_size_known { (ByteSize(usage.bytes)) } @else { "Unknown" } }
        }
    }
}

/// A number with a comma between its thousands.
fn grouped(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

pub(super) async fn end_session(
    visitor: Visitor,
    names: (ApplicationId, ServiceName, i32),
    _: NoQuery,
) -> PageResult<FormResponse> {
    let (id, ..) = names;
    visitor.change(&END_SESSION, names, &()).await?;
    redirect(format!("/apps/{id}/data"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_numbers_are_grouped_by_thousands() {
        assert_eq!([0, 999, 1000, 12_003_040].map(grouped), ["0", "999", "1,000", "12,003,040"]);
    }
}
