//! The report on the recovery of all applications, for an auditor.

use std::sync::Arc;

use axum::Router;
use common::api::proofs::{ApplicationRecovery, REPORT, RecoveryReport};
use common::api::{ApplicationFilter, NoQuery};
use common::time::Timestamp;
use maud::{Html, html};

use super::frame;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::table;
use crate::labels::proof_state;
use crate::page::{Page, page, sentence};

const PATH: &str = "/admin/recovery";
const HEADINGS: [&str; 3] = ["Application", "Last proof", "Data loss today"];

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route(PATH, page(show))
}

async fn show(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    let filter = ApplicationFilter::default();
    let (rights, report) = tokio::join!(visitor.rights(), visitor.get(&REPORT, (), &filter));
    let report = report?;

    let rows: Vec<Html> = report.applications.iter().map(row).collect();
    Ok(frame(&rights?, PATH).part(html! {
        h2 { "Recovery report" }
        p .hint { (report.cluster) ", " (exact(report.at)) }
        (table(&HEADINGS, &rows, "No application has a current release."))
        section .below {
            @for application in &report.applications {
                @for note in &application.notes {
                    p { b { (application.workspace) "/" (application.name) ": " } (sentence(note)) }
                }
            }
            @for note in &report.notes { p .note { (sentence(note)) } }
            p .hint { (RecoveryReport::METHOD) }
        }
    }))
}

fn row(application: &ApplicationRecovery) -> Html {
    html! {
        th scope="row" {
            a href={ "/apps/" (application.id) "/recovery" } { (application.name) }
            small { (application.workspace) }
        }
        td {
            (proof_state(application.status))
            @if let Some(proof) = application.proof {
                small {
                    @if application.failed_job.is_some() { "An earlier proof recovered it in " } @else { "Recovered in " }
                    (proof.recovery_time.rounded()) " on " (exact(proof.at))
                }
            }
            @if let Some(every) = application.every { small { "Scheduled every " (every) } }
        }
        td { (application.describe_loss()) }
    }
}

/// The time in UTC, to the second. On paper, a time such as "yesterday" would mean nothing.
fn exact(at: Timestamp) -> String {
    Timestamp(at.0 - at.0 % 1000).to_string().replace('T', " ").replace('Z', " UTC")
}
