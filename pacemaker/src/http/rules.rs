//! The rules that commands set at the routers, and tickets for applications behind a login.

use std::sync::Arc;
use std::time::Duration;

use common::api::rules::{
    CHANGE, CREATE_TICKET, EntryRequest, EntryTicket, RuleChange, RulesView, SET_WEIGHT, VIEW, Weight,
};
use common::api::{JobStarted, NoQuery};
use common::id::ApplicationId;
use common::rules::TICKET_PATH;
use common::secret::Secret;
use common::time::Span;
use http::StatusCode;
use node::rule_key::{RuleKey, SignedFor, VisitorSession};
use node::tls::wall_clock;
use pacemaker_core::command::{ChangeRule, Command, WeighVersion};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_views::routes::rules::{self, rules_view};
use pacemaker_views::routes::{self, addresses};
use reqwest::Url;
use tokio::time::{interval, timeout};

use crate::http::Api;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::written_files::propose_checked;

/// The longest wait for routers to confirm a change. By then, a dead router no longer counts.
const ROUTER_TIMEOUT: Duration = Duration::from_secs(5);
const ROUTER_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Enough for one redirect, and for a router's clock that is ahead.
const TICKET_TTL: Span = Span::seconds(120);
/// The length of a user's session: a working day, so that it rarely expires while a form is open.
const USER_SESSION: Span = Span::seconds(12 * 3600);
/// The length of a token's session, and of a link. It is shorter, because neither can be revoked.
const TOKEN_SESSION: Span = Span::seconds(3600);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&VIEW, view),
        typed_route(&CHANGE, change),
        typed_route(&SET_WEIGHT, set_weight),
        typed_route(&CREATE_TICKET, issue_ticket),
    ]
}

fn key(api: &Api) -> RuleKey {
    RuleKey::new(&api.context.sealer.router_secret())
}

async fn view(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<RulesView> {
    Ok(api.read(|state| rules_view(state, call.path))?)
}

async fn change(api: Arc<Api>, call: Call<ApplicationId, NoQuery, RuleChange>) -> ApiResult<RulesView> {
    let application = call.path;
    let mut change = call.body;
    if let RuleChange::Password { user, password: Some(password) } = &mut change {
        if password.reveal().is_empty() {
            return Err(Failure::bad_request("password_empty", "The password is empty."));
        }
        *password = Secret::new(key(&api).signature(SignedFor::Password(user), password.reveal()));
    }

    api.propose(call.key.attach_to(Command::ChangeRule(ChangeRule { application, change }))).await?;
    // The response waits for the routers, because the caller may begin a migration next.
    let is_pending =
        !super::comparison::is_dry_run() && timeout(ROUTER_TIMEOUT, wait_for_routers(&api, application)).await.is_err();
    let view = api.read(|state| rules_view(state, application))?;
    Ok(RulesView { is_pending, ..view })
}

async fn wait_for_routers(api: &Api, application: ApplicationId) {
    let mut ticker = interval(ROUTER_POLL_INTERVAL);
    loop {
        ticker.tick().await;
        if let Ok(reports) = api.leader.node_reports().await
            && api.read(|state| rules::are_routes_applied(state, application, &reports))
        {
            return;
        }
    }
}

async fn set_weight(api: Arc<Api>, call: Call<ApplicationId, NoQuery, Weight>) -> ApiResult<JobStarted> {
    let Weight { version, percent } = call.body;
    let target = VersionTarget::new(call.path, version);
    let command = Command::WeighVersion(WeighVersion { target, percent });
    job_started(&propose_checked(&api, call.key.attach_to(command)).await?, Vec::new())
}

async fn issue_ticket(api: Arc<Api>, call: Call<(), NoQuery, EntryRequest>) -> ApiResult<EntryTicket> {
    let holder = &call.caller.user().ok_or_else(|| call.caller.forbidden())?.holder;
    let request = call.body;

    let url_and_login = api.read(|state| {
        let url = Url::parse(&request.origin).ok()?.join(TICKET_PATH).ok()?;
        // Any other port could be the TCP service of another application.
        let routers = addresses::router_ports(state, api.routers);
        let is_router = matches!(url.scheme(), "http" | "https")
            && url.port().is_none_or(|port| port == routers.http || Some(port) == routers.https);
        if !is_router {
            return None;
        }
        let login = routes::login_at(state, request.application, url.host_str()?, holder)?;
        Some((url, login))
    });
    let (mut url, login) = url_and_login.ok_or_else(|| {
        Failure::new(
            StatusCode::NOT_FOUND,
            "not_found",
            "You cannot open this application.",
            "You have no role for it, or this is not one of its addresses. Ask an administrator for the role `viewer`, \
             or for `developer` if it is not installed yet.",
        )
    })?;

    // The creator of a token chooses its name, which must not be mistaken for a user's name.
    let user = if holder.is_login { holder.name.clone() } else { format!("token:{}", holder.name) };
    let length = if holder.is_login && request.state.is_some() { USER_SESSION } else { TOKEN_SESSION };
    let max_expiry = wall_clock().after(length);
    let session = VisitorSession {
        application: request.application,
        user,
        login,
        expires: holder.expires.unwrap_or(max_expiry).min(max_expiry),
    };

    let (purpose, expires) = match &request.state {
        Some(state) => (SignedFor::Ticket(&request.origin, state), wall_clock().after(TICKET_TTL)),
        None => (SignedFor::Link(&request.origin), session.expires),
    };
    let ticket = key(&api).sign(purpose, &(session, &request.next, expires));
    url.set_query(Some(&ticket));
    Ok(EntryTicket { url: url.into() })
}
