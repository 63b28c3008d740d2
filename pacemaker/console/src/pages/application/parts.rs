//! The top of the overview: the address of an application, and a picture of its parts.

use std::collections::BTreeSet;

use common::api::InstanceTypeView;
use common::api::applications::ServiceView;
use common::api::data_copies::CopyKind;
use common::manifest::service::database;
use maud::{Markup, html};

use super::ApplicationPage;
use crate::fields::joined;
use crate::labels::{Tone, capitalized, count_running, current, state, time};
use crate::page::sentence;

pub(super) fn parts(app: &ApplicationPage) -> Markup {
    let view = &app.view;
    let types = current(view).map_or(&[][..], |version| &version.instance_types);
    html! {
        @if let Some(url) = view.urls.first() { p .address { a href=(url) rel="noreferrer" { (url) } } }
        @if let Some(condition) = view.condition.as_ref().filter(|one| one.state.is_problem()) { p .bad { (sentence(&condition.to_string())) } }
        @if !types.is_empty() {
            div .parts {
                section {
                    h2 { "Domains" }
                    @for url in &view.urls { a .box href=(app.path("/domains")) { (url.split('/').nth(2).unwrap_or(url)) } }
                    @if view.urls.is_empty() { small { "None" } }
                }
                section { h2 { "Processes" } @for one in types { (process(one)) } }
                section {
                    h2 { "Databases and files" }
                    @for service in &view.services { a .box href=(app.path("/services")) { (data(service)) } }
                    @if view.services.is_empty() { small { "None" } }
                }
            }
        }
    }
}

fn process(one: &InstanceTypeView) -> Markup {
    let running = count_running(one);
    let tone = match running {
        _ if one.quantity == 0 || one.instances.iter().any(|it| it.is_asleep) => Tone::Off,
        0 => Tone::Bad,
        _ if running < one.quantity => Tone::Odd,
        _ => Tone::Good,
    };
    let nodes = Vec::from_iter(
        one.instances
            .iter()
            .map(|it| it.node)
            .collect::<BTreeSet<_>>(),
    );
    html! {
        div .box {
            b { (one.name) } " " (state(tone, &format!("{running} of {}", one.quantity)))
            small {
                @if let Some(image) = &one.image { (image) " " }
                @if !nodes.is_empty() { "on node " (joined(&nodes, ", ")) }
            }
        }
    }
}

/// The kind of a service as people call it.
pub(super) fn title(service: &ServiceView) -> &str {
    let kind = service.kind.as_ref().unwrap_or(&service.plugin).as_str();
    let other = if kind == common::manifest::service::FILESYSTEM {
        "Files"
    } else {
        kind
    };
    database(kind).map_or(other, |database| database.title)
}

fn data(service: &ServiceView) -> Markup {
    let (live, copies): (Vec<_>, Vec<_>) = service
        .copies
        .iter()
        .partition(|copy| copy.kind == CopyKind::Live);
    html! {
        b { (service.name) } " " (title(service)) @if let Some(live) = live.first() { " " (live.location) }
        @if service.missing.is_some() { " " (state(Tone::Bad, "Data missing")) }
        @if let Some(copy) = copies.first() {
            small { (capitalized(&copy.name())) @if let Some(at) = copy.at { " of " (time(at)) } ", " (copy.location) }
        } @else if !live.is_empty() { small { "No copy yet" } }
    }
}
