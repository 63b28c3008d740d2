//! Errors that the router generates: each reason has a stable code, a status and an explanation.

use http::StatusCode;

/// Why the router refused a request or could not get a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The data is not an HTTP request.
    BadRequest,
    /// The request arrived without TLS on the HTTPS port.
    NeedsTls,
    /// A version other than 1.0, 1.1 or 2.
    BadVersion,
    /// `CONNECT`: this is not a forward proxy.
    BadMethod,
    /// The target is not a path, or contains a space or a control character.
    BadTarget,
    /// The first line is too long.
    TargetTooLong,
    /// A line is not a header.
    BadHeader,
    /// The head is too long, or has too many lines.
    HeadTooLarge,
    /// `Content-Length` is not a number, or there are two different values.
    BadLength,
    /// A transfer coding other than `chunked`.
    BadTransferCoding,
    /// The body is framed incorrectly, or ended early.
    BadBody,
    /// The request names no host.
    NoHost,
    /// `Host` contains a character that no host has.
    BadHost,
    /// The request contains different hosts.
    HostMismatch,
    /// The router has not received a table yet.
    NoTable,
    /// The table does not contain the hostname.
    NoRoute,
    /// The route has no backend.
    NoBackend,
    /// The route has no backend, because the machine with its data was removed.
    DataMissing,
    /// The route holds requests, and no backend appeared in time.
    HoldExpired,
    /// No backend accepted a connection.
    BackendRefused,
    /// Nothing responds at the backend's address.
    BackendUnreachable,
    /// The backend's queue of connections is full.
    BackendOverloaded,
    /// The backend closed the connection before the end of the response's head.
    BackendClosed,
    /// The backend's response is not HTTP.
    BackendProtocol,
    /// The head of the backend's response is too long, or has too many lines.
    BackendHeadTooLarge,
    /// The backend did not respond in time.
    BackendTimeout,
    /// This worker has no descriptors for more requests at backends.
    Overloaded,
    /// The cluster has removed this router's node, so its instances' addresses may belong to other applications now.
    Removed,
    /// A path that is routed to another type contains `..`.
    BadPath,
    /// The type is a TCP service.
    NotHttp,
    /// The visitor's address is not in the application's list.
    AddressDenied,
    /// The visitor has no valid password or session.
    LoginRequired,
    /// The ticket of a login is for another browser or hostname.
    BadTicket,
    /// The body is above the application's limit.
    BodyTooLarge,
    /// The address has sent too many requests or wrong passwords.
    RateLimited,
    /// The application's queue is full, or the request has waited too long.
    QueueFull,
    /// The application is in maintenance.
    Maintenance,
}

impl Refusal {
    /// All reasons, in the order of their discriminants.
    pub(crate) const ALL: [Self; 37] = [
        Self::BadRequest,
        Self::NeedsTls,
        Self::BadVersion,
        Self::BadMethod,
        Self::BadTarget,
        Self::TargetTooLong,
        Self::BadHeader,
        Self::HeadTooLarge,
        Self::BadLength,
        Self::BadTransferCoding,
        Self::BadBody,
        Self::NoHost,
        Self::BadHost,
        Self::HostMismatch,
        Self::NoTable,
        Self::NoRoute,
        Self::NoBackend,
        Self::DataMissing,
        Self::HoldExpired,
        Self::BackendRefused,
        Self::BackendUnreachable,
        Self::BackendOverloaded,
        Self::BackendClosed,
        Self::BackendProtocol,
        Self::BackendHeadTooLarge,
        Self::BackendTimeout,
        Self::Overloaded,
        Self::Removed,
        Self::BadPath,
        Self::NotHttp,
        Self::AddressDenied,
        Self::LoginRequired,
        Self::BadTicket,
        Self::BodyTooLarge,
        Self::RateLimited,
        Self::QueueFull,
        Self::Maintenance,
    ];

    /// The index in [`ALL`](Self::ALL).
    pub(crate) fn index(self) -> usize {
        self as usize
    }

