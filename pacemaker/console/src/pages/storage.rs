//! The backups of all services, and what takes the space on the disks of nodes.

use std::sync::Arc;

use axum::Router;
use common::api::applications::{LIST, ServiceView};
use common::api::disks::{LOW_FREE_BYTES, NEARLY_FULL_PERCENT, NodeDisk, USAGE};
use common::api::statistics::{NODES, StatisticsQuery};
use common::api::{ApplicationFilter, ApplicationView, NoQuery};
use common::rights::UserRole;
use common::size::ByteSize;
use maud::{Html, html};
use serde::Deserialize;

use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::full_disks::FullDisk;
use crate::labels::{Status, Tone, node_name, state, time};
use crate::page::{EMPTY, Page, Section, page, sentence};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/storage", page(show))
}

#[derive(Clone, Debug, Default, Deserialize)]
struct StorageQuery {
    /// Measuring reads every directory on every node, so it happens only on request, and the page has no live parts.
    #[serde(default)]
    measure: bool,
}

async fn show(visitor: Visitor, (): (), query: StorageQuery) -> PageResult<Page> {
    let filter = ApplicationFilter::default();
    let (views, rights) = tokio::join!(visitor.get(&LIST, (), &filter), visitor.rights());
    let views = views?;
    let may_see_nodes = rights?.everywhere(UserRole::Viewer);

    let warnings = if may_see_nodes { full_disks(&visitor).await } else { EMPTY };
    let page = Page::new(Section::Storage, "Storage").part(html! {
        h1 { "Storage" }
        (warnings)
        h2 { "Backups" }
        (backups(&views))
    });
    if !may_see_nodes {
        return Ok(page);
    }

    let should_measure = query.measure && !visitor.is_watching();
    let disks = if should_measure { visitor.get(&USAGE, (), &NoQuery {}).await? } else { Vec::new() };

    Ok(page.part(html! {
        h2 id="disks" { "Disks" }
        @for node in &disks { (disk(node)) }
        @if !disks.is_empty() {
            p .hint {
                "The figure for Paasmaker itself includes any foreign files in its data directory. "
                a href="/manual/docs/operations/troubleshooting.md#a-disk-is-full" { "How to free space" }
            }
        }
        p {
            a .button href="?measure=true" { "Measure disks" } " "
            span .hint { "This can take a while on large disks." }
        }
    }))
}

/// A box for each node whose disk is full.
async fn full_disks(visitor: &Visitor) -> Html {
    let last_minute = StatisticsQuery::default();
    let statistics = visitor.best_effort(visitor.get(&NODES, (), &last_minute)).await;
    let nodes = statistics.map(|statistics| statistics.nodes).unwrap_or_default();

    html! { @for disk in nodes.iter().filter_map(FullDisk::of) { (disk.warning()) } }
}

fn backups(views: &[ApplicationView]) -> Html {
    // The directory of a managed server needs no backups, because its service has them.
    let mut rows = Vec::new();
    for view in views.iter().filter(|view| !view.is_server) {
        let owned = view.services.iter().filter(|service| service.belongs_to.is_none());
        rows.extend(owned.map(|service| (backup_state(view, service), view, service)));
    }
    rows.sort_by_key(|(status, view, _)| (status.tone, &view.name));

    html! {
        @if rows.is_empty() {
            p .empty { "No application has a database or directory yet." }
        } @else {
            table .rows {
                thead { tr {
                    th { "Service" }
                    th { "State" }
                    th { "Last backup" }
                    th .wide { "Schedule" }
                    th .wide { "Last test restore" }
                } }
                tbody { @for (status, view, service) in rows { tr {
                    th scope="row" {
                        a href={ "/apps/" (view.id) "/data" } { (service.name) " of " (view.name) }
                        small { (view.workspace) }
                    }
                    td { (state(status.tone, &status.label)) }
                    td {
                        @if let Some(last) = service.last_backup() {
                            (time(last.at)) small { (ByteSize(last.size)) }
                        } @else {
                            "–"
                        }
                    }
                    td .wide {
                        @if let Some(plan) = service.plan {
                            "Every " (plan.hours) " h, last " (plan.keep) " kept"
                        } @else {
                            "Off"
                        }
                    }
                    td .wide { @if let Some(test) = service.tests.first() { (time(test.at)) } @else { "–" } }
                } } }
            }
        }
    }
}

fn backup_state(view: &ApplicationView, service: &ServiceView) -> Status {
    match view.failing_backups.iter().find(|failing| failing.service == service.name) {
        _ if service.missing.is_some() => Status::new(Tone::Bad, "Data missing"),
        Some(failing) if failing.failure.is_some() => Status::new(Tone::Bad, "Failed"),
        Some(_) => Status::new(Tone::Bad, "Overdue"),
        None if service.tests.iter().any(|test| test.failure.is_some()) => Status::new(Tone::Bad, "Test failed"),
        None if service.last_backup().is_none() => Status::new(Tone::Odd, "No backup"),
        None => Status::new(Tone::Good, "Backed up"),
    }
}

fn disk(node: &NodeDisk) -> Html {
    let percent = node.fill.percent();
    let tone = if node.fill.free < LOW_FREE_BYTES {
        Tone::Bad
    } else if percent > NEARLY_FULL_PERCENT {
        Tone::Odd
    } else {
        Tone::Good
    };
    let size_headings = ["Data", "Backups", "Releases", "Logs", "Build cache", "/tmp", "Unkept files", "Toolchains"];

    html! {
        section .card {
            div .head {
                h3 { a href={ "/machines/" (node.node) } { (node_name(node.node, &node.name)) } }
                @if node.failure.is_none() {
                    (state(tone, &format!("{percent}% full")))
                    span {
                        (ByteSize(node.fill.free).to_string()) " free; Paasmaker itself uses "
                        (ByteSize(node.platform).to_string()) ", and other programs "
                        (ByteSize(node.other_program_bytes()).to_string())
                    }
                }
            }
            @if let Some(reason) = &node.failure { p .trouble { "Could not measure the disk: " (sentence(reason)) } }
            @for entry in &node.large_entries { p { (sentence(&entry.describe())) } }
            @if !node.applications.is_empty() {
                table .rows {
                    thead { tr {
                        th { "Application" } th { "Total" }
                        @for heading in size_headings { th .wide { (heading) } }
                    } }
                    tbody { @for application in &node.applications { tr {
                        th scope="row" { (application.name) " " span .hint { (application.workspace) } }
                        td { (ByteSize(application.total()).to_string()) }
                        @for size in application.sizes() { td .wide { (ByteSize(size).to_string()) } }
                    } } }
                }
            }
        }
    }
}
