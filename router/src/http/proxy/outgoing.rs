//! A request on its way to a backend, with everything needed to send it again.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use common::network::VISITOR_HEADER;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, TE, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, Version};
use hyper::body::{Body as _, Incoming};

use super::backends::Purpose;
use crate::buffer::Buffer;
use crate::config::ROUTER_SECRET_HEADER;
use crate::connections::activity::Activity;
use crate::connections::client::Client;
use crate::http::bypass::BodyFraming;
use crate::http::collected_body::CollectedBody;
use crate::http::file_cache::FileKey;
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::http::request_body::RequestBody;
use crate::http::streamed_body::{StreamedBody, Upload, UploadError};
use crate::http::{headers, target};
use crate::rules::paths;
use crate::upstream::in_flight::UploadInFlight;

/// A request that may have to be sent again.
pub(super) struct OutgoingRequest {
    pub(super) method: Method,
    pub(super) uri: Uri,
    /// The path as the client wrote it, if `uri` cannot represent it.
    pub(super) target: Option<Bytes>,
    pub(super) headers: HeaderMap,
    /// The version that the client speaks.
    pub(super) version: Version,
    /// The `uri` and `target` for the chosen backend, if its rules change them.
    rewritten: Option<Box<RewrittenTarget>>,
    /// The client's connection, if the client supports interim responses.
    interim: Option<Arc<Activity>>,
    /// `None` while the body is being sent.
    body: Option<RequestBody>,
    pub(super) upload: Option<Rc<Upload>>,
    /// The method is idempotent, and the request can be rebuilt.
    pub(super) is_replayable: bool,
}

/// The target of a request as its backend gets it.
struct RewrittenTarget {
    uri: Uri,
    /// The path, if `uri` cannot represent it.
    target: Option<Bytes>,
}

impl OutgoingRequest {
    pub(super) fn new(mut parts: Parts, body: Incoming, client: &Client, record: &mut Record) -> Self {
        declare_framing(&mut parts, &body);
        let (body, upload) = if body.is_end_stream() {
            (RequestBody::Empty, None)
        } else {
            let body = StreamedBody::new(body, Arc::clone(&client.activity));
            let upload = Rc::clone(&body.upload);
            record.set_upload(Rc::clone(&upload));
            (RequestBody::Streamed(Box::new(body)), Some(upload))
        };

        Self {
            is_replayable: target::is_idempotent(&parts.method) && upload.is_none(),
            interim: (parts.version == Version::HTTP_11).then(|| Arc::clone(&client.activity)),
            method: parts.method,
            uri: parts.uri,
            target: None,
            headers: parts.headers,
            version: parts.version,
            rewritten: None,
            body: Some(body),
            upload,
        }
    }

    /// The path and query as the client wrote them.
    pub(super) fn target(&self) -> &[u8] {
        let path = self.uri.path_and_query().map_or("", PathAndQuery::as_str);
        self.target.as_deref().unwrap_or(path.as_bytes())
    }

    /// The host as the client wrote it.
    pub(super) fn host(&self) -> Option<&HeaderValue> {
        self.headers.get(HOST)
    }

    /// The key for the cache of static files; none unless this is a plain `GET` whose backend is chosen.
    pub(super) fn file_key(&self, record: &Record) -> Option<FileKey> {
        if self.method != Method::GET || self.upload.is_some() {
            return None;
        }
        let rules = record.in_flight()?.route().rules.as_deref();
        let prefix = rules.and_then(|rules| rules.spec.strip.as_deref());
        FileKey::new(self.target(), prefix.unwrap_or_default(), &self.headers)
    }

    /// Adds the secret for the local API proxy, and the visitor's address that the secret vouches for.
    pub(super) fn add_proxy_secret(&mut self, proxy_secret: HeaderValue, visitor: IpAddr) {
        let visitor = HeaderValue::try_from(visitor.to_canonical().to_string());
        self.headers.insert(VISITOR_HEADER, visitor.expect("an address is allowed in a header"));
        self.headers.insert(ROUTER_SECRET_HEADER, proxy_secret);
    }

    /// Adapts the request to a backend that gets it without `prefix`, or over HTTP/2.
    pub(super) fn rewrite(&mut self, prefix: &str, purpose: Purpose) -> Result<(), Refusal> {
        self.rewritten = None;
        if prefix.is_empty() && purpose != Purpose::Http2 {
            return Ok(());
        }

        let path = self.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        let mut uri = Uri::builder().path_and_query(paths::strip(path.as_bytes(), prefix));
        if purpose == Purpose::Http2 {
            uri = uri.scheme("http").authority(self.host().ok_or(Refusal::NoHost)?.as_bytes());
            // gRPC servers require this header.
            self.headers.insert(TE, HeaderValue::from_static("trailers"));
            if let Some(upload) = &self.upload {
                upload.is_for_http2.set(true);
            }
        }

        if let Ok(prefix) = HeaderValue::try_from(prefix)
            && !prefix.is_empty()
        {
            self.headers.insert(headers::FORWARDED_PREFIX, prefix);
        }

        let target = self.target.as_ref().map(|target| paths::strip(target, prefix).into());
        let uri = uri.build().map_err(|_| Refusal::BadTarget)?;
        self.rewritten = Some(Box::new(RewrittenTarget { uri, target }));
        Ok(())
    }

