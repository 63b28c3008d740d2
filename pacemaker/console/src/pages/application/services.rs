//! Databases and other services, their backups and passwords.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::Router;
use axum::routing::post;
use common::api::applications::ServiceView;
use common::api::backups::{BACK_UP_SET, RESTORE_SET, RestoreSetRequest, SetRequest};
use common::api::services::{
    BACK_UP, BackupPlan, BackupView, DELETE_BACKUP, DETACH, EndedOrder, MOVE, MoveRequest, OrderView, PLAN,
    PlanRequest, REMOVE, RESTORE, ROTATE, RestoreRequest, SIZES, ServiceSize,
};
use common::api::settings::SettingView;
use common::api::standby::DatabaseActivity;
use common::api::{NoQuery, NodeEntry, nodes};
use common::application::keep;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{DIRECTORIES, FILESYSTEM, runs_in_image};
use common::node::Role;
use common::rights::UserRole;
use common::size::ByteSize;
use common::time::Timestamp;
use futures_util::future::join_all;
use http::StatusCode;
use maud::{Html, html};
use serde::Deserialize;

use super::parts::{last_backup, title};
use super::{ApplicationPage, activity, adding, export, moved_to, redirect_to_job, standby, test_restores, variables};
use crate::Console;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::{action, empty_state, joined, menu};
use crate::icons::service_icon;
use crate::labels::{Tone, pluralize, state, time};
use crate::page::{FormResponse, Page, confirmation, form, page, redirect, sentence};

pub(super) fn routes() -> Router<Arc<Console>> {
    let service = "/apps/{application}/services/{service}";
    Router::new()
        .route("/apps/{application}/services", moved_to("/data").merge(form(adding::create)))
        .route("/apps/{application}/data", page(show))
        .route("/apps/{application}/services-of", page(adding::show_shareable).merge(form(adding::share)))
        .route("/apps/{application}/backup-sets", form(back_up_set))
        .route("/apps/{application}/backup-sets/restore", form(restore_set))
        .route("/apps/{application}/losses/accept", form(standby::accept_losses))
        .route(&format!("{service}/backup"), form(back_up))
        .route(&format!("{service}/export"), post(export::download))
        .route(&format!("{service}/backups/{{backup}}/download"), post(export::download_backup))
        .route(&format!("{service}/backups/{{backup}}/delete"), form(delete_backup))
        .route(&format!("{service}/restore"), form(restore))
        .route(&format!("{service}/plan"), form(plan))
        .route(&format!("{service}/rotate"), form(rotate))
        .route(&format!("{service}/detach"), form(detach))
        .route(&format!("{service}/move"), form(move_service))
        .route(&format!("{service}/sessions/{{process}}/end"), form(activity::end_session))
        .route(&format!("{service}/standby"), form(standby::set))
        .route(&format!("{service}/takeover"), form(standby::take_over))
        .route(&format!("{service}/delete"), form(delete))
}

type Names = (ApplicationId, ServiceName);

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let (app, settings, sizes, nodes) = tokio::join!(
        ApplicationPage::of(&visitor, id),
        visitor.get(&common::api::settings::LIST, id, &variables::ALL),
        visitor.best_effort(visitor.get(&SIZES, id, &NoQuery {})),
        visitor.get(&nodes::LIST, (), &NoQuery {}),
    );
    let app = app?;

    // Viewers get no variables.
    let settings = settings.inspect_err(|refusal| refusal.log_if_unexpected("settings")).unwrap_or_default();
    // Moving a service requires the right to see nodes.
    let mut nodes = nodes.inspect_err(|refusal| refusal.log_if_unexpected("nodes")).unwrap_or_default();
    nodes.retain(|entry| app.may(UserRole::Operator) && entry.node.description.roles.contains(&Role::Heart));
    // If a server does not answer, only its sizes are missing.
    let sizes: BTreeMap<_, _> = sizes.unwrap_or_default().into_iter().map(|size| (size.name.clone(), size)).collect();
    let activities = app.view.services.iter().map(|service| activity::load(&visitor, &app, service));
    let activities = join_all(activities).await;

    let locks = super::alerts::lock_boxes(&app);
    let cards = html! {
        @if app.view.services.is_empty() {
            @let explanation = html! { "The cluster runs them, and backs them up each day." };
            (empty_state("postgres", "No databases or kept files yet", &explanation))
        }
        (sets(&app))
        @if app.view.current.is_some() && !app.view.services.is_empty() {
            p .hint { a href=(app.path("/recovery")) { "Prove that the application starts from its backups" } }
        }
        @for (service, activity) in app.view.services.iter().zip(&activities) {
            @let size = sizes.get(&service.name);
            (service_card(&app, service, ServiceFigures { size, activity: activity.as_ref(), settings: &settings }, &nodes))
        }
    };
    // The updates of an open page lack the reports of nodes, so they would remove the warning.
    let page = app.page("/data").live("locks", locks).fixed(unkept_files(&app)).live("services", cards);
    if !app.may_change() {
        return Ok(page);
    }

    Ok(page.part(adding::form(&visitor, &app).await))
}

