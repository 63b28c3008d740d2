//! The pages of an application, which share their heading and tabs.

mod access;
mod activity;
mod adding;
mod alerts;
mod background;
mod configuration;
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
mod recovery;
mod rehearsal;
mod repository;
mod run;
mod services;
mod standby;
mod terminal;
mod test_restores;
mod timeline;
mod variables;

use std::sync::Arc;

use axum::Router;
use axum::extract::Path;
use axum::response::Redirect;
use axum::routing::{MethodRouter, get};
use common::api::application_problems::{ApplicationProblem, OF_APPLICATION};
use common::api::applications::VIEW;
use common::api::{ApplicationView, JobStarted, NoQuery, VersionState};
use common::id::ApplicationId;
use common::rights::UserRole::{self, Developer, Viewer};
use maud::{Html, html};

use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, menu};
use crate::icons::release_icon;
use crate::labels::{Status, app_status, current, state};
use crate::page::{FormResponse, Page, Section, redirect, tabs};
use crate::rights::Rights;

pub(super) fn routes() -> Router<Arc<Console>> {
    [
        overview::routes(),
        logs::routes(),
        deployments::routes(),
        job::routes(),
        rehearsal::routes(),
        recovery::routes(),
        log_drains::routes(),
        variables::routes(),
        services::routes(),
        domains::routes(),
        background::routes(),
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

/// A page that a menu links to.
pub(super) struct Tab {
    /// The tab's path, relative to the application's path.
    path: &'static str,
    label: &'static str,
    /// The role that has something to do on the page.
    role: UserRole,
    /// The part of the manual that explains the page.
    pub(super) manual: &'static str,
}

impl Tab {
    const fn new(path: &'static str, label: &'static str, role: UserRole, manual: &'static str) -> Self {
        Self { path, label, role, manual }
    }
}

/// The tabs before Settings.
#[rustfmt::skip]
pub(super) const TABS: [Tab; 7] = [
    Tab::new("", "Overview", Viewer, "start/console.md#problems"),
    Tab::new("/deployments", "Deployments", Viewer, "applications/releases.md"),
    Tab::new("/logs", "Logs", Viewer, "applications/logs.md"),
    Tab::new("/variables", "Variables", Developer, "applications/settings.md"),
    Tab::new("/data", "Data", Viewer, "data/services.md"),
    Tab::new("/background", "Workers and crons", Viewer, "start/console.md#workers-and-crons"),
    Tab::new("/terminal", "Terminal", Developer, "start/console.md#the-terminal"),
];

/// The pages of the tab Settings.
#[rustfmt::skip]
pub(super) const SETTINGS: [Tab; 7] = [
    Tab::new("/configuration", "Processes", Developer, "start/console.md#changing-an-application"),
    Tab::new("/domains", "Domains", Viewer, "applications/domains.md#domains"),
    Tab::new("/access", "Access", Developer, "applications/routing.md"),
    Tab::new("/repository", "Repository", Developer, "applications/repositories.md#from-a-forge"),
    Tab::new("/log-drains", "Log drains", Developer, "applications/logs.md"),
    Tab::new("/protection", "Protection", Developer, "operations/protection.md"),
    Tab::new("/more", "Publish and delete", Developer, "start/console.md#pages"),
];

fn find_tab(path: &str) -> Option<&'static Tab> {
    TABS.iter().chain(&SETTINGS).find(|tab| tab.path == path)
}

/// Redirects from an earlier address of a tab to its present address.
fn moved_to(tab: &'static str) -> MethodRouter<Arc<Console>> {
    get(move |Path(id): Path<ApplicationId>| async move { Redirect::to(&format!("/apps/{id}{tab}")) })
}

/// An application with its problems, and the visitor's rights.
struct ApplicationPage {
    view: ApplicationView,
    /// Empty if they could not be found quickly, for example because a database hangs.
    problems: Vec<ApplicationProblem>,
    rights: Rights,
}

impl ApplicationPage {
    async fn of(visitor: &Visitor, id: ApplicationId) -> PageResult<Self> {
        let (view, problems, rights) = tokio::join!(
            visitor.get(&VIEW, id, &NoQuery {}),
            visitor.best_effort(visitor.get(&OF_APPLICATION, id, &NoQuery {})),
            visitor.rights(),
        );
        Ok(Self { view: view?, problems: problems.unwrap_or_default(), rights: rights? })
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
        let is_built = self.view.versions.first().is_some_and(|newest| newest.state != VersionState::New);
        is_built && self.view.current.is_none() && self.view.job.is_none()
    }

    /// The path of a page or form of the application.
    fn path(&self, rest: &str) -> String {
        format!("/apps/{}{rest}", self.view.id)
    }

    /// A page of the application, with heading and tabs.
    fn page(&self, tab_path: &str) -> Page {
        self.titled_page(tab_path, find_tab(tab_path).map_or("", |tab| tab.label))
    }

    /// A page below a tab, with heading and tabs, and a title of its own.
    fn titled_page(&self, tab_path: &str, title: &str) -> Page {
        let mut main_links = self.links(&TABS);
        let setting_links = self.links(&SETTINGS);
        let first_setting = setting_links.first().map(|(path, _)| path.clone()).unwrap_or_default();
        let is_setting = SETTINGS.iter().any(|tab| tab.path == tab_path);
        let current = if is_setting { first_setting.clone() } else { self.path(tab_path) };
        main_links.push((first_setting, "Settings"));

        let head = html! {
            (self.head())
            (tabs("Application", main_links, &current))
            @if is_setting { div .sections { (tabs("Settings", setting_links, &self.path(tab_path))) } }
        };

        Page::new(Section::Applications, format!("{title} · {}", self.view.name))
            .with_manual(find_tab(tab_path).unwrap_or(&TABS[0]).manual)
            .live("head", head)
    }

    /// The path and label of each of these tabs for which the visitor has the role.
    fn links(&self, tabs: &[Tab]) -> Vec<(String, &'static str)> {
        tabs.iter().filter(|tab| self.may(tab.role)).map(|tab| (self.path(tab.path), tab.label)).collect()
    }

    fn head(&self) -> Html {
        let view = &self.view;
        let Status { tone, label } = app_status(view, &self.problems);
        let rare_actions = html! {
            @if view.current.is_some() && view.stopped.is_none() {
                (action(&self.path("/restart"), "Restart", "", &[]))
                @let question = format!("Stop all instances and crons of {}? It keeps its data.", view.name);
                (action(&self.path("/stop"), "Stop", &question, &[]))
            }
        };

        html! {
            div .head {
                span .symbol { (release_icon(current(view).or_else(|| view.versions.first()))) }
                h1 { (view.name) }
                (state(tone, &label))
                @if let Some(job) = view.job { a .progress href={ "/jobs/" (job) } { "View progress" } }
                span .space {}
                div .actions {
                    @for url in view.urls.iter().take(1) { a .button href=(url) rel="noreferrer" { "Open" } }
                    @if self.may_change() {
                        @if view.stopped.is_some() {
                            form method="post" action=(self.path("/start")) { button { "Start" } }
                        }
                        @if self.can_retry() {
                            form method="post" action=(self.path("/restart")) { button { "Try again" } }
                        }
                        a .button .main href=(self.path("/deploy")) { "Deploy" }
                        (menu(&view.name, &rare_actions))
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
