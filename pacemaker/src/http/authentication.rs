//! The gate in front of every endpoint: it authorizes the caller, limits the time, and counts the request.
//!
//! A node shows its certificate (the listener has checked authority and cluster, and has put a [`PeerIdentity`] into
//! the request), a user a bearer token. In clusters without certificates, nodes share a token. When a node is removed,
//! its rights end at once, also for requests in progress.

mod attempts;
mod caller;
mod deadline;
mod guesses;
mod resource;
mod revocation;
mod user;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::api::{Access, PROTOCOL_HEADER, git};
use common::node::Role;
use common::protocol::ProtocolVersion;
use common::rights::UserRole;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue};
use node::tls::{PeerIdentity, wall_clock};
use pacemaker_core::command::{Command, RecordTokenUse};
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::cluster::TokenRole;
use pacemaker_core::records::users::Scope;
use pacemaker_core::users::rights;

use crate::config::{TOKEN_MAX_CHARACTERS, token_hash};
use crate::http::application_names::NameInPath;
use crate::http::error::{ApiResult, Failure};
use crate::http::{Api, protocol};
use crate::monitoring::metrics::RequestLabel;

use self::deadline::Leader;

pub(crate) use self::attempts::Attempts;
pub(crate) use self::caller::{Caller, removed};
pub(crate) use self::guesses::LoginThrottle;
use self::resource::Resource;
pub(crate) use self::user::{TokenUses, User};

/// Guards one endpoint.
#[derive(Clone, Debug)]
pub(crate) struct Gate {
    pub(crate) api: Arc<Api>,
    pub(crate) access: Access,
    /// True if the endpoint waits or streams, and limits its own duration.
    pub(crate) waits: bool,
    pub(crate) route: &'static str,
}

/// Passes a request on to its endpoint, or refuses it.
pub(crate) async fn middleware(State(gate): State<Gate>, mut request: Request, next: Next) -> Response {
    let method = method_name(request.method());
    let parts = RequestParts::from_request(&request);
    let client_ip = parts.address;
    let unknown_application = request.extensions().get::<NameInPath>().cloned();

    let admission = gate.check(parts).await.and_then(|caller| match unknown_application {
        Some(name) => Err(name.not_found()),
        None => Ok(caller),
    });
    let admission = admission.and_then(|caller| gate.check_protocol(request.headers(), &caller).map(|()| caller));
    let mut response = match admission {
        Err(failure) if gate.is_for_git() => failure.for_git(),
        Err(failure) => failure.into_response(),
        Ok(caller) => {
            request.extensions_mut().insert(caller.clone());
            request.extensions_mut().insert(ClientAddress(client_ip));
            gate.run_handler(&caller, next.run(request)).await
        }
    };
    response.headers_mut().insert(PROTOCOL_HEADER, ProtocolVersion::CURRENT.0.into());

    gate.api
        .metrics
        .requests
        .get_or_create(&RequestLabel { method, route: gate.route, status: response.status().as_u16() })
        .inc();
    response
}

/// The schemes in which an `Authorization` header may carry a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcceptedSchemes {
    Bearer,
    /// For git, which sends the token as a password.
    BearerOrBasic,
}

/// The secret in an `Authorization` header.
pub(crate) fn secret_of(header: &HeaderValue, accepted: AcceptedSchemes) -> Option<String> {
    let (scheme, secret) = header.to_str().ok()?.split_once(' ')?;
    let secret = secret.trim();
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(secret.to_owned());
    }
    if accepted != AcceptedSchemes::BearerOrBasic || !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }

    let login = String::from_utf8(STANDARD.decode(secret).ok()?).ok()?;
    // In a URL, a token may stand alone, in place of the user name.
    let (name, password) = login.split_once(':')?;
    let secret = if password.is_empty() { name } else { password };
    Some(secret.to_owned())
}

impl Gate {
    fn is_for_git(&self) -> bool {
        self.route.starts_with(git::PREFIX)
    }

    fn check_protocol(&self, request: &HeaderMap, caller: &Caller) -> ApiResult<()> {
        // The endpoint of pacemakers refuses them itself, in a form that they understand.
        if self.access == Access::Peer {
            return Ok(());
        }
        protocol::check_caller(request, caller.node(), self.route)
    }

    fn leader(&self) -> Leader {
        if self.api.members.cut_off_leader().is_some() {
            Leader::CutOff
        } else if self.api.proposer.has_leader() {
            Leader::Known
        } else {
            Leader::Unknown
        }
    }

    async fn run_handler(&self, caller: &Caller, handler: impl Future<Output = Response>) -> Response {
        match (self.waits, caller) {
            (false, _) => deadline::limit(handler, || self.leader()).await.unwrap_or_else(Failure::into_response),
            (true, Caller::Nobody | Caller::AnyNode) => handler.await,
            (true, Caller::Node(_) | Caller::User(_)) => {
                revocation::until_revoked(&self.api.replica, caller, handler).await
            }
        }
    }

