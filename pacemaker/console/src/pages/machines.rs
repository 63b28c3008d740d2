//! The nodes of the cluster, their load and instances, and the cluster's problems.

mod outage;

use std::sync::Arc;

use axum::Router;
use common::api::applications::LIST as APPLICATIONS;
use common::api::background::AwaitedWorker;
use common::api::cluster::VIEW as CLUSTER;
use common::api::nodes::{DELETE, DRAIN, LIST, NodeOutage, NodeRemoval, STOP_WORKERS, StoredData, UNDRAIN, VIEW};
use common::api::statistics::{NODES, NodePoint, NodeSeries, StatisticsQuery};
use common::api::{ApplicationFilter, ApplicationView, NoQuery, NodeEntry};
use common::id::NodeId;
use common::instance::InstanceState;
use common::node::{Node, NodeState};
use common::rights::UserRole;
use common::size::ByteSize;
use common::time::{Span, Timestamp};
use maud::{Html, html};

use self::outage::{only_copies, outage_box};
use crate::api_calls::{PageResult, Visitor};
use crate::full_disks::FullDisk;
use crate::graph::{Line, TimeAxis, Unit, fitted, graph, sparkline};
use crate::labels::{Tone, capitalized, milli, node_name, state, time, variant_label};
use crate::page::{FormResponse, Page, Section, confirmation, form, page, redirect, sentence};
use crate::{Console, problems};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/machines", page(list))
        .route("/machines/{node}", page(show))
        .route("/machines/{node}/drain", form(drain))
        .route("/machines/{node}/undrain", form(undrain))
        .route("/machines/{node}/stop-workers", form(stop_workers))
        .route("/machines/{node}/remove", form(remove))
}

const LAST_HOUR_QUERY: StatisticsQuery =
    StatisticsQuery { application: None, last: Some(3600), step: Some(60), by: None };

async fn list(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    let (nodes, statistics, status, cluster) = tokio::join!(
        visitor.get(&LIST, (), &NoQuery {}),
        visitor.best_effort(visitor.get(&NODES, (), &LAST_HOUR_QUERY)),
        problems::load_status(&visitor),
        visitor.get(&CLUSTER, (), &NoQuery {}),
    );
    let nodes = nodes?;
    let (problems, advice, outdated) =
        status.map(|status| (status.problems, status.advice, status.outdated)).unwrap_or_default();
    let all_series = statistics.map(|statistics| statistics.nodes).unwrap_or_default();
    let series_of = |node: NodeId| all_series.iter().find(|series| series.node == node);
    let leader = cluster.ok().and_then(|cluster| cluster.leader);

    let node_table = html! {
        table .rows {
            thead { tr {
                th { "Node" } th { "State" } th .wide { "CPU" } th .wide { "Used memory" } th { "Free disk" }
            } }
            tbody { @for entry in &nodes { (row(entry, series_of(entry.node.id), leader)) } }
        }
    };
    let outdated_list = html! {
        @if !outdated.is_empty() { h2 .below { "Out of date" } }
        @for item in &outdated {
            p { b { (item.subject) } ": " (sentence(&item.reason)) br; code data-copy { (item.command) } }
        }
    };
    let how_to_add = html! {
        details .below {
            summary { "Add a node" }
            p {
                "This needs a terminal with SSH access to the new machine: "
                code data-copy { "pm up --add USER@HOST" }
            }
        }
    };

    Ok(Page::new(Section::Machines, "Nodes")
        .part(html! { div .head { h1 { "Nodes" } } })
        .live("problems", problem_boxes(&nodes, &problems, &advice))
        .live("machines", node_table)
        .live("outdated", outdated_list)
        .part(how_to_add))
}

/// A box for each node that is down, then the cluster's other problems, and then its advice in gray.
fn problem_boxes(nodes: &[NodeEntry], all_problems: &[String], advice: &[String]) -> Html {
    let incidents = problems::incidents(all_problems, advice);
    let outages: Vec<_> = nodes.iter().filter_map(|entry| Some((&entry.node, entry.outage.as_ref()?))).collect();
    let has_box = |problem: &str| outages.iter().any(|(node, _)| problem.starts_with(&NodeOutage::headline(node)));

    html! {
        @for &(node, outage) in &outages {
            @let button = html! { a .button href={ "/machines/" (node.id) } { "View node " (node.id) } };
            (outage_box(node, outage, &button))
        }
        @for problem in &incidents { @if !has_box(problem) { p .trouble { (sentence(problem)) } } }
        @for text in advice { p .advice { b { "Advice: " } (sentence(text)) } }
    }
}

