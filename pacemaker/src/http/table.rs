//! Every endpoint, once: one line for each resource.

use std::sync::LazyLock;

use axum::Json;
use axum::routing::get;
use common::api::cluster::DOCUMENT;
use serde_json::Value;

use super::{definitions, documents, previews, users};
use crate::http::endpoint::{Route, raw_route};
use crate::http::{
    account, applications, backup_files, backup_tables, backups, buckets, certificates, changes, clocks, cluster,
    cluster_backups, crons, disks, dns, domains, git, hostnames, imports, isolation, jobs, join, keep, log_drains,
    log_search, losses, moves, network, nodes, notifications, offers, openapi, packages, plans, problems, proofs,
    protection, read_only, recovery, registries, rehearsals, replicas, reports, repositories, routes, rules, runs,
    runtimes, second_factor, services, sessions, settings, ssh_keys, standby, statistics, tokens, upgrades, usage,
    user_tokens, why, workspaces,
};

/// All endpoints.
pub(crate) fn endpoints() -> Vec<Route> {
    let resources = [
        document_endpoints,
        cluster::endpoints,
        cluster_backups::endpoints,
        workspaces::endpoints,
        usage::endpoints,
        why::endpoints,
        problems::endpoints,
        proofs::endpoints,
        routes::endpoints,
        rules::endpoints,
        runtimes::endpoints,
        runs::endpoints,
        applications::endpoints,
        crons::endpoints,
        definitions::endpoints,
        previews::endpoints,
        documents::endpoints,
        domains::endpoints,
        keep::endpoints,
        log_drains::endpoints,
        registries::endpoints,
        git::endpoints,
        hostnames::endpoints,
        dns::endpoints,
        jobs::endpoints,
        log_search::endpoints,
        nodes::endpoints,
        moves::endpoints,
        notifications::endpoints,
        disks::endpoints,
        network::endpoints,
        isolation::endpoints,
        reports::endpoints,
        repositories::endpoints,
        join::endpoints,
        certificates::endpoints,
        clocks::endpoints,
        tokens::endpoints,
        user_tokens::endpoints,
        users::endpoints,
        sessions::endpoints,
        account::endpoints,
        second_factor::endpoints,
        ssh_keys::endpoints,
        services::endpoints,
        backups::endpoints,
        backup_files::endpoints,
        backup_tables::endpoints,
        imports::endpoints,
        upgrades::endpoints,
        buckets::endpoints,
        protection::endpoints,
        read_only::endpoints,
        recovery::endpoints,
        rehearsals::endpoints,
        standby::endpoints,
        losses::endpoints,
        settings::endpoints,
        statistics::endpoints,
        changes::endpoints,
        offers::endpoints,
        packages::endpoints,
        plans::endpoints,
        replicas::endpoints,
    ];
    resources.into_iter().flat_map(|endpoints| endpoints()).collect()
}

/// The endpoint of the OpenAPI document, which describes this table.
fn document_endpoints() -> Vec<Route> {
    vec![raw_route(&DOCUMENT, get(document))]
}

async fn document() -> Json<&'static Value> {
    static OPENAPI: LazyLock<Value> = LazyLock::new(|| openapi::build(endpoints()));
    Json(&OPENAPI)
}

#[cfg(test)]
mod tests {
    use pacemaker_views::protection::policy::Policy;

    #[test]
    fn every_endpoint_says_how_protection_applies() {
        for route in super::endpoints() {
            let method = route.declared.method;
            let path = route.declared.path;

            let policy = Policy::declared(method, path, route.declared.access);

            assert!(policy.is_some(), "list {method} {path} in `POLICIES`");
            let is_compared = policy == Some(Policy::Compared);
            assert_eq!(is_compared, route.declared.is_compared, "{method} {path}");
        }
    }
}