    async fn check(&self, parts: RequestParts) -> Result<Caller, Failure> {
        let identity = parts.identity.as_ref();
        match self.access {
            Access::Public => return Ok(Caller::Nobody),
            Access::Peer => return self.check_peer(identity),
            Access::Renewal
            | Access::Node
            | Access::Authenticated
            | Access::Roles(_)
            | Access::RolesAnd(..)
            | Access::UserOrPacemaker(_)
            | Access::User(_)
            | Access::ViewerOrPacemaker
            | Access::Anywhere(_) => {}
        }

        // The state of a removed pacemaker is frozen, and the other pacemakers have a newer state.
        if self.api.proposer.is_removed() {
            return Err(Failure::unavailable(
                "member_removed",
                "This pacemaker was removed from the cluster; use another one.",
            ));
        }
        self.api.check_reachable()?;
        if !self.api.is_ready() {
            return Err(Failure::unavailable(
                "not_ready",
                if self.api.proposer.has_leader() {
                    "This pacemaker has just started and is catching up with its log."
                } else {
                    "This pacemaker has just started and is waiting for a leader. If that lasts, most pacemakers are \
                     down or unreachable, or have slow disks or wrong clocks: see pm.log."
                },
            ));
        }

        let caller = match (identity, &parts.token) {
            (Some(identity), None) => self.identify_node(identity)?,
            (_, Some(token)) => self.authenticate_token(token, parts.address).await?,
            (None, None) => {
                return Err(Failure::unauthenticated(
                    "Send `Authorization: Bearer <token>`, or present a node's certificate.",
                ));
            }
        };

        if let Err(failure) = self.authorize(&caller, &parts).await {
            tracing::warn!(
                caller = caller.author().map(|author| author.name),
                method = parts.method,
                route = self.route,
                "refused a request: the caller has no right to it"
            );
            return Err(failure);
        }

        if let Caller::User(user) = &caller {
            self.record_use(user);
        }
        Ok(caller)
    }

    fn record_use(&self, user: &User) {
        let Some(token) = self.api.token_uses.is_due(user, wall_clock()) else {
            return;
        };

        let proposer = self.api.proposer.clone();
        host::spawn(async move {
            let command = Command::RecordTokenUse(RecordTokenUse { token });
            if let Err(error) = proposer.propose(command).await {
                tracing::debug!(%error, "could not record the use of a token");
            }
        });
    }

    /// Refuses a caller without the right to use this endpoint.
    async fn authorize(&self, caller: &Caller, parts: &RequestParts) -> ApiResult<()> {
        if let Caller::User(user) = caller {
            user.check_second_factor(self.route)?;
            user.check_domains_only(parts.method, self.route)?;
        }

        let is_allowed = match (self.access, caller) {
            (Access::Public, _)
            | (Access::Authenticated, Caller::Node(_) | Caller::AnyNode | Caller::User(_))
            | (Access::Node, Caller::Node(_) | Caller::AnyNode)
            | (Access::Roles(_) | Access::RolesAnd(..), Caller::AnyNode)
            | (Access::Renewal, Caller::Node(_)) => true,
            (Access::Roles(roles) | Access::RolesAnd(roles, _), Caller::Node(identity)) => {
                roles.iter().any(|role| identity.roles.contains(role))
            }
            (Access::UserOrPacemaker(_) | Access::ViewerOrPacemaker, Caller::Node(identity)) => {
                identity.roles.contains(&Role::Pacemaker)
            }
            (
                Access::Anywhere(role) | Access::RolesAnd(_, role) | Access::UserOrPacemaker(role),
                Caller::User(user),
            ) => {
                if user.holder.rights.has_in_any_scope(role) {
                    return Ok(());
                }
                return Err(self.api.read(|state| user.missing_role(state, role, None)));
            }
            (Access::User(role), Caller::User(user)) => {
                return self.authorize_user(user, role, &parts.path).await;
            }
            (Access::ViewerOrPacemaker, Caller::User(user)) => {
                return self.authorize_user(user, UserRole::Viewer, "").await;
            }
            (Access::Node | Access::Roles(_), Caller::User(user)) => {
                return self.authorize_user(user, UserRole::Admin, "").await;
            }
            (Access::Peer, _)
            | (Access::Renewal, Caller::User(_) | Caller::AnyNode)
            | (Access::UserOrPacemaker(_) | Access::ViewerOrPacemaker, Caller::AnyNode)
            | (Access::User(_) | Access::Anywhere(_), Caller::Node(_) | Caller::AnyNode)
            | (_, Caller::Nobody) => false,
        };

        if is_allowed { Ok(()) } else { Err(caller.forbidden()) }
    }

    /// Checks the user's role for what the path names. What a user may not even see is reported as not found.
    async fn authorize_user(&self, user: &User, role: UserRole, path: &str) -> ApiResult<()> {
        let rights = &user.holder.rights;
        let check_role = || {
            self.api.read(|state| {
                let scope = match resource::from_path(state, self.route, path) {
                    Resource::Cluster => Scope::Cluster,
                    Resource::Existing(scope) if rights::allows(state, rights, UserRole::Viewer, scope) => scope,
                    // The endpoint says what does not exist.
                    Resource::Unknown if rights.can_see_all() => Scope::Cluster,
                    Resource::Existing(_) | Resource::Unknown => return Err(user::not_visible()),
                };
                if rights::allows(state, rights, role, scope) {
                    return Ok(());
                }
                Err(user.missing_role(state, role, Some(scope)))
            })
        };

        let first_result = check_role();
        if first_result.is_ok() || rights.can_see_all() {
            return first_result;
        }
        // The resource may have been created a moment ago, through another pacemaker.
        self.api.catch_up().await;
        check_role()
    }

