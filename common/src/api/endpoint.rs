//! Endpoints, declared once for the server, for clients, and for the OpenAPI document.

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::changes::Basis;
use crate::digest::Digest;
use crate::id::{
    ApplicationId, Generation, HostPattern, InstanceId, JobId, NodeId, PluginName, RunId, TokenId, WorkspaceStub,
};
use crate::node::Role;
use crate::rights::UserRole;
use crate::user::UserName;

/// An HTTP method on a path.
///
/// `P` is the type of the path's parameters, and `Q` that of the query string. `B` and `A` are the [forms](Form) of
/// the request and response bodies. Handlers and calls with other types do not compile.
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties")]
pub struct Endpoint<P, Q, B, A> {
    /// The HTTP method.
    pub method: Method,
    /// The path, with parameters as `{…}`, the syntax of both axum and OpenAPI.
    pub path: &'static str,
    /// What the endpoint does, phrased to follow "to": `restart the application`.
    pub action: &'static str,
    /// The summary in the OpenAPI document.
    pub summary: &'static str,
    /// The callers that may use it.
    pub access: Access,
    /// True if the response includes every change acknowledged before the request, whichever pacemaker responds.
    pub is_fresh: bool,
    /// True if the endpoint may wait or stream, and enforces its own time limits.
    pub waits: bool,
    /// The timeout of clients for a change, if their default is too short.
    pub timeout: Option<Duration>,
    /// True if it accepts an `Idempotency-Key`. Other endpoints can be repeated safely, because the request states the
    /// intended result: a member is removed, a package exists, a piece of a log is at its offset.
    pub takes_key: bool,
    /// True if it has a dry run, and its response has a [comparison](super::comparison).
    pub is_compared: bool,
    /// The headers that it reads.
    pub headers: &'static [RequestHeader],
    /// The HTTP status on success.
    pub status: u16,
    /// Headers that the response may have.
    pub response_headers: &'static [&'static str],
    /// Other responses, without the errors that all endpoints share.
    pub others: &'static [Reply],
    types: PhantomData<fn(P, Q, B) -> A>,
}

/// Leaves out the types.
impl<P, Q, B, A> fmt::Debug for Endpoint<P, Q, B, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method.as_str(), self.path)
    }
}

/// An HTTP method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Check whether something exists.
    Head,
    /// Read something.
    Get,
    /// Do something.
    Post,
    /// Set something to a given state.
    Put,
    /// Delete something.
    Delete,
}

impl Method {
    /// The name of the method in HTTP.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Head => "HEAD",
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Delete => "DELETE",
        }
    }
}

/// The callers that may use an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Anyone. The response reveals nothing about the cluster.
    Public,
    /// Pacemakers, identified by their certificates, even before there is any state. In clusters without certificates,
    /// the endpoint itself checks the caller.
    Peer,
    /// Nodes with a certificate, even an expired one, so that they can renew it.
    Renewal,
    /// All nodes, and administrators.
    Node,
    /// All nodes, and everyone with a token.
    Authenticated,
    /// Nodes with one of these roles, and administrators.
    Roles(&'static [Role]),
    /// Nodes with one of these roles, and users with this role anywhere.
    RolesAnd(&'static [Role], UserRole),
    /// Users with this role anywhere, and pacemakers, identified by their certificates.
    UserOrPacemaker(UserRole),
    /// Users with this role for what the path names, or for the whole cluster if it names nothing.
    User(UserRole),
    /// Viewers of the whole cluster, and pacemakers, identified by their certificates.
    ViewerOrPacemaker,
    /// Users with this role anywhere. The endpoint itself limits what they see and do.
    Anywhere(UserRole),
}

/// A header that an endpoint reads.
#[derive(Clone, Copy, Debug)]
pub struct RequestHeader {
    /// The name of the header.
    pub name: &'static str,
    /// True if every request must have it.
    pub is_required: bool,
}

/// A response other than the usual one.
#[derive(Clone, Copy, Debug)]
pub struct Reply {
    /// The HTTP status.
    pub status: u16,
    /// What the status means here.
    pub meaning: &'static str,
    /// Headers that it may have.
    pub headers: &'static [&'static str],
    /// The form of its body.
    pub content: Content,
}

/// The content of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// Nothing.
    Nothing,
    /// A [`Problem`](super::Problem).
    Problem,
    /// Bytes.
    Octets,
}

