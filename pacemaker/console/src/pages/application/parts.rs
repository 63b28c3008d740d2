//! The top of the overview: a picture of an application's parts.

use std::collections::BTreeSet;

use common::api::InstanceTypeView;
use common::api::applications::ServiceView;
use common::manifest::service::database;
use maud::{Html, html};

use super::ApplicationPage;
use super::test_restores::failure_mark;
use crate::fields::joined;
use crate::icons::{icon, release_icon, service_icon};
use crate::labels::{Tone, current, state, time, type_state, wrapping};

pub(super) fn parts(app: &ApplicationPage) -> Html {
    let view = &app.view;
    let types = current(view).map_or(&[][..], |version| &version.instance_types);

    html! {
        @if !types.is_empty() {
            div .parts {
                section {
                    h2 { "Domains" }
                    @for url in &view.urls {
                        a .box href=(url) rel="noreferrer" {
                            (icon("domain"))
                            div { b { (wrapping(url.split('/').nth(2).unwrap_or(url))) } }
                        }
                    }
                    @if view.urls.is_empty() { small { "None" } }
                }
                section {
                    h2 { "Processes" }
                    @for instance_type in types {
                        div .box { (release_icon(current(view))) div { (process(instance_type)) } }
                    }
                }
                section {
                    h2 { "Databases and files" }
                    @for service in &view.services {
                        a .box href=(app.path("/data")) { (service_icon(service)) div { (data(service)) } }
                    }
                    @if view.services.is_empty() { small { "None" } }
                }
            }
        }
    }
}

fn process(instance_type: &InstanceTypeView) -> Html {
    let nodes = Vec::from_iter(instance_type.instances.iter().map(|instance| instance.node).collect::<BTreeSet<_>>());
    html! {
        b { (instance_type.name) } " " (type_state(instance_type))
        small {
            @if let Some(image) = &instance_type.image { (image.split('@').next().unwrap_or(image)) " " }
            @if !nodes.is_empty() { "On node " (joined(&nodes, ", ")) }
        }
    }
}

/// The kind of a service as people call it.
pub(super) fn title(service: &ServiceView) -> &str {
    let kind = service.kind.as_ref().unwrap_or(&service.plugin).as_str();
    let fallback = if kind == common::manifest::service::FILESYSTEM { "Files" } else { kind };
    database(kind).map_or(fallback, |database| database.title)
}

fn data(service: &ServiceView) -> Html {
    html! {
        b { (service.name) } " " span .hint { (title(service)) }
        @if service.missing.is_some() { " " (state(Tone::Bad, "Data missing")) }
        small { (last_backup(service)) }
    }
}

/// The time of a service's newest backup, and whether a test has restored it.
pub(super) fn last_backup(service: &ServiceView) -> Html {
    let Some(last) = service.last_backup() else {
        return html! { @if service.belongs_to.is_none() { "No backup yet" } };
    };

    let is_tested = service.tests.iter().any(|test| test.backup == last.number && test.failure.is_none());
    html! {
        "Last backup " (time(last.data_time()))
        @if let Some(mark) = failure_mark(service, last.number) { " " (mark) } @else if is_tested { ", tested" }
    }
}
