//! Connects the endpoints that [`common::api`] declares with their handlers.
//!
//! A [`typed_route`] handler gets its input parsed and checked, and returns its output, in the declared types.
//! A handler with other types does not compile. A [`raw_route`] handler speaks HTTP itself: it streams, waits or
//! upgrades.

use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, FromRequest as _, FromRequestParts as _, Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use common::api::{self, Access, AnyJson, Content, Endpoint, Form, Method, Octets, RequestHeader, Text, Watch};
use futures_util::future::BoxFuture;
use http::{HeaderMap, StatusCode};
use pacemaker_console::LocalRead;
use pacemaker_views::protection::policy::{Policy, Subject};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::http::Api;
use crate::http::authentication::{Caller, ClientAddress, name_other_application};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{IdempotencyKey, Json, Path, Query};

/// An endpoint and its handler.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) declared: EndpointDeclaration,
    pub(crate) handler: MethodRouter<Arc<Api>>,
}

impl Route {
    /// Accepts larger bodies than other endpoints do.
    pub(crate) fn body_limit(mut self, bytes: usize) -> Self {
        self.handler = self.handler.layer(DefaultBodyLimit::max(bytes));
        self
    }
}

/// The declaration of an endpoint, with its types as schemas.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties")]
pub(crate) struct EndpointDeclaration {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    pub(crate) action: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) access: Access,
    pub(crate) is_fresh: bool,
    pub(crate) is_compared: bool,
    pub(crate) waits: bool,
    pub(crate) takes_key: bool,
    pub(crate) headers: &'static [RequestHeader],
    /// The query parameters, as the properties of an object.
    pub(crate) query: fn(&mut SchemaGenerator) -> Schema,
    pub(crate) body: BodyShape,
    pub(crate) responses: Vec<ResponseSpec>,
}

impl EndpointDeclaration {
    /// The endpoint's policy for protected applications. By default, a request waits for an approver.
    pub(crate) fn policy(&self) -> Policy {
        Policy::declared(self.method, self.path, self.access).unwrap_or(Policy::Waits(Subject::Cluster))
    }
}

/// One of an endpoint's answers, except for errors that all endpoints have in common.
#[derive(Debug)]
pub(crate) struct ResponseSpec {
    pub(crate) status: u16,
    pub(crate) body: BodyShape,
    /// Headers that the answer may have.
    pub(crate) headers: &'static [&'static str],
    /// What the answer means, if the status does not say so.
    pub(crate) description: Option<&'static str>,
}

/// The format of a body.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BodyShape {
    /// No body.
    Nothing,
    /// JSON of this schema.
    Json(fn(&mut SchemaGenerator) -> Schema),
    /// Any JSON.
    AnyJson,
    /// Bytes.
    Octets,
    /// Text.
    Text,
    /// A problem document.
    Problem,
}

/// A body whose format is known.
pub(crate) trait BodyFormat {
    const SHAPE: BodyShape;
    /// True if 204 says that there is nothing newer.
    const IS_OPTIONAL: bool = false;
}

impl BodyFormat for () {
    const SHAPE: BodyShape = BodyShape::Nothing;
}

impl<T: JsonSchema> BodyFormat for api::Json<T> {
    const SHAPE: BodyShape = BodyShape::Json(SchemaGenerator::subschema_for::<T>);
}

impl<T: JsonSchema> BodyFormat for Watch<T> {
    const SHAPE: BodyShape = BodyShape::Json(SchemaGenerator::subschema_for::<T>);
    const IS_OPTIONAL: bool = true;
}

impl BodyFormat for AnyJson {
    const SHAPE: BodyShape = BodyShape::AnyJson;
}

impl BodyFormat for Text {
    const SHAPE: BodyShape = BodyShape::Text;
}

impl BodyFormat for Octets {
    const SHAPE: BodyShape = BodyShape::Octets;
}

impl EndpointDeclaration {
    fn of<P, Q: JsonSchema, B: BodyFormat, A: BodyFormat>(endpoint: &'static Endpoint<P, Q, B, A>) -> Self {
        let mut responses = vec![ResponseSpec {
            status: endpoint.status,
            body: A::SHAPE,
            headers: endpoint.response_headers,
            description: None,
        }];
        if A::IS_OPTIONAL {
            responses.push(ResponseSpec {
                status: StatusCode::NO_CONTENT.as_u16(),
                body: BodyShape::Nothing,
                headers: &[],
                description: Some("There is nothing newer yet; ask again."),
            });
        }
        responses.extend(endpoint.others.iter().map(|other| ResponseSpec {
            status: other.status,
            body: match other.content {
                Content::Nothing => BodyShape::Nothing,
                Content::Problem => BodyShape::Problem,
                Content::Octets => BodyShape::Octets,
            },
            headers: other.headers,
            description: Some(other.meaning),
        }));

        Self {
            method: endpoint.method.as_str(),
            path: endpoint.path,
            action: endpoint.action,
            summary: endpoint.summary,
            access: endpoint.access,
            is_fresh: endpoint.is_fresh,
            is_compared: endpoint.is_compared,
            waits: endpoint.waits,
            takes_key: endpoint.takes_key,
            headers: endpoint.headers,
            query: Q::json_schema,
            body: B::SHAPE,
            responses,
        }
    }

