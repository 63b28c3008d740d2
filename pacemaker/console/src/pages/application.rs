//! The pages of an application, which share their heading and tabs.

mod access;
mod add_cron;
mod adding;
mod alerts;
mod configuration;
mod crons;
mod data;
mod deployments;
mod domains;
mod export;
mod files;
mod job;
mod log_drains;
mod logs;
mod more;
mod overview;
mod parts;
mod previews;
mod protection;
mod repository;
mod run;
mod services;
mod standby;
mod terminal;
mod timeline;
mod variables;

use std::sync::Arc;

use axum::Router;
use axum::extract::Path;
use axum::response::Redirect;
use axum::routing::{MethodRouter, get};
use common::api::applications::VIEW;
use common::api::{ApplicationView, JobStarted, NoQuery, VersionState};
use common::id::ApplicationId;
use common::rights::UserRole::{self, Developer, Viewer};
use maud::{Markup, html};

use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, menu};
use crate::icons::release_icon;
use crate::labels::{app_status, current, state};
use crate::page::{FormResponse, Page, Section, redirect, tabs};
use crate::rights::Rights;

pub(super) fn routes() -> Router<Arc<Console>> {
    [
        overview::routes(),
        logs::routes(),
        deployments::routes(),
        job::routes(),
        log_drains::routes(),
        variables::routes(),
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
        protection::routes(),
        more::routes(),
    ]
    .into_iter()
    .fold(Router::new(), Router::merge)
}

/// A page that a menu leads to: its path below that of the application, its label, the role that has something to do
/// there, and the part of the manual that explains it.
type Tab = (&'static str, &'static str, UserRole, &'static str);

/// The tabs before Settings.
#[rustfmt::skip]
pub(super) const TABS: [Tab; 6] = [
    ("", "Overview", Viewer, "start/console.md#problems"),
    ("/deployments", "Deployments", Viewer, "applications/releases.md"),
    ("/logs", "Logs", Viewer, "applications/logs.md"),
    ("/variables", "Variables", Developer, "applications/settings.md"),
    ("/data", "Data", Viewer, "data/services.md"),
    ("/terminal", "Terminal", Developer, "start/console.md#the-terminal"),
];

/// The pages of the tab Settings.
#[rustfmt::skip]
pub(super) const SETTINGS: [Tab; 8] = [
    ("/configuration", "Processes", Developer, "start/console.md#changing-an-application"),
    ("/domains", "Domains", Viewer, "applications/domains.md#domains"),
    ("/access", "Access", Developer, "applications/routing.md"),
    ("/crons", "Crons", Viewer, "applications/crons.md"),
    ("/repository", "Repository", Developer, "applications/repositories.md#from-a-forge"),
    ("/log-drains", "Log drains", Developer, "applications/logs.md"),
    ("/protection", "Protection", Developer, "operations/protection.md"),
    ("/more", "Publish and delete", Developer, "start/console.md#pages"),
];

/// Leads from an earlier address of a tab to its present one.
fn moved_to(tab: &'static str) -> MethodRouter<Arc<Console>> {
    get(move |Path(id): Path<ApplicationId>| async move { Redirect::to(&format!("/apps/{id}{tab}")) })
}

/// An application, and the visitor's rights.
struct ApplicationPage {
    view: ApplicationView,
    rights: Rights,
}

impl ApplicationPage {
    async fn of(visitor: &Visitor, id: ApplicationId) -> PageResult<Self> {
        let (view, rights) = tokio::join!(visitor.get(&VIEW, id, &NoQuery {}), visitor.rights());
        Ok(Self { view: view?, rights: rights? })
    }

    fn may(&self, role: UserRole) -> bool {
        self.rights.in_application(role, &self.view)
    }

    /// True if the visitor may deploy, restart and change settings.
    fn may_change(&self) -> bool {
        self.may(Developer)
    }

    /// True if a first release was built but is not live, so that it can start again with other settings.
    fn can_retry(&self) -> bool {
        let newest = self.view.versions.first();
        let is_built = newest.is_some_and(|newest| newest.state != VersionState::New);
        is_built && self.view.current.is_none() && self.view.job.is_none()
    }

    /// The path of a page or form of the application.
    fn path(&self, rest: &str) -> String {
        format!("/apps/{}{rest}", self.view.id)
    }

    /// A page of the application, with heading and tabs.
    fn page(&self, tab: &str) -> Page {
        let found = TABS.iter().chain(&SETTINGS).find(|(path, ..)| *path == tab);
        self.titled_page(tab, found.map_or("", |(_, label, ..)| label))
    }

    /// The same for a page below a tab.
    fn titled_page(&self, tab: &str, title: &str) -> Page {
        let found = TABS.iter().chain(&SETTINGS).find(|(path, ..)| *path == tab);
        let links = |all: &[Tab]| {
            let shown = all.iter().filter(|(_, _, role, _)| self.may(*role));
            Vec::from_iter(shown.map(|(path, label, ..)| (self.path(path), *label)))
        };
        let (mut main, settings) = (links(&TABS), links(&SETTINGS));
        let first_setting = settings.first().map(|(path, _)| path.clone()).unwrap_or_default();
        let is_setting = SETTINGS.iter().any(|(path, ..)| *path == tab);
        let current = if is_setting { first_setting.clone() } else { self.path(tab) };
        main.push((first_setting, "Settings"));
        Page::new(Section::Applications, format!("{title} · {}", self.view.name))
            .with_manual(found.unwrap_or(&TABS[0]).3)
            .live(
                "head",
                html! {
                    (self.head())
                    (tabs("Application", main, &current))
                    @if is_setting { div .sections { (tabs("Settings", settings, &self.path(tab))) } }
                },
            )
    }

    fn head(&self) -> Markup {
        let view = &self.view;
        let (tone, words) = app_status(view);
        let rare = html! {
            @if view.current.is_some() && view.stopped.is_none() {
                (action(&self.path("/restart"), "Restart", "", &[]))
                (action(&self.path("/stop"), "Stop", &format!("Stop all instances and crons of {}? It keeps its data.", view.name), &[]))
            }
        };
        html! {
            div .head {
                span .symbol { (release_icon(current(view).or_else(|| view.versions.first()))) }
                h1 { (view.name) }
                (state(tone, &words))
                @if let Some(job) = view.job { a .progress href={ "/jobs/" (job) } { "View progress" } }
                span .space {}
                div .actions {
                    @for url in view.urls.iter().take(1) { a .button href=(url) rel="noreferrer" { "Open" } }
                    @if self.may_change() {
                        @if view.stopped.is_some() { form method="post" action=(self.path("/start")) { button { "Start" } } }
                        @if self.can_retry() { form method="post" action=(self.path("/restart")) { button { "Try again" } } }
                        a .button .main href=(self.path("/deploy")) { "Deploy" }
                        (menu(&view.name, &rare))
                    }
                }
            }
        }
    }
}

/// Redirects to the page of a job.
fn redirect_to_job(started: &JobStarted) -> PageResult<FormResponse> {
    redirect(format!("/jobs/{}", started.job))
}