fn row(entry: &NodeEntry, series: Option<&NodeSeries>, leader: Option<NodeId>) -> Html {
    let node = &entry.node;
    let newest = series.and_then(|series| series.points.last());
    let roles: Vec<String> = node.description.roles.iter().map(variant_label).collect();

    html! {
        tr {
            th scope="row" {
                a .row href={ "/machines/" (node.id) } { (node_name(node.id, &node.description.name)) }
                small { (roles.join(", ")) @if leader == Some(node.id) { ", leader" } }
            }
            td { (node_state(node.state)) (disk_mark(series)) }
            @match (series, newest) {
                (Some(series), Some(point)) => {
                    td .wide {
                        (sparkline(&cpu(series), "CPU in the last hour"))
                        span .figure { (milli(point.cpu_milli.unwrap_or(0))) " of " (milli(series.cores_milli)) }
                    }
                    td .wide { (ByteSize(point.memory)) " of " (ByteSize(series.memory_size)) }
                    td { (ByteSize(point.disk_free)) small .figure { "of " (ByteSize(series.disk_size)) } }
                }
                _ => { td .wide { "–" } td .wide { "–" } td { "–" } }
            }
        }
    }
}

fn node_state(node: NodeState) -> Html {
    let tone = match node {
        NodeState::Active => Tone::Good,
        NodeState::Draining => Tone::Busy,
        NodeState::Down => Tone::Bad,
        NodeState::Stopped => Tone::Off,
    };
    state(tone, &variant_label(&node))
}

fn disk_mark(series: Option<&NodeSeries>) -> Html {
    html! { @if let Some(disk) = series.and_then(FullDisk::of) { " " (disk.mark()) } }
}

fn cpu(series: &NodeSeries) -> Vec<Option<u64>> {
    series.points.iter().map(|point| point.cpu_milli).collect()
}

async fn show(visitor: Visitor, id: NodeId, _: NoQuery) -> PageResult<Page> {
    let filter = ApplicationFilter::default();
    let (view, statistics, applications, rights) = tokio::join!(
        visitor.get(&VIEW, id, &NoQuery {}),
        visitor.best_effort(visitor.get(&NODES, (), &LAST_HOUR_QUERY)),
        visitor.get(&APPLICATIONS, (), &filter),
        visitor.rights(),
    );
    let view = view?;
    let applications = applications?;
    let rights = rights?;

    let all_series = statistics.map(|statistics| statistics.nodes).unwrap_or_default();
    let series = all_series.iter().find(|series| series.node == id);
    let node = &view.node;
    let limitations = view.isolation.iter().flat_map(|isolation| &isolation.lacks);

    let name = node_name(id, &node.description.name);
    let controls = html! { @if rights.everywhere(UserRole::Operator) { (action_form(id, node.state, &view.data)) } };

    let summary = html! {
        div .head {
            h1 { (name) }
            (node_state(node.state))
            (disk_mark(series))
            span .space {}
            @if view.outage.is_none() { (controls) }
        }
        @if let Some(outage) = &view.outage { (outage_box(node, outage, &controls)) }
        dl .facts {
            dt { "Address" } dd { (common::network::list(node.visitor_addresses())) }
            dt { "Address for peers" } dd { (node.description.address) }
            @if let Some(protocol) = &view.protocol { dt { "Protocol version" } dd { (protocol) } }
            @if let Some(expires) = view.certificate_expires { dt { "Certificate expires" } dd { (time(expires)) } }
        }
        @if view.outage.is_none() { (only_copies(&view.data)) }
        @for worker in &view.finishing {
            p .note { (sentence(&format!("{} is finishing its work", worker.describe()))) }
        }
        @if rights.everywhere(UserRole::Operator) { (stop_workers_form(id, &view.finishing)) }
        @for limitation in limitations { p .note { (sentence(limitation)) } }
    };

    Ok(Page::new(Section::Machines, name)
        .live("machine", summary)
        .live("graphs", graphs(series))
        .live("instances", instances(node, &applications)))
}

/// The form that ends the wait for a node's finishing workers, if it has any.
fn stop_workers_form(id: NodeId, workers: &[AwaitedWorker]) -> Html {
    html! {
        @if !workers.is_empty() {
            form method="post" action=(format!("/machines/{id}/stop-workers")) {
                (confirmation("Kill these workers unless they finish within 30 seconds? Their tasks are interrupted."))
                button .danger { "Stop waiting" }
            }
        }
    }
}