    /// The path for the backend, if the request's URI cannot represent it.
    pub(super) fn backend_target(&self) -> Option<Bytes> {
        self.rewritten.as_deref().map_or(&self.target, |rewritten| &rewritten.target).clone()
    }

    /// The length of the body; 0 if it is unknown.
    pub(super) fn declared_length(&self) -> u64 {
        self.body.as_ref().map_or(0, |body| body.size_hint().lower())
    }

    /// The part of that length which the client has yet to send.
    pub(super) fn unread_length(&self) -> u64 {
        let buffered = self.upload.as_ref().map_or(0, |upload| upload.progress.get().buffered_bytes);
        self.declared_length().saturating_sub(buffered)
    }

    /// The length of the body, if it is known.
    pub(super) fn exact_length(&self) -> Option<u64> {
        self.body.as_ref()?.size_hint().exact()
    }

    /// Receives a streamed body into `buffer`.
    pub(super) async fn collect_body(&mut self, buffer: Buffer) -> Result<(), UploadError> {
        let streamed = self.body.take_if(|body| matches!(body, RequestBody::Streamed(_)));
        let Some(RequestBody::Streamed(streamed)) = streamed else {
            return Ok(());
        };
        let has_length = streamed.size_hint().exact().is_some();
        let collected = CollectedBody::receive(*streamed, buffer).await?;

        // Some servers, such as those of WSGI and PHP, ignore a body that comes in chunks.
        if !has_length && let Some(length) = collected.size_hint().exact() {
            self.headers.remove(TRANSFER_ENCODING);
            self.headers.insert(CONTENT_LENGTH, length.into());
        }
        self.body = Some(RequestBody::Collected(Box::new(collected)));
        Ok(())
    }

    /// True if the router has waited for the body before it chose a backend.
    pub(super) fn was_collected(&self) -> bool {
        matches!(self.body, Some(RequestBody::Collected(_)))
    }

    /// Keeps `in_flight` until the client has sent the whole body.
    pub(super) fn count_upload(&mut self, in_flight: UploadInFlight) {
        if let Some(RequestBody::Streamed(body)) = &mut self.body {
            body.in_flight = Some(in_flight);
        }
    }

    /// Refuses a body that is declared to be larger than `limit`, and cuts off a body that turns out to be larger.
    pub(super) fn limit_body(&self, limit: u64) -> Result<(), Refusal> {
        if let Some(upload) = &self.upload {
            upload.limit.set(Some(limit));
        }
        if self.declared_length() > limit {
            return Err(Refusal::BodyTooLarge);
        }
        Ok(())
    }

    /// Returns the request to send; keeps what a repetition needs.
    pub(super) fn take(&mut self) -> Request<RequestBody> {
        let mut request = if self.is_replayable {
            let mut request = Request::new(RequestBody::Empty);
            *request.headers_mut() = self.headers.clone();
            request
        } else {
            let body = self.body.take().unwrap_or(RequestBody::Empty);
            let mut request = Request::new(body);
            *request.headers_mut() = std::mem::take(&mut self.headers);
            request
        };

        *request.method_mut() = self.method.clone();
        *request.uri_mut() = self.uri.clone();
        if let Some(RewrittenTarget { uri, .. }) = self.rewritten.as_deref() {
            *request.uri_mut() = uri.clone();
            if uri.authority().is_some() {
                request.headers_mut().remove(HOST);
            }
        }

        if let Some(activity) = &self.interim {
            let activity = Arc::clone(activity);
            hyper::ext::on_informational(&mut request, move |response| {
                if response.status() == StatusCode::CONTINUE {
                    // hyper sends `100 Continue` itself when it starts to read the body.
                    return;
                }
                let mut headers = response.headers().clone();
                headers::forward_response(&mut headers);
                activity.bypass.send_interim(response.status(), &headers);
            });
        }

        request
    }

    /// True if the request is waiting for its client, not for the backend.
    pub(super) fn awaits_client(&self) -> bool {
        self.upload.as_ref().is_some_and(|upload| upload.progress.get().is_awaited)
    }

    /// Takes back a request that was not sent; true if it can be sent again.
    pub(super) fn restore(&mut self, unsent: Option<Request<RequestBody>>) -> bool {
        let Some(request) = unsent else {
            return self.is_replayable;
        };
        if !self.is_replayable {
            let (parts, body) = request.into_parts();
            self.headers = parts.headers;
            let host = parts.uri.authority().and_then(|host| HeaderValue::try_from(host.as_str()).ok());
            self.headers.extend(host.map(|host| (HOST, host)));
            self.body = Some(body);
        }
        true
    }
}

/// The framing of a request's body.
pub(super) fn body_framing(body: &Incoming) -> BodyFraming {
    match body.size_hint().exact() {
        Some(length) => BodyFraming::Length(length),
        None => BodyFraming::Chunks,
    }
}

/// Declares the framing of a `GET` or `HEAD` with a body, and asks the backend to close the connection afterwards.
///
/// Few applications read the body of a `GET`. If the connection were reused, they would take it for the next request.
fn declare_framing(parts: &mut Parts, body: &Incoming) {
    let expects_no_body = matches!(parts.method, Method::GET | Method::HEAD);
    if !expects_no_body || body.is_end_stream() {
        return;
    }

    if body.size_hint().exact().is_none() {
        parts.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    if !parts.headers.contains_key(CONNECTION) {
        parts.headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
}
