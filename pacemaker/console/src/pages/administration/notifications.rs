//! Channels for notifications, the mail server and the heartbeat.

use std::sync::Arc;

use axum::Router;
use maud::{Html, html};
use serde::Deserialize;

use super::frame;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, optional, parse, table};
use crate::labels::{Tone, capitalized, state, variant_label};
use crate::page::{FormResponse, Page, form, page, redirect, sentence};
use common::api::notifications::{
    ADD, ChannelKind, ChannelScope, ChannelView, HEARTBEAT, HeartbeatRequest, LIST, MAIL_SERVER, MailServerRequest,
    MailServerView, NewChannel, REMOVE, SET_HEARTBEAT, SET_MAIL_SERVER, TEST,
};
use common::api::{NoQuery, workspaces};
use common::id::ChannelId;
use common::rights::UserRole;
use common::secret::Secret;

const PATH: &str = "/admin/notifications";
const CHANNEL_KINDS: [&str; 8] = ["email", "slack", "mattermost", "discord", "teams", "telegram", "ntfy", "webhook"];

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route(PATH, page(show).merge(form(add)))
        .route("/admin/notifications/{channel}/test", form(test_channel))
        .route("/admin/notifications/{channel}/remove", form(remove))
        .route("/admin/mail-server", form(set_mail_server))
        .route("/admin/heartbeat", form(set_heartbeat))
}

async fn show(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    let (rights, channels, workspaces) = tokio::join!(
        visitor.rights(),
        visitor.get(&LIST, (), &NoQuery {}),
        visitor.get(&workspaces::LIST, (), &NoQuery {}),
    );
    let rights = rights?;
    let channels = channels?;
    let workspaces = workspaces?;
    let is_admin = rights.everywhere(UserRole::Admin);
    let is_user = rights.identity().is_person;
    let may_change = |channel: &ChannelView| match (&channel.user, &channel.workspace) {
        // Only its user and administrators see it.
        (Some(_), _) => true,
        (None, Some(stub)) => {
            rights.in_scope(UserRole::Developer, stub, channel.application.as_ref().map(|name| name.as_str()))
        }
        (None, None) => rights.everywhere(UserRole::Developer),
    };

    let rows = channels.iter().map(|channel| {
        html! {
            th scope="row" .value { (channel.receiver) small { (capitalized(&variant_label(&channel.kind))) } }
            td { @match (&channel.user, &channel.application, &channel.workspace) {
                (Some(user), ..) => { "What " (user) " may see" },
                (_, Some(application), _) => (application),
                (_, _, Some(workspace)) => { "Workspace " (workspace) },
                _ => "The whole cluster",
            } }
            td { @match &channel.failure {
                Some(reason) => { (state(Tone::Bad, "Failing")) small { (sentence(reason)) } },
                None => (state(Tone::Good, "No failures"))
            } }
            td .actions { @if may_change(channel) {
                @let question = format!("Stop notifying {}?", channel.receiver);
                (action(&format!("{PATH}/{}/test", channel.id), "Send a test", "", &[]))
                (action(&format!("{PATH}/{}/remove", channel.id), "Remove", &question, &[]))
            } }
        }
    });
    let page = frame(&rights, PATH).live(
        "channels",
        table(&["Receiver", "About", "State", ""], &rows.collect::<Vec<_>>(), "Nobody is notified of problems yet."),
    );
    if !is_user && !rights.in_any_workspace(UserRole::Developer) {
        return Ok(page);
    }

    let cluster_scope = is_admin.then(|| ("cluster".to_owned(), "The whole cluster".to_owned()));
    let workspace_scopes = rights
        .workspaces_with(UserRole::Developer, &workspaces)
        .into_iter()
        .map(|workspace| (format!("workspace:{}", workspace.stub), format!("Workspace {}", workspace.name)));
    let scopes = cluster_scope
        .into_iter()
        .chain(workspace_scopes)
        .chain(is_user.then(|| ("user".to_owned(), "Everything that I may see".to_owned())));
    let page = page.part(html! {
        h2 { "Add a channel" }
        (fields_form(PATH, "Add channel", &[
            field("Kind", "kind").choice(CHANNEL_KINDS.map(|kind| (kind, capitalized(kind)))),
            field("Address", "address").required().hint("The email address, or the URL of the webhook."),
            field("About", "scope").choice(scopes),
        ]))
    });
    if !is_admin {
        return Ok(page);
    }

    let monitor = visitor.get(&HEARTBEAT, (), &NoQuery {}).await?.receiver;
    let mail_server = visitor.get(&MAIL_SERVER, (), &NoQuery {}).await?;
    Ok(page.part(mail_server_form(&mail_server.unwrap_or_default())).part(heartbeat_form(monitor.as_deref())))
}

fn mail_server_form(server: &MailServerView) -> Html {
    let password_hint = if server.user.is_some() { "It stays unless you type another." } else { "" };
    html! {
        h2 { "Mail server" }
        (fields_form("/admin/mail-server", "Set mail server", &[
            field("Server", "url").value(&server.url).placeholder("smtp://mail.example.com:587").required(),
            field("Sender", "from").value(&server.from).placeholder("paasmaker@example.com").required(),
            field("Username", "user").value(server.user.as_deref().unwrap_or_default()),
            field("Password", "password").input("password").hint(password_hint),
        ]))
    }
}

fn heartbeat_form(monitor: Option<&str>) -> Html {
    let path = "/admin/heartbeat";
    html! {
        h2 { "Heartbeat" }
        @if let Some(host) = monitor {
            div .inline {
                span .hint { "The cluster calls " (host) " every minute while it works." }
                (action(path, "End the calls", &format!("Stop calling {host}?"), &[]))
            }
        } @else {
            p .hint { "A monitor that the cluster calls every minute notices when all machines are down." }
        }
        (fields_form(path, "Set heartbeat", &[field("Monitor's URL", "url").required()]))
    }
}

#[derive(Deserialize)]
struct ChannelForm {
    kind: ChannelKind,
    address: String,
    scope: String,
}

async fn add(visitor: Visitor, (): (), form: ChannelForm) -> PageResult<FormResponse> {
    let scope = match form.scope.strip_prefix("workspace:") {
        Some(stub) => ChannelScope::Workspace(parse(stub)?),
        None if form.scope == "cluster" => ChannelScope::Cluster,
        None => ChannelScope::User,
    };
    let kind = form.kind;
    let address = Secret::new(form.address.trim().to_owned());
    visitor.change(&ADD, (), &NewChannel { kind, address, scope }).await?;
    redirect(PATH)
}

async fn test_channel(visitor: Visitor, channel: ChannelId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&TEST, channel, &()).await?;
    redirect(PATH)
}

async fn remove(visitor: Visitor, channel: ChannelId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&REMOVE, channel, &()).await?;
    redirect(PATH)
}

async fn set_mail_server(visitor: Visitor, (): (), mut server: MailServerRequest) -> PageResult<FormResponse> {
    server.user = server.user.as_deref().and_then(optional);
    server.password.take_if(|password| password.reveal().is_empty());
    visitor.change(&SET_MAIL_SERVER, (), &server).await?;
    redirect(PATH)
}

async fn set_heartbeat(visitor: Visitor, (): (), heartbeat: HeartbeatRequest) -> PageResult<FormResponse> {
    visitor.change(&SET_HEARTBEAT, (), &heartbeat).await?;
    redirect(PATH)
}