/// The form that drains a node, returns it to service or removes it. `data` is what only this node has.
fn action_form(id: NodeId, state: NodeState, data: &[StoredData]) -> Html {
    let path = |rest: &str| format!("/machines/{id}/{rest}");
    html! {
        @match state {
            NodeState::Draining => form method="post" action=(path("undrain")) { button { "Return to service" } },
            NodeState::Active => form method="post" action=(path("drain")) {
                (confirmation("Move all instances to other nodes? Services with data on this node stay."))
                button { "Drain" }
            },
            NodeState::Down | NodeState::Stopped => form method="post" action=(path("remove")) {
                @if data.is_empty() {
                    (confirmation("Remove this node? To come back, it has to join the cluster again."))
                } @else {
                    (confirmation(
                        "Remove this node and lose the data that only it has? Applications that use this \
                         data stay down until you restore a backup.",
                    ))
                    input type="hidden" name="lose_data" value="true";
                }
                button .danger { "Remove" }
            },
        }
    }
}

fn graphs(series: Option<&NodeSeries>) -> Html {
    let points = series.map(|series| series.points.as_slice()).unwrap_or_default();
    let points = fitted(points, |point| point.cpu_milli.is_some());
    let line = |value: fn(&NodePoint) -> Option<u64>| {
        [Line { name: "", class: "first", values: points.iter().map(value).collect() }]
    };
    // A node that does not respond has no points at all.
    let seconds = if points.is_empty() {
        LAST_HOUR_QUERY.last.unwrap_or_default()
    } else {
        LAST_HOUR_QUERY.step.unwrap_or_default() * points.len().saturating_sub(1) as u64
    };
    let axis = TimeAxis { from: Timestamp::default(), length: Span::seconds(seconds), releases: Vec::new() };

    html! {
        div .graphs {
            (graph("CPU", &axis, &line(|point| point.cpu_milli), Unit::decimal(milli)))
            (graph("Memory", &axis, &line(|point| point.cpu_milli.and(Some(point.memory))), Unit::BYTES))
            (graph("Free disk", &axis, &line(|point| point.cpu_milli.and(Some(point.disk_free))), Unit::BYTES))
        }
    }
}

fn instances(node: &Node, applications: &[ApplicationView]) -> Html {
    let id = node.id;
    let mut on_node = Vec::new();
    for view in applications {
        for instance_type in view.versions.iter().flat_map(|version| &version.instance_types) {
            let instances = instance_type
                .instances
                .iter()
                .filter(|instance| instance.node == id && instance.state != InstanceState::Stopped);
            on_node.extend(instances.map(|instance| (view, instance_type, instance)));
        }
    }

    html! {
        h2 { "Instances" }
        @if node.state == NodeState::Draining && !on_node.is_empty() {
            p .note { "This node is being drained: each instance moves as soon as another node can take it." }
        }
        @if on_node.is_empty() {
            p .empty { "No instances." }
        } @else {
            table .rows { tbody { @for (view, instance_type, instance) in on_node {
                tr {
                    th scope="row" { a href={ "/apps/" (view.id) } { (view.name) } }
                    td { (instance_type.name) "." (instance.id) }
                    td { (capitalized(&variant_label(&instance.state))) }
                    td .wide { (time(instance.since)) }
                }
            } } }
        }
    }
}

async fn drain(visitor: Visitor, id: NodeId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&DRAIN, id, &()).await?;
    redirect(format!("/machines/{id}"))
}

async fn stop_workers(visitor: Visitor, id: NodeId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&STOP_WORKERS, id, &()).await?;
    redirect(format!("/machines/{id}"))
}

async fn undrain(visitor: Visitor, id: NodeId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&UNDRAIN, id, &()).await?;
    redirect(format!("/machines/{id}"))
}

async fn remove(visitor: Visitor, id: NodeId, removal: NodeRemoval) -> PageResult<FormResponse> {
    visitor.remove(&DELETE, id, &removal).await?;
    redirect("/machines")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standing_advice_is_not_shown_as_an_incident() {
        let problems = ["Use a bucket.", "`shop`: The last backup failed."].map(str::to_owned);

        let boxes = problem_boxes(&[], &problems, &problems[..1]).into_string();

        let incident = r#"<p class="trouble"><code>shop</code>: The last backup failed.</p>"#;
        let advice = r#"<p class="advice"><b>Advice: </b>Use a bucket.</p>"#;
        assert_eq!(boxes, format!("{incident}{advice}"));
    }

    #[test]
    fn graphs_of_a_dead_node_cover_the_last_hour() {
        let markup = graphs(None).into_string();

        assert!(markup.contains("60m ago") && markup.contains("no data"), "{markup}");
    }
}
