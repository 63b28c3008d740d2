//! Exporting definitions, and applying them.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::api::definitions::Defined;
use common::api::documents::{APPLY, ApplyRequest, Document, EXPORT};
use common::api::{ApplicationFilter, NoQuery};
use common::id::ApplicationName;
use common::protocol::Feature;
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::command::{Define, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::variable_name;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::scopes::workspace_scope;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::Variables;
use pacemaker_core::records::users::Scope;
use pacemaker_views::definition::document::{self, Unmentioned};
use pacemaker_views::definition::secrets::{NewValue, value_to_store};
use pacemaker_views::definition::{self, compile};

use super::Api;
use super::authentication::Caller;
use super::definitions::{propose, to_response};
use super::deployments::may_deploy;
use super::endpoint::{Call, Route, typed_route};
use super::error::ApiResult;
use super::previews::check_previews;
use super::values::{invalid, is_valid_value};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&EXPORT, export), typed_route(&APPLY, apply)]
}

/// The applications for which the caller is a developer, without managed servers.
fn readable<'a>(state: &'a State, caller: &'a Caller) -> impl Iterator<Item = &'a Application> {
    state.applications().values().filter(|application| {
        application.serves.is_none() && caller.has_role(state, UserRole::Developer, Scope::Application(application.id))
    })
}

async fn export(api: Arc<Api>, call: Call<(), ApplicationFilter>) -> ApiResult<Document> {
    let ApplicationFilter { workspace, name } = call.query;
    let workspace = workspace.ok_or_else(|| invalid("The parameter `workspace` is missing."))?;

    api.read(|state| {
        let scope = workspace_scope(state, &workspace);
        let applications = readable(state, &call.caller)
            .filter(|application| scope == Some(Scope::Workspace(application.workspace)))
            .filter(|application| name.as_ref().is_none_or(|name| application.name.is_same(name)))
            .map(|application| (application.name.clone(), document::export(definition_of(state, application))))
            .collect();
        Ok(Document { applications })
    })
}

/// Reads all definitions before it changes any. If a request fails halfway, repeating it applies the rest.
async fn apply(api: Arc<Api>, call: Call<(), NoQuery, ApplyRequest>) -> ApiResult<Defined> {
    api.catch_up().await;
    let commands: Vec<Define> = call
        .body
        .document
        .applications
        .keys()
        .map(|name| api.read(|state| derive(&api, state, &call, name)))
        .collect::<ApiResult<_>>()?;

    let mut jobs = Vec::new();
    for define in commands {
        let outcome = propose(&api, call.key.clone().without_key(), define).await?;
        jobs.extend(to_response(&outcome).jobs);
    }
    Ok(Defined { jobs })
}

fn derive(
    api: &Api,
    state: &State,
    call: &Call<(), NoQuery, ApplyRequest>,
    name: &ApplicationName,
) -> ApiResult<Define> {
    let caller = &call.caller;
    let request = &call.body;
    let workspace = &request.workspace;
    let document = request.document.applications[name].clone();
    may_deploy(state, caller, workspace, name)?;

    let mut wanted = definition::definition(state, workspace, name);
    if let Some(id) = &document.code
        && wanted.code.is_none()
    {
        let code = readable(state, caller)
            .filter(|application| application.name.is_same(name.as_str()))
            .flat_map(|application| application.versions.values().rev())
            .map(Version::code)
            .find(|code| code.package.is_some() && code.id() == *id)
            .ok_or_else(|| {
                invalid(format!("No release of `{name}` has the code {id:.16}: deploy it, or leave out `code`."))
            })?;
        wanted.code = Some(code);
    }

    let unmentioned = if request.prune { Unmentioned::Prune } else { Unmentioned::Keep };
    let variables = values_to_store(api, state, &document.variables, &wanted.variables);
    let preview_variables = values_to_store(api, state, &document.preview_variables, &wanted.previews.variables);
    let define = document::applied(wanted, document, unmentioned)
        .and_then(|mut wanted| {
            // Upgrade from format 7: its pacemakers know no primary domains.
            if !state.supports(Feature::PrimaryDomains) {
                wanted.domains.values_mut().for_each(|domain| domain.primary = None);
            }
            wanted.variables.extend(variables);
            wanted.previews.variables.extend(preview_variables);
            compile::define(state, workspace, name, wanted, Operation::Edit)
        })
        .map_err(|rejection| Rejection { message: format!("`{name}`: {}", rejection.message), ..rejection })?;
    check_previews(state, caller, &define)?;
    Ok(define)
}

/// The variables of a document, with its secrets sealed. Invalid values are left out, so that they stay plain and the
/// check of the definition refuses them.
fn values_to_store(api: &Api, state: &State, texts: &BTreeMap<String, String>, current: &Variables) -> Variables {
    texts
        .iter()
        .filter(|(_, text)| is_valid_value(text))
        .map(|(key, text)| {
            let name = variable_name(key);
            let new = NewValue { name, plain: Some(text.as_str()), sealed: api.context.sealer.seal(name, text) };
            (key.clone(), value_to_store(state, new, current.get(key)))
        })
        .collect()
}