/// The warning about files that the application has written outside of its kept paths.
fn unkept_files(app: &ApplicationPage) -> Html {
    let sizes = app.view.unkept_sizes(None);
    let items: Vec<String> = sizes.iter().map(|(path, bytes)| format!("{} to `{path}`", ByteSize(*bytes))).collect();

    html! { @if !items.is_empty() { section .note {
        p { (sentence(&format!(
            "the application has written {}. No backup has these files, and the next deployment or restart may not \
             keep them",
            items.join(", "),
        ))) }
        @if app.may_change() { a .button href=(app.path("/configuration")) { "Edit the kept paths" } }
    } } }
}

/// The buttons for backups of all services together, whose data then fits together.
fn sets(app: &ApplicationPage) -> Html {
    let services = &app.view.services;
    let own_service_count = services.iter().filter(|service| service.belongs_to.is_none() && service.is_used).count();

    let parts =
        || services.iter().flat_map(|service| &service.backups).filter_map(|backup| Some((backup.set?, backup.at)));
    let complete_sets = parts().filter(|(set, _)| parts().filter(|(other, _)| other == set).count() == set.size);
    let newest = complete_sets.map(|(set, at)| (set.number, at)).max();

    html! { @if app.may_change() && own_service_count > 1 {
        div .inline {
            (action(&app.path("/backup-sets"), "Back up all together", "", &[]))
            @if let Some((number, at)) = newest {
                @let question = format!(
                    "Replace the data of all services with set {number}, which is {} old? What is replaced is \
                     kept for a week.",
                    age(at),
                );
                (action(&app.path("/backup-sets/restore"), "Restore all", &question, &[("set", &number.to_string())]))
                span .hint { "Set " (number) ", " (time(at)) }
            }
        }
    } }
}

/// The age of data. It has no seconds, because each change of the text updates the open page.
fn age(at: Timestamp) -> String {
    // A time in the future counts as no age.
    let elapsed = (UNIX_EPOCH + Duration::from_millis(at.0)).elapsed().unwrap_or_default();
    match elapsed.as_secs() / 60 {
        0..2 => "less than 2 minutes".to_owned(),
        minutes @ 2..120 => format!("{minutes} minutes"),
        minutes @ 120..2880 => format!("{} hours", minutes / 60),
        minutes => format!("{} days", minutes / 1440),
    }
}

/// The facts about a service that its view lacks.
#[derive(Clone, Copy)]
struct ServiceFigures<'a> {
    size: Option<&'a ServiceSize>,
    activity: Option<&'a DatabaseActivity>,
    /// The application's variables.
    settings: &'a [SettingView],
}

