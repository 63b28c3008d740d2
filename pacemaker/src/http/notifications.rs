//! Channels for notifications, and the mail server.

use std::sync::Arc;
use std::time::Duration;

use common::api::NoQuery;
use common::api::notifications::{
    ADD, ChannelKind, ChannelScope, ChannelView, HEARTBEAT, HeartbeatRequest, HeartbeatView, LIST, MAIL_SERVER,
    MailServerRequest, MailServerView, NewChannel, Notification, REMOVE, SET_HEARTBEAT, SET_MAIL_SERVER, TEST,
};
use common::id::ChannelId;
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::command::{AddChannel, Command, RecordDelivery, RemoveChannel, SetHeartbeat, SetMailServer};
use pacemaker_core::lookups::scopes::workspace_scope;
use pacemaker_core::notifications::channels::channel_of;
use pacemaker_core::records::notifications::{Channel, Delivery, Heartbeat, MailServer, Subscription};
use pacemaker_core::records::users::Scope;
use pacemaker_views::notifications::channels::channel_view;

use crate::duties::notifications::{CHANNEL_SEAL_NAME, MAIL_PASSWORD, check_mail_server, receiver_of};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};

/// The timeout for a test message: shorter than the timeout of the API request that sends it.
const TEST_TIMEOUT: Duration = Duration::from_secs(8);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&LIST, list),
        typed_route(&ADD, add),
        typed_route(&REMOVE, remove),
        typed_route(&TEST, test),
        typed_route(&HEARTBEAT, heartbeat),
        typed_route(&SET_HEARTBEAT, set_heartbeat),
        typed_route(&MAIL_SERVER, mail_server),
        typed_route(&SET_MAIL_SERVER, set_mail_server),
    ]
}

/// True if the caller has this role for a channel. A user has every role for their personal channels, which only
/// administrators can see otherwise.
fn has_role(state: &State, caller: &Caller, role: UserRole, channel: &Subscription) -> bool {
    let login = caller.user().filter(|user| user.holder.is_login);
    match &channel.user {
        Some(name) if login.is_some_and(|user| user.holder.user.as_ref() == Some(name)) => true,
        Some(_) => caller.has_role(state, UserRole::Admin, Scope::Cluster),
        None => caller.has_role(state, role, channel.scope),
    }
}

fn missing_role(state: &State, caller: &Caller, channel: &Subscription) -> Failure {
    let Some(user) = caller.user() else {
        return caller.forbidden();
    };
    user.missing_role(state, UserRole::Developer, Some(channel.scope))
        .with_advice("Every user can add a personal channel with `pm notify add --me`.")
}

async fn list(api: Arc<Api>, call: Call) -> ApiResult<Vec<ChannelView>> {
    Ok(api.read(|state| {
        state
            .channels()
            .filter(|(_, channel)| has_role(state, &call.caller, UserRole::Viewer, &channel.subscription))
            .filter_map(|(id, _)| channel_view(state, id))
            .collect()
    }))
}

async fn add(api: Arc<Api>, call: Call<(), NoQuery, NewChannel>) -> ApiResult<ChannelView> {
    let invalid = |reason: &str| Failure::bad_request("channel_invalid", reason);
    let kind = call.body.kind;
    let address = call.body.address.reveal().trim();
    let caller = &call.caller;
    let mut subscription = Subscription {
        kind,
        address: api.context.sealer.seal(CHANNEL_SEAL_NAME, address),
        receiver: receiver_of(kind, address).map_err(invalid)?,
        scope: Scope::Cluster,
        user: None,
    };

    api.read(|state| {
        let scope = match &call.body.scope {
            ChannelScope::User => {
                let user = caller.user().filter(|user| user.holder.is_login).and_then(|user| user.holder.user.clone());
                subscription.user = Some(user.ok_or_else(|| {
                    invalid("A token is not a user: choose an application, a workspace or the cluster.")
                })?);
                Some(Scope::Cluster)
            }
            ChannelScope::Cluster => Some(Scope::Cluster),
            ChannelScope::Workspace(stub) => workspace_scope(state, stub),
            ChannelScope::Application(id) => state.application_name(*id).map(|_| Scope::Application(*id)),
        };
        let scope_not_found = || Failure::not_found("scope_not_found", "There is no such workspace or application.");
        subscription.scope = scope.ok_or_else(scope_not_found)?;

        if subscription.scope != Scope::Cluster && !has_role(state, caller, UserRole::Viewer, &subscription) {
            return Err(scope_not_found());
        }
        if !has_role(state, caller, UserRole::Developer, &subscription) {
            return Err(missing_role(state, caller, &subscription));
        }

        // A verified certificate keeps the pacemakers from being used to reach internal services.
        let is_email_or_https = kind == ChannelKind::Email || address.to_ascii_lowercase().starts_with("https://");
        if !is_email_or_https && !caller.has_role(state, UserRole::Operator, Scope::Cluster) {
            return Err(invalid("Only an operator of the whole cluster may add a URL without https."));
        }
        Ok(())
    })?;

    api.propose(call.key.attach_to(Command::AddChannel(AddChannel(subscription.clone())))).await?;
    api.read(|state| channel_view(state, channel_of(state, &subscription)?))
        .ok_or_else(|| Failure::not_found("channel_not_found", "The channel was removed in the meantime."))
}

