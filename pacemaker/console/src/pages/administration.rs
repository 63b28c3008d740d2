//! The settings of the cluster and of its workspaces, with one file for each tab.

mod backups;
mod certificates;
mod dns;
mod notifications;
mod recovery;
mod usage;
mod workspaces;

use std::sync::Arc;

use axum::Router;
use common::api::{NoQuery, buckets, cluster};
use common::rights::UserRole;
use maud::{Html, html};

use crate::Console;
use crate::api_calls::Visitor;
use crate::page::{Page, Section, tabs};
use crate::rights::Rights;

/// The tab with certificates and DNS providers.
const CERTIFICATES_PATH: &str = "/admin/certificates";

/// The tabs: path, label, and the part of the manual. The last two are for administrators.
const TABS: [(&str, &str, &str); 6] = [
    ("/admin/notifications", "Notifications", "operations/notifications.md"),
    ("/admin/workspaces", "Workspaces", "operations/workspaces.md"),
    ("/admin/usage", "Usage", "operations/workspaces.md"),
    ("/admin/recovery", "Recovery", "data/proofs.md#the-report"),
    ("/admin/backups", "Backup bucket", "data/backups.md#backups-in-a-bucket"),
    ("/admin/certificates", "Domain and certificates", "applications/domains.md"),
];

/// The endings of hostnames that a cluster has until it gets its own domain.
const PROVISIONAL_HOSTNAMES: [&str; 3] = ["localhost", ".sslip.io", ".nip.io"];

pub(super) fn routes() -> Router<Arc<Console>> {
    [
        notifications::routes(),
        workspaces::routes(),
        usage::routes(),
        recovery::routes(),
        backups::routes(),
        certificates::routes(),
    ]
    .into_iter()
    .fold(Router::new(), Router::merge)
}

/// The page of a tab, with the heading.
fn frame(rights: &Rights, path: &str) -> Page {
    let (_, title, manual) = TABS.into_iter().find(|(tab_path, ..)| *tab_path == path).unwrap_or(TABS[0]);
    let tab_count = if rights.everywhere(UserRole::Admin) { 6 } else { 4 };
    let links = TABS.into_iter().take(tab_count).map(|(path, label, _)| (path.to_owned(), label));

    Page::new(Section::Administration, title)
        .with_manual(manual)
        .part(html! { div .head { h1 { "Administration" } } (tabs("Administration", links, path)) })
}

/// The remaining setup steps of a new cluster, for administrators.
pub(super) async fn next_steps(visitor: &Visitor, rights: &Rights) -> Html {
    if !rights.everywhere(UserRole::Admin) {
        return html! {};
    }

    let (cluster, bucket, channels) = tokio::join!(
        visitor.get(&cluster::VIEW, (), &NoQuery {}),
        visitor.get(&buckets::BUCKET, (), &NoQuery {}),
        visitor.get(&common::api::notifications::LIST, (), &NoQuery {}),
    );

    let is_provisional = |hostname: &str| PROVISIONAL_HOSTNAMES.iter().any(|end| hostname.ends_with(end));
    let steps = [
        (
            cluster.is_ok_and(|cluster| is_provisional(&cluster.hostname)),
            "/admin/certificates",
            "Give the cluster your domain",
        ),
        (bucket.is_ok_and(|bucket| bucket.url.is_none()), "/admin/backups", "Keep backups outside the cluster"),
        (channels.is_ok_and(|channels| channels.is_empty()), "/admin/notifications", "Get notified of problems"),
    ];

    html! {
        @if steps.iter().any(|(is_open, ..)| *is_open) {
            section .card .below {
                h2 { "Left to set up" }
                ul {
                    @for (_, path, text) in steps.iter().filter(|(is_open, ..)| *is_open) {
                        li { a href=(path) { (text) } }
                    }
                }
            }
        }
    }
}