    /// True if `after` says what the client has, and the answer waits for something newer.
    pub(crate) fn is_watch(&self) -> bool {
        self.waits && self.responses.iter().any(|response| response.status == 204)
    }
}

/// A request to a typed endpoint.
#[derive(Debug)]
pub(crate) struct Call<P = (), Q = api::NoQuery, B = ()> {
    /// The path parameters.
    pub(crate) path: P,
    /// The query parameters.
    pub(crate) query: Q,
    pub(crate) body: B,
    pub(crate) caller: Caller,
    /// The address that the request comes from.
    pub(crate) sender: ClientAddress,
    pub(crate) key: IdempotencyKey,
    pub(crate) headers: HeaderMap,
    /// True if the request is answered from the local state, without asking the leader.
    pub(crate) is_local_read: bool,
}

/// A body that a typed handler can read.
pub(crate) trait FromBody: Form<Value: Send> {
    fn read(request: Request) -> impl Future<Output = ApiResult<Self::Value>> + Send;
}

impl FromBody for () {
    async fn read(_: Request) -> ApiResult<()> {
        Ok(())
    }
}

impl<T: DeserializeOwned + Send> FromBody for api::Json<T> {
    async fn read(request: Request) -> ApiResult<T> {
        Json::from_request(request, &()).await.map(|Json(body)| body)
    }
}

/// An answer that a typed handler can write.
pub(crate) trait IntoBody: Form {
    fn write(value: Self::Value) -> Response;
}

impl IntoBody for () {
    fn write((): ()) -> Response {
        ().into_response()
    }
}

impl<T: Serialize> IntoBody for api::Json<T> {
    fn write(value: T) -> Response {
        axum::Json(value).into_response()
    }
}

/// Creates a route whose handler has the declared types.
pub(crate) fn typed_route<P, Q, B, A, H, F>(endpoint: &'static Endpoint<P, Q, B, A>, handler: H) -> Route
where
    P: DeserializeOwned + Send + 'static,
    Q: DeserializeOwned + JsonSchema + Send + 'static,
    B: FromBody + BodyFormat + 'static,
    A: IntoBody + BodyFormat + 'static,
    H: Fn(Arc<Api>, Call<P, Q, B::Value>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = ApiResult<A::Value>> + Send + 'static,
{
    let erased_handler: ErasedHandler = Arc::new(move |api, request| {
        let handler = handler.clone();
        Box::pin(async move {
            let call = read_call::<P, Q, B>(request, endpoint.takes_key).await?;
            handler(api, call).await.map(A::write)
        })
    });
    raw_route(endpoint, serve(endpoint.method, endpoint.status, erased_handler))
}

/// A typed handler without its types, so that axum's code is compiled once, and not for each endpoint.
type ErasedHandler = Arc<dyn Fn(Arc<Api>, Request) -> BoxFuture<'static, ApiResult<Response>> + Send + Sync>;

fn serve(method: Method, status: u16, handler: ErasedHandler) -> MethodRouter<Arc<Api>> {
    let status = StatusCode::from_u16(status).unwrap_or_default();
    let answer = move |State(api): State<Arc<Api>>, caller: Caller, request: Request| async move {
        let outcome = handler(Arc::clone(&api), request).await;
        let mut response = match outcome {
            Ok(response) => response,
            Err(failure) => return Err(api.read(|state| name_other_application(failure, &caller, state))),
        };
        *response.status_mut() = status;
        Ok::<Response, Failure>(response)
    };
    on(method_filter(method), answer)
}

async fn read_call<P, Q, B>(request: Request, takes_key: bool) -> ApiResult<Call<P, Q, B::Value>>
where
    P: DeserializeOwned + Send,
    Q: DeserializeOwned,
    B: FromBody,
{
    let (mut parts, body) = request.into_parts();
    let Path(path) = Path::from_request_parts(&mut parts, &()).await?;
    let Query(query) = Query::from_request_parts(&mut parts, &()).await?;
    let caller = Caller::from_request_parts(&mut parts, &()).await?;
    let key = if takes_key {
        IdempotencyKey::from_request_parts(&mut parts, &()).await?
    } else {
        IdempotencyKey::of_user(&parts)
    };
    let sender = parts.extensions.get().copied().unwrap_or_default();
    let headers = parts.headers.clone();
    let is_local_read = parts.extensions.get::<LocalRead>().is_some();

    Ok(Call {
        path,
        query,
        body: B::read(Request::from_parts(parts, body)).await?,
        caller,
        sender,
        key,
        headers,
        is_local_read,
    })
}

/// Creates a route whose handler reads the request and writes the answer itself.
pub(crate) fn raw_route<P, Q: JsonSchema, B: BodyFormat, A: BodyFormat>(
    endpoint: &'static Endpoint<P, Q, B, A>,
    handler: MethodRouter<Arc<Api>>,
) -> Route {
    Route { declared: EndpointDeclaration::of(endpoint), handler }
}

fn method_filter(method: Method) -> MethodFilter {
    match method {
        Method::Head => MethodFilter::HEAD,
        Method::Get => MethodFilter::GET,
        Method::Post => MethodFilter::POST,
        Method::Put => MethodFilter::PUT,
        Method::Delete => MethodFilter::DELETE,
    }
}
