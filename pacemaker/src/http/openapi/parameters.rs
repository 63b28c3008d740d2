//! Parameters of requests, and headers of requests and answers.
//!
//! A name means the same everywhere in the API, so its type is defined only once, here.

use common::api::comparison::CONFIRMS_HEADER;
use common::api::logs::LOG_TIMES;
use common::api::{
    CUT_OFF, DRAINING, IDEMPOTENCY_KEY, LOG_END, LOG_OFFSET, RequestHeader, STALE, UPLOAD_LENGTH, UPLOAD_OFFSET,
    VersionAction,
};
use common::digest::Digest;
use common::id::{
    ApplicationId, ApplicationName, ChannelId, HostPattern, InstanceId, JobId, LogDrainId, NodeId, PluginName, RunId,
    ServiceName, TokenId, VersionNumber, WorkspaceStub,
};
use common::toolchain::tools::TOOLS;
use common::user::UserName;
use schemars::SchemaGenerator;
use serde_json::{Value, json};

use crate::http::comparison::consent::destroys_data;
use crate::http::endpoint::EndpointDeclaration;
use crate::http::extract::KEY_MAX_CHARACTERS;
use crate::http::openapi::schemas::without_links;

/// All parameters of an endpoint.
pub(super) fn parameters(endpoint: &EndpointDeclaration, generator: &mut SchemaGenerator) -> Vec<Value> {
    let mut parameters: Vec<Value> = endpoint
        .path
        .split('/')
        .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
        .map(|name| {
            let schema = schema(name, generator);
            json!({ "name": name, "in": "path", "required": true, "schema": schema })
        })
        .collect();

    let query = (endpoint.query)(generator).to_value();
    let is_required = |name: &str| query["required"].as_array().into_iter().flatten().any(|required| required == name);
    for (name, property) in query["properties"].as_object().into_iter().flatten() {
        parameters.push(json!({
            "name": name,
            "in": "query",
            "description": without_links(property["description"].as_str().unwrap_or_default()),
            "required": is_required(name),
            "schema": schema(name, generator),
        }));
    }

    let optional_key = endpoint.takes_key.then_some(RequestHeader { name: IDEMPOTENCY_KEY, is_required: false });
    let takes_consent = endpoint.is_compared || destroys_data(endpoint);
    let consent = takes_consent.then_some(RequestHeader { name: CONFIRMS_HEADER, is_required: false });
    for RequestHeader { name, is_required } in endpoint.headers.iter().copied().chain(optional_key).chain(consent) {
        let mut header = describe_header(name);
        header["name"] = canonical_name(name).into();
        header["in"] = "header".into();
        header["required"] = is_required.into();
        parameters.push(header);
    }

    parameters
}

/// The type of a parameter of the path or of the query.
fn schema(name: &str, generator: &mut SchemaGenerator) -> Value {
    let schema = match name {
        "action" => generator.subschema_for::<VersionAction>(),
        "application" => generator.subschema_for::<ApplicationId>(),
        "digest" => generator.subschema_for::<Digest>(),
        "channel" => generator.subschema_for::<ChannelId>(),
        "approval" => generator.subschema_for::<u64>(),
        "drain" => generator.subschema_for::<LogDrainId>(),
        "instance" => generator.subschema_for::<InstanceId>(),
        "job" => generator.subschema_for::<JobId>(),
        "node" => generator.subschema_for::<NodeId>(),
        "offer" => generator.subschema_for::<PluginName>(),
        "person" => generator.subschema_for::<UserName>(),
        // The name may end in `.git`, which names may contain.
        "repository" => generator.subschema_for::<ApplicationName>(),
        "run" => generator.subschema_for::<RunId>(),
        "service" => generator.subschema_for::<ServiceName>(),
        "domain" | "hostname" => generator.subschema_for::<HostPattern>(),
        "key" | "session" | "token" => generator.subschema_for::<TokenId>(),
        "version" => generator.subschema_for::<VersionNumber>(),
        "workspace" => generator.subschema_for::<WorkspaceStub>(),
        "after" | "before" | "limit" | "number" | "offset" | "tail" | "term" => {
            return json!({ "type": "integer", "minimum": 0 });
        }
        "registry" => return json!({ "type": "string", "pattern": "^[-.A-Za-z0-9]+(:[0-9]+)?$" }),
        "tool" => {
            return json!({ "type": "string", "enum": TOOLS.iter().map(|tool| tool.name).collect::<Vec<_>>() });
        }
        "completed" | "follow" | "wait" => return json!({ "type": "boolean" }),
        // Every value can be written as text.
        _ => return json!({ "type": "string" }),
    };
    json!(schema)
}

/// The meaning and the type of a header.
pub(super) fn describe_header(name: &str) -> Value {
    let number = || json!({ "type": "integer", "minimum": 0 });
    let text = || json!({ "type": "string" });
    let (description, schema) = match name {
        IDEMPOTENCY_KEY => (
            "A random value that the client chooses for each change. \
             A request that is repeated with the same key takes effect only once, and gets the same answer.",
            json!({ "type": "string", "minLength": 1, "maxLength": KEY_MAX_CHARACTERS }),
        ),
        CONFIRMS_HEADER => (
            "Consent to a change with a warning, which is otherwise refused with the code `consent_required`: \
             the `id` of the comparison that the user has seen, or `yes` for any warning.",
            json!({ "type": "string", "pattern": "^(yes|[0-9a-f]{64})$" }),
        ),
        UPLOAD_OFFSET => (
            "In a request: the byte of the package at which the body begins. In an answer: \
             how many bytes have arrived, which is where the next request continues.",
            number(),
        ),
        UPLOAD_LENGTH => ("The size of the whole package in bytes.", number()),
        LOG_OFFSET => ("The offset after the last byte of the log that was sent: where to continue.", number()),
        LOG_TIMES => (
            "In the request: the most times that the response may have; it is cut to fit. In the response: \
             `OFFSET:MILLISECONDS` pairs with commas, each relative to the one before, for the lines from \
             that offset on.",
            json!({ "type": "string" }),
        ),
        LOG_END => (
            "`true` if the log was sent to its end and will not grow; otherwise missing.",
            json!({ "type": "boolean" }),
        ),
        STALE => {
            ("Present if the answer may lack the latest changes, because there is no leader; says so in words.", text())
        }
        DRAINING => ("`true` while an administrator drains the node; otherwise missing.", json!({ "type": "boolean" })),
        CUT_OFF => (
            "`true` while the node's router cannot reach instances that another router reaches; otherwise missing.",
            json!({ "type": "boolean" }),
        ),
        "range" => ("`bytes=N-`: from byte N to the end.", text()),
        "content-range" => ("`bytes N-LAST/SIZE`.", text()),
        "retry-after" => ("With a status of 503: the seconds after which to try again.", number()),
        _ => ("", text()),
    };
    json!({ "description": description, "schema": schema })
}

/// The usual spelling of a header's name: `Upload-Offset`, `PM-Log-End`.
pub(super) fn canonical_name(name: &str) -> String {
    let words = name.split('-').map(|word| match word.split_at_checked(1) {
        Some(_) if word == "pm" => "PM".to_owned(),
        Some((first, rest)) => first.to_ascii_uppercase() + rest,
        None => String::new(),
    });
    words.collect::<Vec<_>>().join("-")
}