fn service_card(
    app: &ApplicationPage,
    service: &ServiceView,
    ServiceFigures { size, activity, settings }: ServiceFigures<'_>,
    nodes: &[NodeEntry],
) -> Html {
    let path = |rest: &str| app.path(&format!("/services/{}/{rest}", service.name));
    let may_change = app.may_change() && service.belongs_to.is_none();

    html! {
        section .card {
            div .head {
                span .symbol { (service_icon(service)) }
                div {
                    h2 {
                        (service.name) " "
                        span .hint { (title(service)) @if let Some(size) = size.and_then(ServiceSize::describe) { ", " (size) } }
                    }
                    div .hint { @match &service.belongs_to {
                        Some(belongs_to) => { "Belongs to " (belongs_to) },
                        None => (last_backup(service))
                    } }
                }
                @if !service.is_used { (state(Tone::Off, "Not used")) }
                span .space {}
                @if may_change {
                    form method="post" action=(path("backup")) { button .main { "Back up now" } }
                    (menu(service.name.as_str(), &rare_actions(app, service, &path)))
                } @else if app.may_change() && service.is_used {
                    (detach_button(service, &path))
                }
            }
            @if let Some(reason) = &service.missing {
                p .trouble { "The data is missing: " (sentence(reason)) }
                @if may_change {
                    @if let Some(source) = service.sources().next() {
                        form method="post" action=(path("restore")) { button { "Restore " (source.name()) } }
                    }
                    form method="post" action=(path("restore")) {
                        (confirmation(&format!("Start with an empty {}?", service.name)))
                        input type="hidden" name="empty" value="true";
                        button .danger { "Start empty" }
                    }
                }
            }
            (standby::section(app, service, activity, &connection(app, service, settings)))
            (task_status(service))
            @for test in &service.tests { (test_restores::failure_box(test)) }
            @if let Some(activity) = activity { (activity::tables(app, &service.name, activity)) }
            (backups(service, &path, may_change))
            @if may_change { (more_actions(service, &path, nodes)) }
        }
    }
}

fn rare_actions(app: &ApplicationPage, service: &ServiceView, path: &impl Fn(&str) -> String) -> Html {
    let kind = service.kind.as_ref().map_or("", |kind| kind.as_str());
    html! {
        a .button .quiet href=(path("data")) { "Import or restore" }
        @if !runs_in_image(kind) {
            form method="post" action=(path("export")) data-stays { button .quiet { "Download the data" } }
        }
        @if kind == FILESYSTEM {
            a .button .quiet href=(path("files")) { "Browse the files" }
        } @else if !runs_in_image(kind) {
            @let question = format!("Change the password of {}? The application will restart.", service.name);
            (action(&path("rotate"), "Change the password", &question, &[]))
        }
        (standby::switch(app, service))
    }
}

/// The rows that say where programs find a service: its directory, or its variable with the value.
fn connection(app: &ApplicationPage, service: &ServiceView, settings: &[SettingView]) -> Html {
    let service_settings = settings.iter().filter(|setting| setting.service.as_ref() == Some(&service.name));
    html! {
        @if service.name.as_str() == keep::SERVICE {
            dt { "Kept paths" } dd { code { (joined(&app.view.keep, ", ")) } }
        } @else if service.kind.as_ref().is_some_and(|kind| kind.as_str() == FILESYSTEM) {
            dt { "Directory" } dd { code data-copy { (DIRECTORIES) "/" (service.name) } }
        }
        @if let Some(setting) = service_settings.min_by_key(|setting| !setting.name.as_str().ends_with("_URL")) {
            dt { "Connection" } dd { code { (setting.name) } " " (variables::value(app, setting)) }
        }
    }
}