/// A channel that the caller may change.
fn find(api: &Api, call: &Call<ChannelId>) -> ApiResult<Channel> {
    api.read(|state| {
        let caller_has = |role, channel: &Channel| has_role(state, &call.caller, role, &channel.subscription);
        match state.channel(call.path).filter(|channel| caller_has(UserRole::Viewer, channel)) {
            Some(channel) if caller_has(UserRole::Developer, channel) => Ok(channel.clone()),
            Some(channel) => Err(missing_role(state, &call.caller, &channel.subscription)),
            None => Err(Failure::not_found(
                "channel_not_found",
                format!("There is no channel {}; `pm notify list` lists them.", call.path),
            )),
        }
    })
}

async fn remove(api: Arc<Api>, call: Call<ChannelId>) -> ApiResult<()> {
    api.catch_up().await;
    find(&api, &call)?;
    api.propose(call.key.attach_to(Command::RemoveChannel(RemoveChannel(call.path)))).await.map(drop)
}

async fn test(api: Arc<Api>, call: Call<ChannelId>) -> ApiResult<()> {
    api.catch_up().await;
    let channel = find(&api, &call)?;

    let requester = call.caller.author().map_or_else(String::new, |author| author.name);
    let delivery = Delivery {
        number: 0,
        at: api.replica.now(),
        notification: Notification {
            cause: "test".to_owned(),
            title: "Test message from Paasmaker".to_owned(),
            text: format!("Channel {} works. Requested by {requester}.", call.path),
            ..Notification::default()
        },
    };

    let result = api.sender().send(&channel.subscription, &delivery, TEST_TIMEOUT).await;

    // The list of channels shows the result of the newest attempt.
    let failure = result.clone().err();
    if failure != channel.failure {
        api.propose(Command::RecordDelivery(RecordDelivery { channel: call.path, done: None, failure })).await?;
    }
    result.map_err(|reason| delivery_failure(&channel.subscription.receiver, &reason))
}

async fn mail_server(api: Arc<Api>, _: Call) -> ApiResult<Option<MailServerView>> {
    let server = api.read(|state| state.notifications().mail_server.clone());
    Ok(server.map(|MailServer { url, from, login }| MailServerView { url, from, user: login.map(|(user, _)| user) }))
}

async fn set_mail_server(api: Arc<Api>, call: Call<(), NoQuery, MailServerRequest>) -> ApiResult<()> {
    let invalid = |reason: &str| {
        Failure::bad_request("mail_server_invalid", format!("The mail server cannot be used: {reason}."))
    };

    let MailServerRequest { url, from, user, password } = call.body;
    let login = match (user, password) {
        (None, None) => None,
        (Some(user), Some(password)) => Some((user, api.context.sealer.seal(MAIL_PASSWORD, password.reveal()))),
        (Some(user), None) => {
            // The stored password must never reach another server.
            let stored = api.read(|state| state.notifications().mail_server.clone()).filter(|stored| stored.url == url);
            let login = stored.and_then(|stored| stored.login).filter(|(stored_user, _)| *stored_user == user);
            Some(login.ok_or_else(|| invalid("a new name or server needs the password"))?)
        }
        (None, Some(_)) => return Err(invalid("a password needs a name")),
    };

    let server = MailServer { url, from, login };
    check_mail_server(&server).map_err(|reason| invalid(&reason))?;
    api.propose(call.key.attach_to(Command::SetMailServer(SetMailServer(server)))).await.map(drop)
}

async fn heartbeat(api: Arc<Api>, _: Call) -> ApiResult<HeartbeatView> {
    let heartbeat = api.read(|state| state.notifications().heartbeat.clone());
    Ok(HeartbeatView { receiver: heartbeat.map(|heartbeat| heartbeat.receiver) })
}

async fn set_heartbeat(api: Arc<Api>, call: Call<(), NoQuery, HeartbeatRequest>) -> ApiResult<()> {
    let mut heartbeat = None;
    if let Some(url) = call.body.url.as_ref().map(|url| url.reveal().trim()) {
        let receiver =
            receiver_of(ChannelKind::Webhook, url).map_err(|reason| Failure::bad_request("channel_invalid", reason))?;
        let candidate = Heartbeat { address: api.context.sealer.seal(CHANNEL_SEAL_NAME, url), receiver };
        api.sender()
            .send_heartbeat(&candidate)
            .await
            .map_err(|reason| delivery_failure(&candidate.receiver, &reason))?;
        heartbeat = Some(candidate);
    }

    api.propose(call.key.attach_to(Command::SetHeartbeat(SetHeartbeat(heartbeat)))).await.map(drop)
}

fn delivery_failure(receiver: &str, reason: &str) -> Failure {
    Failure::bad_gateway("channel_unusable", "The message was not delivered.", format!("{receiver}: {reason}."))
}
