//! A compose file as one application: its services become types with images, and its databases services of the cluster.

use common::application::image::is_http_port;
use common::manifest::tree::Node;
use serde_json::json;

use super::super::draft::{Draft, Process, label};
use super::super::{Source, Unknown, check_names};
use super::service::Service;
use super::variables::Variables;
use super::{databases, load, services_of};

/// The draft for the compose file of a project.
pub(in super::super) fn draft(name: &str, source: &Source<'_>) -> Result<Draft, Unknown> {
    let (file, root) =
        load(source).ok_or_else(|| Unknown("there is no compose file".to_owned()))?;
    let root = root.map_err(Unknown)?;
    if let Some(entry) = root.entry("include") {
        return Err(Unknown(format!(
            "{file}:{}: `include` is not supported: {MERGE}",
            entry.position.line
        )));
    }
    let mut draft = Draft::new(name);
    let variables = Variables::read(source)?;
    let mut services = Vec::new();
    for entry in services_of(&root) {
        let service = Service::read(file, entry, source, &variables)?;
        if service
            .node
            .get("profiles")
            .is_some_and(|list| !list.items().is_empty())
        {
            draft.notice(format!(
                "{}: `{}` is left out, because it has `profiles`",
                service.cause, entry.key
            ));
        } else {
            services.push(service);
        }
    }
    let (servers, services): (Vec<_>, Vec<_>) = services
        .into_iter()
        .partition(|one| databases::plugin(one).is_some());
    databases::add(&servers, &services, &mut draft)?;
    for service in &services {
        let mut process = service.process(&root, &mut draft)?;
        connect(service, &services, &mut process, &mut draft)?;
        draft.processes.push(process);
    }
    for service in &services {
        service.shield_variables(&mut draft);
    }
    if draft.processes.is_empty() {
        return Err(Unknown(format!(
            "{file} has no service to run, apart from databases"
        )));
    }
    // Commands run in the first type by default.
    draft
        .processes
        .sort_by_key(|process| (process.is_worker, process.keys.contains_key("public")));
    for other in source
        .paths
        .iter()
        .filter(|path| path.contains("compose.override.") && !path.contains('/'))
    {
        draft.notice(format!(
            "{other} is not read, because it is usually for development"
        ));
    }
    check_names(&draft)?;
    Ok(draft)
}

/// The advice for files that consist of several.
pub(super) const MERGE: &str = "`docker compose config` prints everything as one file";

/// Decides whether a type is public, private, a worker or a release command, and what it waits for.
fn connect(
    service: &Service<'_>,
    all: &[Service<'_>],
    process: &mut Process,
    draft: &mut Draft,
) -> Result<(), Unknown> {
    let others = || all.iter().filter(|other| other.name != service.name);
    if others()
        .any(|other| other.condition_for(service.name) == Some("service_completed_successfully"))
    {
        if let Some(first) = draft.release_type.replace(process.name.clone()) {
            let reason = format!(
                "{}: `{first}` and `{}` must both complete first, but only one can",
                service.cause, service.name
            );
            return Err(Unknown(reason + ": join their commands"));
        }
        (process.is_worker, process.quantity) = (true, Some(0));
        return Ok(());
    }
    let published = service.ports("ports");
    let public = published
        .iter()
        .copied()
        .min_by_key(|port| (!is_http_port(*port), *port != 80))
        .filter(|port| is_http_port(*port) && may_be_public(service, all));
    let mentions: Vec<Option<u16>> = others().flat_map(|other| other.mentions(service)).collect();
    let port = public.or_else(|| {
        mentions
            .iter()
            .copied()
            .flatten()
            .chain(service.ports("expose"))
            .chain(published.clone())
            .next()
    });
    let port = port.or_else(|| service.value("PORT")?.parse().ok());
    // Behind a proxy of its own, which is configured by labels, a service publishes no port.
    let is_public =
        public.is_some() || service.has_proxy_labels() || all.len() == 1 && published.is_empty();
    let is_dependency = others().any(|other| other.condition_for(service.name).is_some());
    let is_twin = service.node.get("command").is_some()
        && others().any(|other| other.origin() == service.origin());
    process.is_worker =
        !is_public && port.is_none() && mentions.is_empty() && (is_twin || !is_dependency);
    if !process.is_worker {
        process.keys.extend(port.map(|port| ("port", port.into())));
        process
            .keys
            .extend((!is_public).then_some(("public", false.into())));
    }
    for other in published.iter().filter(|other| Some(**other) != public) {
        draft.notice(format!(
            "{}: port {other} of `{}` is not reachable from outside: each type has one public port, which serves HTTP and is not only for 127.0.0.1",
            service.cause, service.name
        ));
    }
    let after: Vec<String> = others()
        .filter(|other| service.condition_for(other.name).is_some())
        .map(|other| label(other.name))
        .collect();
    let aliases: Vec<String> = service
        .names()
        .into_iter()
        .filter(|name| *name != process.name)
        .collect();
    for (key, names) in [("after", after), ("aliases", aliases)] {
        process
            .keys
            .extend((!names.is_empty()).then(|| (key, json!(names))));
    }
    Ok(())
}

/// False for a service that publishes its ports only to the machine, such as a search server or an administration tool.
/// If no service publishes more, they were behind a proxy, and the first one that no other waits for is the site.
fn may_be_public(service: &Service<'_>, all: &[Service<'_>]) -> bool {
    let sites = || {
        all.iter()
            .filter(|one| one.ports("ports").into_iter().any(is_http_port))
    };
    let is_needed =
        |one: &Service<'_>| sites().any(|other| other.condition_for(one.name).is_some());
    !service.is_local()
        || sites().all(Service::is_local)
            && sites()
                .find(|one| !is_needed(one))
                .is_some_and(|first| first.name == service.name)
}

/// The texts of a list, the keys of a mapping, or a single text.
pub(super) fn names_in(node: Option<&Node>) -> Vec<&str> {
    let node = node.into_iter();
    let names = node.flat_map(|node| {
        let keys = node.entries().iter().map(|entry| entry.key.as_str());
        node.items()
            .iter()
            .filter_map(|item| item.text())
            .chain(keys)
            .chain(node.text())
    });
    names.collect()
}