    /// The node that a certificate identifies, if it still belongs to the cluster.
    fn identify_node(&self, identity: &PeerIdentity) -> Result<Caller, Failure> {
        let now = wall_clock();
        if self.access != Access::Renewal && identity.is_expired_at(now) {
            return Err(caller::expired(identity));
        }
        caller::check_not_removed(&self.api.replica, identity.node)?;
        self.api.certificates.record(identity);
        Ok(Caller::Node(identity.clone()))
    }

    /// Checks the certificate of another pacemaker, but not its membership. That pacemaker may know a newer state than
    /// this pacemaker, and a removed pacemaker must be told so in a way that pacemakers understand. So the endpoint
    /// checks both cases.
    fn check_peer(&self, identity: Option<&PeerIdentity>) -> Result<Caller, Failure> {
        let Some(identity) = identity else {
            if self.api.tls.is_none() {
                return Ok(Caller::Nobody);
            }
            return Err(Failure::unauthenticated("Present the certificate of a pacemaker."));
        };

        if identity.is_expired_at(wall_clock()) {
            return Err(caller::expired(identity));
        }
        let caller = Caller::Node(identity.clone());
        if identity.roles.contains(&Role::Pacemaker) {
            return Ok(caller);
        }

        tracing::warn!(
            caller = caller.author().map(|author| author.name),
            route = self.route,
            "refused a node that is not a pacemaker"
        );
        Err(caller.forbidden())
    }

    /// The caller that a token identifies. The comparison uses the token's SHA-256, which an attacker cannot steer, so
    /// its duration reveals nothing about a token.
    async fn authenticate_token(&self, header: &HeaderValue, address: Option<IpAddr>) -> Result<Caller, Failure> {
        let accepted = if self.is_for_git() { AcceptedSchemes::BearerOrBasic } else { AcceptedSchemes::Bearer };
        let token = secret_of(header, accepted)
            .filter(|token| token.len() <= TOKEN_MAX_CHARACTERS)
            .ok_or_else(|| Failure::unauthenticated("Send `Authorization: Bearer <token>`."))?;

        let hash = token_hash(&token);
        let lookup = || {
            self.api.read(|state| {
                if state.token_role(&hash) == Some(TokenRole::Node) {
                    return Some(Caller::AnyNode);
                }
                let user = User::from_token(state, &hash, address)?;
                Some(Caller::User(Arc::new(user)))
            })
        };

        let mut caller = lookup();
        if caller.is_none() {
            self.api.attempts.take()?;
            // The token may have been created a moment ago, through another pacemaker.
            self.api.catch_up().await;
            caller = lookup();
        }

        match caller {
            Some(Caller::User(user)) if user.has_expired(wall_clock()) => Err(user::expired(&user)),
            Some(caller) => Ok(caller),
            None => Err(Failure::unauthenticated("The token is not known; log in again.")),
        }
    }
}

/// The address that a request comes from.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientAddress(pub(crate) Option<IpAddr>);

/// The parts of a request that the gate checks.
struct RequestParts {
    identity: Option<PeerIdentity>,
    token: Option<HeaderValue>,
    address: Option<IpAddr>,
    method: &'static str,
    path: String,
}

impl RequestParts {
    fn from_request(request: &Request) -> Self {
        let address = request.extensions().get::<ConnectInfo<SocketAddr>>();
        Self {
            identity: request.extensions().get().cloned(),
            token: request.headers().get(AUTHORIZATION).cloned(),
            address: address.map(|ConnectInfo(address)| address.ip().to_canonical()),
            method: method_name(request.method()),
            path: request.uri().path().to_owned(),
        }
    }
}

/// The name of a method in the metrics. The names are a fixed set, so that clients cannot make the metrics grow.
fn method_name(method: &http::Method) -> &'static str {
    match method.as_str() {
        "GET" => "GET",
        "HEAD" => "HEAD",
        "POST" => "POST",
        "PUT" => "PUT",
        "DELETE" => "DELETE",
        _ => "OTHER",
    }
}

/// Adds the name of the application that is in the way to a failure, if the caller may see that application.
pub(super) fn name_other_application(mut failure: Failure, caller: &Caller, state: &pacemaker_core::State) -> Failure {
    if let Some(scope) = failure.take_other_application().map(Scope::Application)
        && caller.has_role(state, UserRole::Viewer, scope)
        && let (Some(workspace), Some(name)) = scope_names(state, scope)
    {
        return failure.with_advice(&format!("(the other application is `{name}` in workspace `{workspace}`)"));
    }
    failure
}
