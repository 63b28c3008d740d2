//! Workspaces, with their variables, limits and registries.

use std::sync::Arc;

use axum::Router;
use maud::{Html, html};
use serde::Deserialize;

use super::frame;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, invalid, optional, parse, parse_number, table};
use crate::labels::{non_empty, time};
use crate::page::{FormResponse, Page, form, page, redirect};
use common::api::definitions::{DELETED, DeletedView, UNDELETE, UndeleteRequest};
use common::api::registries::{self, NewRegistry};
use common::api::workspaces::{CHANGE, CREATE, DELETE, LIMIT, LIST, WorkspaceChange};
use common::api::{CreateWorkspace, NoQuery};
use common::id::WorkspaceStub;
use common::rights::UserRole;
use common::secret::Secret;
use common::workspace::{Workspace, WorkspaceLimits};
use std::collections::BTreeMap;

const PATH: &str = "/admin/workspaces";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route(PATH, page(list).merge(form(create)))
        .route("/admin/workspaces/{workspace}", page(show))
        .route("/admin/workspaces/{workspace}/delete", form(delete))
        .route("/admin/workspaces/{workspace}/variables", form(set_variable))
        .route("/admin/workspaces/{workspace}/undelete", form(undelete))
        .route("/admin/workspaces/{workspace}/limits", form(set_limits))
        .route("/admin/workspaces/{workspace}/registries", form(add_registry))
        .route("/admin/workspaces/{workspace}/registries/{registry}/remove", form(remove_registry))
}

async fn list(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    let (rights, workspaces) = tokio::join!(visitor.rights(), visitor.get(&LIST, (), &NoQuery {}));
    let rights = rights?;
    let workspaces = workspaces?;

    let rows = workspaces.iter().map(|workspace| {
        let path = format!("{PATH}/{}", workspace.stub);
        let may_change = rights.in_workspace(UserRole::Operator, &workspace.stub);
        let question = format!("Delete the workspace {}? Its deleted applications cannot come back.", workspace.name);
        html! {
            th scope="row" { @if may_change { a href=(path) { (workspace.name) } } @else { (workspace.name) } }
            td { code { (workspace.stub) } }
            td .actions { @if may_change { (action(&format!("{path}/delete"), "Delete", &question, &[])) } }
        }
    });
    let page = frame(&rights, PATH).live(
        "workspaces",
        table(&["Workspace", "Short name", ""], &rows.collect::<Vec<_>>(), "You have no workspace."),
    );

    Ok(page.part(html! { @if rights.everywhere(UserRole::Operator) {
        h2 { "New workspace" }
        (fields_form(PATH, "Create", &[
            field("Name", "name").placeholder("Production").required(),
            field("Short name for hostnames", "stub").placeholder("live").required(),
        ]))
    } }))
}

async fn show(visitor: Visitor, stub: WorkspaceStub, _: NoQuery) -> PageResult<Page> {
    let (rights, deleted, workspaces, registries) = tokio::join!(
        visitor.rights(),
        visitor.get(&DELETED, stub.clone(), &NoQuery {}),
        visitor.get(&LIST, (), &NoQuery {}),
        visitor.get(&registries::LIST, stub.clone(), &NoQuery {}),
    );
    let rights = rights?;
    let registries = registries?;
    let workspace = workspaces?
        .into_iter()
        .find(|workspace| workspace.stub == stub && rights.in_workspace(UserRole::Operator, &stub))
        .ok_or_else(crate::api_calls::Refusal::no_such_page)?;

    let path = |rest: &str| format!("{PATH}/{stub}/{rest}");
    let variables_heading = html! {
        h2 { "Variables of " (workspace.name) }
        p .hint { "Each of its applications gets them with its next release." }
    };
    let variable_form = html! {
        (fields_form(&path("variables"), "Set variable", &[
            field("Name", "name").required(),
            field("Value", "value"),
            field("Secret", "secret").checkbox(),
        ]))
        h2 { "Registries" }
    };

    let rows = registries.iter().map(|view| {
        let remove_path = path(&format!("registries/{}/remove", view.registry));
        html! {
            th scope="row" { (view.registry) @if let Some(mirror) = &view.mirror { small { "through " (mirror) } } }
            td { (view.username.as_deref().unwrap_or("–")) }
            td .actions { (action(&remove_path, "Remove", &format!("Remove {}?", view.registry), &[])) }
        }
    });
    let registry_table =
        table(&["Registry", "Username", ""], &rows.collect::<Vec<_>>(), "Images are pulled without a login.");

    let registry_form = html! {
        (fields_form(&path("registries"), "Add registry", &[
            field("Registry", "registry").placeholder("ghcr.io").required(),
            field("Mirror", "mirror").hint("Optional: the host to ask instead."),
            field("Username", "username"),
            field("Token", "password").input("password").hint("Every developer of the workspace can read it."),
        ]))
    };

    Ok(frame(&rights, PATH)
        .part(variables_heading)
        .live("variables", variables(&workspace, &path("variables")))
        .part(variable_form)
        .live("registries", registry_table)
        .part(registry_form)
        .part(deleted_applications(&deleted?, &path("undelete")))
        .part(html! { @if rights.everywhere(UserRole::Admin) { (limits_form(&workspace, &path("limits"))) } }))
}

fn deleted_applications(deleted: &[DeletedView], path: &str) -> Html {
    let rows = deleted.iter().map(|application| {
        let id = application.id.map(|id| id.to_string()).unwrap_or_default();
        html! {
            th scope="row" { (application.name) }
            td { (time(application.expires)) }
            td .actions { (action(path, "Bring back", "", &[("application", application.name.as_str()), ("id", &id)])) }
        }
    });

    let empty = "None. A deleted application can come back with its data for a week.";
    html! {
        h2 { "Deleted applications" }
        (table(&["Application", "Gone for good", ""], &Vec::from_iter(rows), empty))
    }
}