    /// The stable code for programs.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::BadRequest => "bad_request",
            Self::NeedsTls => "needs_tls",
            Self::BadVersion => "bad_version",
            Self::BadMethod => "bad_method",
            Self::BadTarget => "bad_target",
            Self::TargetTooLong => "target_too_long",
            Self::BadHeader => "bad_header",
            Self::HeadTooLarge => "head_too_large",
            Self::BadLength => "bad_length",
            Self::BadTransferCoding => "bad_transfer_coding",
            Self::BadBody => "bad_body",
            Self::NoHost => "no_host",
            Self::BadHost => "bad_host",
            Self::HostMismatch => "host_mismatch",
            Self::NoTable => "no_table",
            Self::NoRoute => "no_route",
            Self::NoBackend => "no_backend",
            Self::DataMissing => "data_missing",
            Self::HoldExpired => "hold_expired",
            Self::BackendRefused => "backend_refused",
            Self::BackendUnreachable => "backend_unreachable",
            Self::BackendOverloaded => "backend_overloaded",
            Self::BackendClosed => "backend_closed",
            Self::BackendProtocol => "backend_protocol",
            Self::BackendHeadTooLarge => "backend_head_too_large",
            Self::BackendTimeout => "backend_timeout",
            Self::Overloaded => "overloaded",
            Self::Removed => "node_removed",
            Self::BadPath => "bad_path",
            Self::NotHttp => "not_http",
            Self::AddressDenied => "address_denied",
            Self::LoginRequired => "login_required",
            Self::BadTicket => "bad_ticket",
            Self::BodyTooLarge => "body_too_large",
            Self::RateLimited => "rate_limited",
            Self::QueueFull => "queue_full",
            Self::Maintenance => "maintenance",
        }
    }

    pub(crate) fn status(self) -> StatusCode {
        match self {
            Self::BadRequest
            | Self::NeedsTls
            | Self::BadTarget
            | Self::BadHeader
            | Self::BadLength
            | Self::BadBody
            | Self::NoHost
            | Self::BadHost
            | Self::BadPath
            | Self::HostMismatch => StatusCode::BAD_REQUEST,
            Self::LoginRequired => StatusCode::UNAUTHORIZED,
            Self::AddressDenied | Self::BadTicket => StatusCode::FORBIDDEN,
            Self::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::RateLimited => StatusCode::TOO_MANY_REQUESTS,
            Self::BadVersion => StatusCode::HTTP_VERSION_NOT_SUPPORTED,
            Self::BadMethod => StatusCode::METHOD_NOT_ALLOWED,
            Self::TargetTooLong => StatusCode::URI_TOO_LONG,
            Self::HeadTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Self::BadTransferCoding => StatusCode::NOT_IMPLEMENTED,
            Self::NoRoute | Self::NotHttp => StatusCode::NOT_FOUND,
            Self::NoTable
            | Self::NoBackend
            | Self::DataMissing
            | Self::HoldExpired
            | Self::Overloaded
            | Self::QueueFull
            | Self::Maintenance
            | Self::Removed => StatusCode::SERVICE_UNAVAILABLE,
            Self::BackendRefused | Self::BackendClosed | Self::BackendProtocol | Self::BackendHeadTooLarge => {
                StatusCode::BAD_GATEWAY
            }
            Self::BackendUnreachable | Self::BackendOverloaded | Self::BackendTimeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    /// The explanation for people.
    pub(crate) fn message(self) -> &'static str {
        match self {
            Self::BadRequest => {
                "This is not an HTTP request. This port does not accept TLS: for HTTPS, use the HTTPS port."
            }
            Self::NeedsTls => "This port expects HTTPS, but the request used plain HTTP.",
            Self::BadVersion => "This router supports only HTTP/1.0, HTTP/1.1 and HTTP/2.",
            Self::BadMethod => "This router does not support CONNECT.",
            Self::BadTarget => {
                "The URL of the request is not a path, or contains a space or a control character. \
                 Write spaces as %20."
            }
            Self::TargetTooLong => "The URL of the request, percent-encoded, is longer than 64 kB.",
            Self::BadHeader => {
                "A header line of the request has no colon, an invalid name, or a control character \
                 in its value."
            }
            Self::HeadTooLarge => {
                "The headers of the request, including cookies, are longer than 64 kB or have more \
                 than 256 lines."
            }
            Self::BadLength => "The Content-Length of the request is not a single number.",
            Self::BadTransferCoding => "Only `Transfer-Encoding: chunked` is supported, and only with HTTP/1.1.",
            Self::BadBody => "The body of the request ended early, or its chunks are malformed.",
            Self::NoHost => "The request names no host.",
            Self::BadHost => "The Host header is not a hostname with an optional port.",
            Self::HostMismatch => "The request names more than one host.",
            Self::NoTable => "This router has just started and has no routing table yet. Try again soon.",
            Self::NoRoute => "No application has this hostname.",
            Self::NoBackend => "The application has no running instance.",
            Self::DataMissing => {
                "The application is not running, because its data is missing. `pm status` shows its \
                 developers how to restore it."
            }
            Self::HoldExpired => "The application is switching to another release, which took too long.",
            Self::BackendRefused => "The application did not accept a connection.",
            Self::BackendUnreachable => "The machine of the application does not answer.",
            Self::BackendOverloaded => "The application is too slow for its load: scale it.",
            Self::BackendClosed => "The application closed the connection without an answer.",
            Self::BackendProtocol => "The application's answer is not valid HTTP.",
            Self::BackendHeadTooLarge => {
                "The headers of the application's answer are longer than 64 kB or have more than \
                 256 lines."
            }
            Self::BackendTimeout => "The application did not start to respond in time.",
            Self::Overloaded => "This router has too many requests in progress. Try again soon.",
            Self::Removed => "This router was removed from its cluster.",
            Self::BadPath => "The path of the request must not contain `..` here.",
            Self::NotHttp => "This application does not speak HTTP: connect to its own port.",
            Self::AddressDenied => "This application does not accept requests from your address.",
            Self::LoginRequired => "This application needs a password or a login.",
            Self::BadTicket => "Could not sign you in. Allow cookies, and open the application again.",
            Self::BodyTooLarge => "The body of the request is larger than this application accepts.",
            Self::RateLimited => "Your address has sent too many requests. Try again later.",
            Self::QueueFull => "The application is busy. Try again soon.",
            Self::Maintenance => "This application is down for maintenance. Try again soon.",
        }
    }

    /// True if the request belongs to no application, so it may be a health check of the router.
    pub(crate) fn is_unrouted(self) -> bool {
        matches!(self, Self::NoHost | Self::NoTable | Self::NoRoute | Self::Removed)
    }

    /// True if the connection must not be reused.
    pub(crate) fn should_close(self) -> bool {
        matches!(
            self,
            Self::BadRequest
                | Self::NeedsTls
                | Self::BadVersion
                | Self::BadMethod
                | Self::BadTarget
                | Self::TargetTooLong
                | Self::BadHeader
                | Self::HeadTooLarge
                | Self::BadLength
                | Self::BadTransferCoding
                | Self::BadBody
                | Self::BodyTooLarge
                | Self::HostMismatch
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_matches_its_index_and_has_a_unique_code() {
        let mut codes = std::collections::BTreeSet::new();
        for (index, refusal) in Refusal::ALL.into_iter().enumerate() {
            assert_eq!(refusal.index(), index);
            assert!(codes.insert(refusal.code()), "{refusal:?}");
        }
    }

    #[test]
    fn the_manual_names_every_refusal_with_its_status() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/http.md");
        let manual = std::fs::read_to_string(page).unwrap();
        for refusal in Refusal::ALL {
            let row = format!("| {} | `{}` |", refusal.status().as_u16(), refusal.code());
            assert!(manual.contains(&row), "{row}");
        }
    }
}
