//! The registries of workspaces, and their webhook.

use std::sync::Arc;

use axum::extract::State;
use common::api::NoQuery;
use common::api::registries::{ADD, HOOK, LIST, NewRegistry, REMOVE, RegistryView};
use common::application::image::{RegistryAccess, registry_name};
use common::id::WorkspaceStub;
use pacemaker_core::command::{Command, SetRegistry};
use pacemaker_core::records::settings::Registry;
use pacemaker_views::workspaces;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Raw;

/// The largest webhook. GitHub sends the largest, of about 20 kB.
const HOOK_MAX_BYTES: usize = 256 << 10;

/// The most bytes of a user name and its password. Google's password is a key file of 2 kB.
const LOGIN_MAX_BYTES: usize = 16 << 10;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&LIST, list),
        typed_route(&ADD, add),
        typed_route(&REMOVE, remove),
        raw_route(&HOOK, axum::routing::post(hook)).body_limit(HOOK_MAX_BYTES),
    ]
}

async fn list(api: Arc<Api>, call: Call<WorkspaceStub>) -> ApiResult<Vec<RegistryView>> {
    Ok(api.read(|state| workspaces::registries(state, &call.path).map(|(view, _)| view).collect()))
}

async fn add(api: Arc<Api>, call: Call<WorkspaceStub, NoQuery, NewRegistry>) -> ApiResult<RegistryView> {
    let NewRegistry { registry, mirror, username, password } = call.body;
    let registry = parse_host(&registry)?;
    let mirror = mirror.as_deref().map(parse_host).transpose()?;
    let login = match (username.clone(), password) {
        (None, None) => None,
        (Some(name), Some(password)) if name.len() + password.reveal().len() <= LOGIN_MAX_BYTES => {
            Some((name, password))
        }
        _ => {
            let reason = format!("A login needs a user name and a password, with at most {LOGIN_MAX_BYTES} bytes.");
            return Err(Failure::bad_request("registry_invalid", reason));
        }
    };

    let access = RegistryAccess { registry: registry.clone(), mirror: mirror.clone(), login };
    let text = serde_json::to_string(&access).map_err(|error| Failure::internal("storing a login", &error))?;
    let command = SetRegistry {
        workspace: call.path,
        host: registry.clone(),
        registry: Some(Registry {
            mirror: mirror.clone(),
            username: username.clone(),
            access: api.context.sealer.seal(&RegistryAccess::variable(&registry), &text),
        }),
    };

    api.propose(call.key.attach_to(Command::SetRegistry(command))).await?;
    Ok(RegistryView { registry, mirror, username })
}

async fn remove(api: Arc<Api>, call: Call<(WorkspaceStub, String)>) -> ApiResult<()> {
    let (workspace, name) = call.path;
    let command = SetRegistry { workspace, host: parse_host(&name)?, registry: None };
    api.submit(call.key.attach_to(Command::SetRegistry(command))).await
}

/// The response is always the same, so it reveals nothing.
async fn hook(State(api): State<Arc<Api>>, Raw(body): Raw) -> &'static str {
    api.image_updates.handle_webhook(&String::from_utf8_lossy(&body));
    "Applications with `auto_update` will look for a newer image.\n"
}

fn parse_host(text: &str) -> ApiResult<String> {
    let reason = "A registry is a hostname with an optional port, such as ghcr.io or registry.example.com:5000.";
    registry_name(text).ok_or_else(|| Failure::bad_request("registry_invalid", reason))
}