/// The form of a request or response body: `()` for none, or one of the types below.
pub trait Form {
    /// The Rust type that handlers and callers use.
    type Value;
}

/// A value of type `T` as JSON.
#[derive(Debug)]
pub struct Json<T>(PhantomData<fn() -> T>);
/// A value of type `T` as JSON, as soon as there is one newer than [`WatchQuery::after`]; status 204 if there is none
/// in time.
#[derive(Debug)]
pub struct Watch<T>(PhantomData<fn() -> T>);
/// Any JSON.
#[derive(Debug)]
pub struct AnyJson;
/// Text.
#[derive(Debug)]
pub struct Text;
/// Bytes.
#[derive(Debug)]
pub struct Octets;

/// The body of a successful response.
pub trait ResponseBody {
    /// The status of the response, unless the endpoint sets another with [`Endpoint::success_status`].
    const STATUS: u16 = 200;
}

impl ResponseBody for () {
    const STATUS: u16 = 204;
}

impl<T> ResponseBody for Json<T> {}
impl<T> ResponseBody for Watch<T> {}
impl ResponseBody for AnyJson {}
impl ResponseBody for Text {}
impl ResponseBody for Octets {}

impl Form for () {
    type Value = ();
}

impl<T> Form for Json<T> {
    type Value = T;
}

/// The query of endpoints without parameters in the query string.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NoQuery {}

/// The query of a watch.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct WatchQuery {
    /// The `generation` that the client has. The response waits for a newer one.
    #[serde(default)]
    pub after: Generation,
    /// If `false`, respond immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<bool>,
    /// The `basis` of the assignment, routing table or certificates that a node has, to get only their changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub basis: Option<Basis>,
}

impl WatchQuery {
    /// Waits for a generation newer than `after`.
    pub const fn after(after: Generation) -> Self {
        Self { after, wait: None, basis: None }
    }

    /// Asks for the current state without waiting.
    pub const fn at_once() -> Self {
        Self { after: Generation(0), wait: Some(false), basis: None }
    }
}

impl<P, Q, B, A: ResponseBody> Endpoint<P, Q, B, A> {
    const fn new(method: Method, path: &'static str, action: &'static str, summary: &'static str) -> Self {
        Self {
            method,
            path,
            action,
            summary,
            access: match method {
                Method::Get | Method::Head => Access::User(UserRole::Viewer),
                Method::Post | Method::Put | Method::Delete => Access::User(UserRole::Admin),
            },
            is_fresh: false,
            is_compared: false,
            waits: false,
            timeout: None,
            takes_key: matches!(method, Method::Post | Method::Put | Method::Delete),
            headers: &[],
            status: A::STATUS,
            response_headers: &[],
            others: &[],
            types: PhantomData,
        }
    }

    /// An endpoint that reads something; for viewers.
    pub const fn get(path: &'static str, action: &'static str, summary: &'static str) -> Self {
        Self::new(Method::Get, path, action, summary)
    }

    /// An endpoint that checks whether something exists; for viewers.
    pub const fn head(path: &'static str, action: &'static str, summary: &'static str) -> Self {
        Self::new(Method::Head, path, action, summary)
    }

    /// An endpoint that does something; for administrators.
    pub const fn post(path: &'static str, action: &'static str, summary: &'static str) -> Self {
        Self::new(Method::Post, path, action, summary)
    }

    /// An endpoint that sets a state; for administrators.
    pub const fn put(path: &'static str, action: &'static str, summary: &'static str) -> Self {
        Self::new(Method::Put, path, action, summary)
    }

    /// An endpoint that deletes something; for administrators.
    pub const fn delete(path: &'static str, action: &'static str, summary: &'static str) -> Self {
        Self::new(Method::Delete, path, action, summary)
    }

    /// Sets the role that callers need. The default is viewer to read, and administrator to make changes.
    #[must_use]
    pub const fn role(mut self, role: UserRole) -> Self {
        self.access = Access::User(role);
        self
    }

    /// Admits everyone who has the role anywhere. The endpoint itself limits what they see and do.
    #[must_use]
    pub const fn in_any_scope(mut self) -> Self {
        if let Access::User(role) = self.access {
            self.access = Access::Anywhere(role);
        }
        self
    }