fn backups(service: &ServiceView, path: &impl Fn(&str) -> String, may_change: bool) -> Html {
    let mut backups: Vec<_> = service.backups.iter().collect();
    backups.sort_by_key(|backup| Reverse(backup.number));
    let is_directory = service.kind.as_ref().is_some_and(|kind| kind.as_str() == FILESYSTEM);

    html! {
        @if !backups.is_empty() {
            h3 { "Backups" }
            table .rows { tbody { @for backup in backups {
                tr {
                    th scope="row" {
                        "Backup " (backup.number)
                        @if let Some(mark) = test_restores::failure_mark(service, backup.number) { " " (mark) }
                        @if let Some(expires) = backup.expires {
                            " " span .hint { (backup.origin()) ", expires " (time(expires)) }
                        }
                    }
                    td {
                        (time(backup.data_time()))
                        @if let Some(location) = &backup.location { " " span .hint { (location) } }
                    }
                    td .wide { (ByteSize(backup.size).to_string()) }
                    td .actions { @if may_change {
                        @let backup_path = |verb: &str| path(&format!("backups/{}/{verb}", backup.number));
                        @let restore_question = restore_question(service, backup);
                        @let delete_question = format!("Delete backup {} of {}?", backup.number, service.name);
                        (menu(&format!("backup {}", backup.number), &html! {
                            @let number = backup.number.to_string();
                            (action(&path("restore"), "Restore", &restore_question, &[("backup", &number)]))
                            @if !backup.is_replaced_data() && backup.copy.is_none() {
                                form method="post" action=(backup_path("download")) data-stays {
                                    button .quiet { "Download" }
                                }
                                @if is_directory {
                                    a .button .quiet href=(backup_path("files")) { "Browse this backup" }
                                }
                            }
                            (action(&backup_path("delete"), "Delete", &delete_question, &[]))
                        }))
                    } }
                }
            } } }
        }
        @for files in &service.earlier_files {
            p .hint {
                "The server's files from " (time(files.backup.data_time())) " are "
                (files.backup.location.as_deref().unwrap_or_default()) "."
                @if let Some(command) = &files.command { " " code { (command) } " swaps them with the live data." }
            }
        }
    }
}

fn restore_question(service: &ServiceView, backup: &BackupView) -> String {
    let mut question = format!(
        "Replace all data in {} with backup {}, whose data is {} old? What is replaced is kept as a backup for a week.",
        service.name,
        backup.number,
        age(backup.data_time()),
    );

    let warnings = [service.displacement_warning(Some(backup)), service.migration_warning(backup.data_time())];
    for warning in warnings.into_iter().flatten() {
        question += &format!("\n\nWarning: {}.", warning.replace('`', ""));
    }
    question
}

fn more_actions(service: &ServiceView, path: &impl Fn(&str) -> String, nodes: &[NodeEntry]) -> Html {
    let summary = match service.plan {
        Some(BackupPlan { hours, keep }) => {
            let hours = usize::try_from(hours).unwrap_or(usize::MAX);
            format!("Automatic backups: every {}, last {keep} kept", pluralize(hours, "hour"))
        }
        None => "Automatic backups: off".to_owned(),
    };
    let plan = service.plan.unwrap_or(BackupPlan { hours: 24, keep: 14 });
    let can_move = is_on_a_node(service) && nodes.len() > 1;

    html! {
        details {
            summary { (summary) }
            form .inline method="post" action=(path("plan")) {
                label { "Every" input type="number" name="hours" min="0" value=(plan.hours); "hours," }
                label { "keep the last" input type="number" name="keep" min="1" value=(plan.keep); }
                button { "Save" }
                span .hint { "0 hours turns automatic backups off" }
            }
        }
        details {
            summary { @if can_move { "Move or remove" } @else { "Remove this service" } }
            @if can_move {
                form .inline method="post" action=(path("move")) {
                    (confirmation(&format!("Move {}? It is unavailable for some seconds at the end.", service.name)))
                    label { "Move to" select name="node" {
                        @for entry in nodes { option value=(entry.node.id) { (entry.node.description.name) } }
                    } }
                    button { "Move" }
                }
            }
            @if service.is_used {
                (detach_button(service, path))
            } @else {
                form .inline method="post" action=(path("delete")) {
                    label {
                        "To delete its data and all but a final backup, type its name"
                        input name="name" autocomplete="off" autocapitalize="none" spellcheck="false" required;
                    }
                    button .danger { "Delete data" }
                }
            }
        }
    }
}

fn detach_button(service: &ServiceView, path: &impl Fn(&str) -> String) -> Html {
    let question = format!("Detach {} from the application? Its data is kept.", service.name);
    action(&path("detach"), "Detach", &question, &[])
}