fn limits_form(workspace: &Workspace, path: &str) -> Html {
    let WorkspaceLimits { instances, memory, services } = workspace.limits;
    let instances = instances.map(|count| count.to_string()).unwrap_or_default();
    let memory = memory.map(|bytes| (bytes >> 20).to_string()).unwrap_or_default();
    let services = services.map(|count| count.to_string()).unwrap_or_default();

    html! {
        h2 { "Limits" }
        (fields_form(path, "Set limits", &[
            field("Instances", "instances").value(&instances).placeholder("No limit"),
            field("Memory in MiB", "memory").value(&memory).placeholder("No limit"),
            field("Services", "services").value(&services).placeholder("No limit"),
        ]))
    }
}

fn variables(workspace: &Workspace, path: &str) -> Html {
    let plain = workspace.variables.iter().map(|(name, value)| (name, Some(value)));
    let secrets = workspace.secrets.iter().map(|name| (name, None));
    let rows = plain.chain(secrets).map(|(name, value)| {
        let fields = [("name", name.as_str()), ("secret", if value.is_none() { "yes" } else { "" })];
        html! {
            th scope="row" { code { (name) } }
            td .value { @match value { Some(value) => code { (value) }, None => em { "secret" } } }
            td .actions { (action(path, "Remove", &format!("Remove {name}?"), &fields)) }
        }
    });

    table(&["Variable", "Value", ""], &rows.collect::<Vec<_>>(), "No variables yet.")
}

fn redirect_to_workspace(stub: &WorkspaceStub) -> PageResult<FormResponse> {
    redirect(format!("{PATH}/{stub}"))
}

#[derive(Deserialize)]
struct WorkspaceForm {
    name: String,
    stub: String,
}

async fn create(visitor: Visitor, (): (), form: WorkspaceForm) -> PageResult<FormResponse> {
    let request =
        CreateWorkspace { name: form.name.trim().to_owned(), stub: parse(&form.stub)?, tags: BTreeMap::new() };
    visitor.change(&CREATE, (), &request).await?;
    redirect(PATH)
}

async fn delete(visitor: Visitor, stub: WorkspaceStub, _: NoQuery) -> PageResult<FormResponse> {
    visitor.destroy(&DELETE, stub).await?;
    redirect(PATH)
}

#[derive(Deserialize)]
struct UndeleteForm {
    application: String,
    #[serde(default)]
    id: String,
}

async fn undelete(visitor: Visitor, stub: WorkspaceStub, form: UndeleteForm) -> PageResult<FormResponse> {
    let id = non_empty(&form.id).map(parse).transpose()?;
    let request = UndeleteRequest { application: parse(&form.application)?, id };
    let started = visitor.change(&UNDELETE, stub, &request).await?;
    redirect(format!("/jobs/{}", started.job))
}

#[derive(Deserialize)]
struct VariableForm {
    name: String,
    /// Without a value, the variable is removed.
    value: Option<String>,
    #[serde(default)]
    secret: String,
}

async fn set_variable(visitor: Visitor, stub: WorkspaceStub, form: VariableForm) -> PageResult<FormResponse> {
    let name = parse(&form.name)?;
    let workspaces = visitor.get(&LIST, (), &NoQuery {}).await?;
    let was_secret = workspaces.iter().any(|workspace| workspace.stub == stub && workspace.secrets.contains(&name));
    if was_secret && form.value.as_ref().is_some_and(|value| value.trim().is_empty()) {
        return Err(invalid(format!(
            "the secret `{name}` keeps its value: type another one, or remove it in the list"
        )));
    }

    let mut change = WorkspaceChange::default();
    if form.secret.is_empty() && !was_secret {
        change.variables.insert(name, form.value);
    } else {
        change.secrets.insert(name, form.value.map(Secret::new));
    }

    visitor.change(&CHANGE, stub.clone(), &change).await?;
    redirect_to_workspace(&stub)
}

async fn set_limits(visitor: Visitor, stub: WorkspaceStub, form: BTreeMap<String, String>) -> PageResult<FormResponse> {
    let limit = |name: &str| form.get(name).and_then(|text| non_empty(text)).map(parse_number::<u64>).transpose();
    let limits = WorkspaceLimits {
        instances: limit("instances")?,
        memory: limit("memory")?.map(|mebibytes| mebibytes.saturating_mul(1 << 20)),
        services: limit("services")?,
    };

    visitor.change(&LIMIT, stub.clone(), &limits).await?;
    redirect_to_workspace(&stub)
}

async fn add_registry(visitor: Visitor, stub: WorkspaceStub, mut registry: NewRegistry) -> PageResult<FormResponse> {
    registry.mirror = registry.mirror.as_deref().and_then(optional);
    registry.username = registry.username.as_deref().and_then(optional);
    registry.password.take_if(|password| password.reveal().is_empty());

    let existing = visitor.get(&registries::LIST, stub.clone(), &NoQuery {}).await?;
    let has_login = existing.iter().any(|view| view.registry == registry.registry.trim() && view.username.is_some());
    if has_login && registry.password.is_none() {
        return Err(invalid("the registry keeps its token: type another one, or first remove the registry"));
    }

    visitor.change(&registries::ADD, stub.clone(), &registry).await?;
    redirect_to_workspace(&stub)
}

async fn remove_registry(visitor: Visitor, names: (WorkspaceStub, String), _: NoQuery) -> PageResult<FormResponse> {
    let (stub, registry) = names;
    visitor.change(&registries::REMOVE, (stub.clone(), registry), &()).await?;
    redirect_to_workspace(&stub)
}