    /// Sets access for callers other than users. Their requests take no `Idempotency-Key`.
    #[must_use]
    pub const fn access(mut self, access: Access) -> Self {
        self.access = access;
        self.takes_key = false;
        self
    }

    /// Makes the response include every change acknowledged before the request.
    #[must_use]
    pub const fn linearizable(mut self) -> Self {
        self.is_fresh = true;
        self
    }

    /// Adds a dry run and a comparison. Its handler must have no effects but the commands that it proposes.
    #[must_use]
    pub const fn with_dry_run(mut self) -> Self {
        self.is_compared = true;
        self
    }

    /// Lets the endpoint wait or stream. It must then enforce its own time limits.
    #[must_use]
    pub const fn long_running(mut self) -> Self {
        self.waits = true;
        self
    }

    /// Lets a change wait, and sets how long clients wait for it.
    #[must_use]
    pub const fn waits_up_to(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self.long_running()
    }

    /// Accepts an `Idempotency-Key`. Call this after [`Self::access`], which turns the key off.
    #[must_use]
    pub const fn with_idempotency_key(mut self) -> Self {
        self.takes_key = true;
        self
    }

    /// Takes no `Idempotency-Key`, although the method is one that makes changes.
    #[must_use]
    pub const fn without_idempotency_key(mut self) -> Self {
        self.takes_key = false;
        self
    }

    /// Sets the headers that it reads.
    #[must_use]
    pub const fn headers(mut self, headers: &'static [RequestHeader]) -> Self {
        self.headers = headers;
        self
    }

    /// Sets the HTTP status on success; the default is 200, or 204 without a body.
    #[must_use]
    pub const fn success_status(mut self, status: u16) -> Self {
        self.status = status;
        self
    }

    /// Sets the headers that the response may have.
    #[must_use]
    pub const fn response_headers(mut self, headers: &'static [&'static str]) -> Self {
        self.response_headers = headers;
        self
    }

    /// Sets the responses that are possible in addition to the usual one.
    #[must_use]
    pub const fn or(mut self, others: &'static [Reply]) -> Self {
        self.others = others;
        self
    }
}

/// The parameters of a path.
pub trait Names {
    /// The values, in the order of the path's parameters. They consist of characters that need no encoding in a path.
    fn values(&self) -> Vec<String>;
}

impl Names for () {
    fn values(&self) -> Vec<String> {
        Vec::new()
    }
}

macro_rules! names_one {
    ($($name:ty),+ $(,)?) => {$(
        impl Names for $name {
            fn values(&self) -> Vec<String> {
                vec![self.to_string()]
            }
        }
    )+};
}

names_one!(
    ApplicationId,
    crate::id::ChannelId,
    Digest,
    HostPattern,
    InstanceId,
    JobId,
    NodeId,
    UserName,
    PluginName,
    RunId,
    String,
    TokenId,
    WorkspaceStub,
    u64,
);

impl<T: fmt::Display, U: fmt::Display> Names for (T, U) {
    fn values(&self) -> Vec<String> {
        vec![self.0.to_string(), self.1.to_string()]
    }
}

impl<T: fmt::Display, U: fmt::Display, V: fmt::Display> Names for (T, U, V) {
    fn values(&self) -> Vec<String> {
        vec![self.0.to_string(), self.1.to_string(), self.2.to_string()]
    }
}

impl<P: Names, Q, B, A> Endpoint<P, Q, B, A> {
    /// The path with its parameters filled in.
    pub fn path_to(&self, names: &P) -> String {
        let mut values = names.values().into_iter();
        let parts = self.path.split('/').map(|part| {
            let value = if part.starts_with('{') { values.next() } else { None };
            value.unwrap_or_else(|| part.to_owned())
        });
        parts.collect::<Vec<_>>().join("/")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_parameters_are_filled_in() {
        let with_one_parameter: Endpoint<JobId, NoQuery, (), ()> = Endpoint::get("/v1/jobs/{job}/log", "", "");
        let with_three_parameters: Endpoint<(u64, u64, &str), NoQuery, (), ()> =
            Endpoint::post("/v1/a/{a}/v/{version}/{action}", "", "");

        assert_eq!(with_one_parameter.path_to(&JobId(7)), "/v1/jobs/7/log");
        assert_eq!(with_three_parameters.path_to(&(1, 2, "stop")), "/v1/a/1/v/2/stop");
    }
}
