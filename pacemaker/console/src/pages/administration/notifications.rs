//! Channels for notifications, the mail server and the heartbeat.

use std::sync::Arc;

use axum::Router;
use maud::html;
use serde::Deserialize;

use super::frame;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::{action, field, fields_form, optional, parse, table};
use crate::labels::{Tone, capitalized, state, variant_label};
use crate::page::{FormResponse, Page, form, page, redirect, sentence};
use common::api::notifications::{
    ADD, ChannelKind, ChannelScope, HEARTBEAT, HeartbeatRequest, LIST, MailServerRequest, NewChannel, REMOVE,
    SET_HEARTBEAT, SET_MAIL_SERVER, TEST,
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
    let may_change = rights.in_any_workspace(UserRole::Developer);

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
            td .actions { @if may_change {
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
    if !may_change {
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
        .chain([("user".to_owned(), "Everything that I may see".to_owned())]);
    let page = page.fixed(html! {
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
    Ok(with_cluster_settings(page, monitor.as_deref()))
}

fn with_cluster_settings(page: Page, monitor: Option<&str>) -> Page {
    page.fixed(html! {
        h2 { "Mail server" }
        (fields_form("/admin/mail-server", "Set mail server", &[
            field("Server", "url").placeholder("smtp://mail.example.com:587").required(),
            field("Sender", "from").placeholder("paasmaker@example.com").required(),
            field("Username", "user"),
            field("Password", "password").input("password"),
        ]))
        h2 { "Heartbeat" }
    })
    .live(
        "heartbeat",
        html! { p .hint { @match monitor {
            Some(host) => { "The cluster calls " (host) " every minute while it works." },
            None => "A monitor that the cluster calls every minute notices when all machines are down.",
        } } },
    )
    .fixed(fields_form(
        "/admin/heartbeat",
        "Set heartbeat",
        &[field("Monitor's URL", "url").hint("Leave it empty to end the calls.")],
    ))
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

async fn set_heartbeat(visitor: Visitor, (): (), mut heartbeat: HeartbeatRequest) -> PageResult<FormResponse> {
    heartbeat.url.take_if(|url| url.reveal().is_empty());
    visitor.change(&SET_HEARTBEAT, (), &heartbeat).await?;
    redirect(PATH)
}