/// The backup, restore or move that is in progress, or the result of the last one.
fn task_status(service: &ServiceView) -> Html {
    let label = service.under_way.map(|order| match order {
        OrderView::BackUp => "Backing up…",
        OrderView::Restore => "Restoring a backup…",
        OrderView::Move => "Moving the data…",
    });

    html! {
        @if let Some(job) = service.job { p { a href={ "/jobs/" (job) } { "View progress" } } }
        @match (label, &service.ended) {
            (Some(label), _) => p { (state(Tone::Busy, label)) },
            (None, Some(EndedOrder { failure: Some(failure), .. })) => p .trouble { (sentence(failure)) },
            (None, Some(EndedOrder { task: Some(OrderView::Restore), at, restored, .. })) => p {
                (state(Tone::Good, "Restored")) " " (time(*at))
                @if let Some(number) = restored.as_ref().and_then(|data| data.backup) { ", from backup " (number) }
            },
            (None, Some(EndedOrder { task: Some(OrderView::Move), at, .. })) => p {
                (state(Tone::Good, "Moved")) " " (time(*at))
            },
            (None, _) => {},
        }
    }
}

/// True if the data is on a single node: the files of a directory, or of a managed server.
fn is_on_a_node(service: &ServiceView) -> bool {
    service.server.is_some() || service.plugin.as_str() == FILESYSTEM
}

fn redirect_back(id: ApplicationId) -> PageResult<FormResponse> {
    redirect(format!("/apps/{id}/data"))
}

async fn back_up(visitor: Visitor, names: Names, _: NoQuery) -> PageResult<FormResponse> {
    let (id, _) = names;
    visitor.change(&BACK_UP, names, &()).await?;
    redirect_back(id)
}

async fn back_up_set(visitor: Visitor, id: ApplicationId, request: SetRequest) -> PageResult<FormResponse> {
    visitor.change(&BACK_UP_SET, id, &request).await?;
    redirect_back(id)
}

async fn restore_set(visitor: Visitor, id: ApplicationId, request: RestoreSetRequest) -> PageResult<FormResponse> {
    visitor.change(&RESTORE_SET, id, &request).await?;
    redirect_back(id)
}

async fn delete_backup(
    visitor: Visitor,
    names: (ApplicationId, ServiceName, u64),
    _: NoQuery,
) -> PageResult<FormResponse> {
    let (id, ..) = names;
    visitor.destroy(&DELETE_BACKUP, names).await?;
    redirect_back(id)
}

async fn restore(visitor: Visitor, names: Names, request: RestoreRequest) -> PageResult<FormResponse> {
    let (id, _) = names;
    visitor.change(&RESTORE, names, &request).await?;
    redirect_back(id)
}

async fn move_service(visitor: Visitor, names: Names, request: MoveRequest) -> PageResult<FormResponse> {
    let (id, _) = names;
    visitor.change(&MOVE, names, &request).await?;
    redirect_back(id)
}

async fn plan(visitor: Visitor, names: Names, plan: BackupPlan) -> PageResult<FormResponse> {
    let (id, _) = names;
    let plan = (plan.hours > 0).then_some(plan);
    visitor.change(&PLAN, names, &PlanRequest { plan }).await?;
    redirect_back(id)
}

async fn rotate(visitor: Visitor, names: Names, _: NoQuery) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&ROTATE, names, &()).await?)
}

async fn detach(visitor: Visitor, names: Names, _: NoQuery) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&DETACH, names, &()).await?)
}

#[derive(Deserialize)]
struct DeleteForm {
    name: String,
}

async fn delete(visitor: Visitor, names: Names, form: DeleteForm) -> PageResult<FormResponse> {
    let (id, service) = names;
    let expected = service.as_str();
    if !form.name.trim().eq_ignore_ascii_case(expected) {
        let reason = format!("You did not type the name of the service, `{expected}`.");
        return Err(Refusal::new(StatusCode::CONFLICT, "Nothing was deleted.", reason));
    }

    visitor.change(&REMOVE, (id, service), &()).await?;
    redirect_back(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_of_a_backup_is_rounded_down() {
        let now = UNIX_EPOCH.elapsed().unwrap().as_secs();

        let ages = [0, 5, 200, 5_000].map(|minutes| age(Timestamp((now - minutes * 60) * 1000)));

        assert_eq!(ages, ["less than 2 minutes", "5 minutes", "3 hours", "3 days"]);
    }
}
