//! The pages of an application, which share their heading and tabs.

mod access;
mod add_cron;
mod adding;
mod alerts;
mod configuration;
mod crons;
mod data;
mod domains;
mod export;
mod files;
mod logs;
mod more;
mod overview;
mod parts;
mod previews;
mod releases;
mod repository;
mod review;
mod services;
mod settings;
mod standby;
mod terminal;
mod timeline;

use std::sync::Arc;

use axum::Router;
use common::api::applications::VIEW;
use common::api::{ApplicationView, JobStarted, NoQuery};
use common::id::ApplicationId;
use common::rights::UserRole;
use maud::{Markup, html};

use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::labels::{app_status, state};
use crate::page::{FormResponse, Page, Section, redirect, tabs};
use crate::rights::Rights;

pub(super) fn routes() -> Router<Arc<Console>> {
    [
        overview::routes(),
        logs::routes(),
        releases::routes(),
        settings::routes(),
        services::routes(),
        domains::routes(),
        crons::routes(),
        add_cron::routes(),
        repository::routes(),
        configuration::routes(),
        access::routes(),
        data::routes(),
        files::routes(),
        terminal::routes(),
        more::routes(),
    ]
    .into_iter()
    .fold(Router::new(), Router::merge)
}

/// The tabs: path below that of the application, and label.
pub(super) const TABS: [(&str, &str); 12] = [
    ("", "Overview"),
    ("/logs", "Logs"),
    ("/releases", "Releases"),
    ("/settings", "Settings"),
    ("/configuration", "Configuration"),
    ("/access", "Access"),
    ("/services", "Services"),
    ("/domains", "Domains"),
    ("/crons", "Crons"),
    ("/repository", "Repository"),
    ("/terminal", "Terminal"),
    ("/more", "More"),
];

/// The tabs that have nothing for a viewer.
const DEVELOPER_TABS: [&str; 6] = [
    "/settings",
    "/configuration",
    "/access",
    "/repository",
    "/terminal",
    "/more",
];

/// The part of the manual that explains a tab.
pub(super) fn manual_of(tab: &str) -> &'static str {
    match tab {
        "" => "start/console.md#problems",
        "/logs" => "applications/logs.md",
        "/releases" => "applications/releases.md",
        "/settings" => "applications/settings.md",
        "/configuration" => "start/console.md#changing-an-application",
        "/access" => "applications/routing.md",
        "/terminal" => "start/console.md#the-terminal",
        "/services" => "data/services.md",
        "/domains" => "applications/domains.md#domains",
        "/crons" => "applications/crons.md",
        "/repository" => "applications/repositories.md#from-a-forge",
        "/more" => "applications/settings.md#running-a-command",
        _ => "start/console.md#pages",
    }
}

/// An application, and the visitor's rights.
struct ApplicationPage {
    view: ApplicationView,
    rights: Rights,
}

impl ApplicationPage {
    async fn of(visitor: &Visitor, id: ApplicationId) -> PageResult<Self> {
        let (view, rights) = tokio::join!(visitor.get(&VIEW, id, &NoQuery {}), visitor.rights());
        Ok(Self {
            view: view?,
            rights: rights?,
        })
    }

    fn may(&self, role: UserRole) -> bool {
        self.rights.in_application(role, &self.view)
    }

    /// True if the visitor may deploy, restart and change settings.
    fn may_change(&self) -> bool {
        self.may(UserRole::Developer)
    }

    /// The path of a page or form of the application.
    fn path(&self, rest: &str) -> String {
        format!("/apps/{}{rest}", self.view.id)
    }

    /// A page of the application, with heading and tabs.
    fn page(&self, tab: &str) -> Page {
        let name = TABS.iter().find(|(path, _)| *path == tab);
        let name = name.map_or("", |(_, name)| name);
        let title = format!("{name} · {}", self.view.name);
        Page::new(Section::Applications, title)
            .with_manual(manual_of(tab))
            .live("head", self.head(tab))
    }

    fn head(&self, tab: &str) -> Markup {
        let view = &self.view;
        let (tone, words) = app_status(view);
        let shown = TABS
            .into_iter()
            .filter(|(path, _)| self.may_change() || !DEVELOPER_TABS.contains(path));
        html! {
            div .head {
                h1 { (view.name) }
                (state(tone, &words))
                @if let Some(job) = view.job { a href={ "/jobs/" (job) } { "View progress" } }
                span .space {}
                div .actions {
                    @for url in view.urls.iter().take(1) { a .button href=(url) rel="noreferrer" { "Open" } }
                    @if self.may_change() && view.current.is_some() {
                        form method="post" action=(self.path("/restart")) { button { "Restart" } }
                    }
                }
            }
            (tabs("Application", shown.map(|(path, name)| (self.path(path), name)), &self.path(tab)))
        }
    }
}

/// Redirects to the page of a job.
fn redirect_to_job(started: &JobStarted) -> PageResult<FormResponse> {
    redirect(format!("/jobs/{}", started.job))
}
