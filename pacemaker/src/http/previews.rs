//! The variables, the data and the limits of an application's previews.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::definitions::{Defined, PreviewsRequest, SET_PREVIEWS};
use common::api::repositories::{FETCH_PREVIEW, FetchPreview};
use common::id::ApplicationId;
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Define, Rejection};
use pacemaker_core::definition::define::Operation;
use pacemaker_core::definition::{invalid, variable_name};
use pacemaker_core::lookups::air_gaps::check_nodes;
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::preview_data::stored_paths;
use pacemaker_core::lookups::scopes::deployment_scope;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::Previews;
use pacemaker_core::records::users::Scope;
use pacemaker_views::definition::compile;
use pacemaker_views::definition::previews::inheritance::production_variables;
use pacemaker_views::definition::secrets::value_to_store;
use pacemaker_views::previews::upkeep::fetch_again;

use super::Api;
use super::authentication::Caller;
use super::definitions::{define, to_response};
use super::endpoint::{Call, Route, typed_route};
use super::error::{ApiResult, Failure};
use super::scopes::find_application;
use super::values::new_value;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&SET_PREVIEWS, set_previews), typed_route(&FETCH_PREVIEW, fetch_preview)]
}

async fn set_previews(api: Arc<Api>, call: Call<ApplicationId, NoQuery, PreviewsRequest>) -> ApiResult<Defined> {
    let derive = |state: &State| {
        let (application, workspace) = find_application(state, call.path)?;
        let mut wanted = definition_of(state, application);

        let previews = &mut wanted.previews;
        for change in &call.body.variables {
            previews.options.shared.remove(&change.name);
            let current = previews.variables.remove(change.name.as_str());
            if let Some(new) = new_value(&api, change)? {
                previews.variables.insert(change.name.to_string(), value_to_store(state, new, current.as_ref()));
            }
        }
        change_options(previews, &call.body)?;

        let define = compile::define(state, &workspace, &application.name, wanted, Operation::Edit)?;
        check_previews(state, &call.caller, &define)?;
        Ok(define)
    };

    Ok(to_response(&define(&api, call.key, derive).await?))
}

fn change_options(previews: &mut Previews, request: &PreviewsRequest) -> Result<(), Rejection> {
    let command_of = |text: &String| Some(text.clone()).filter(|command| !command.trim().is_empty());
    let had_scrub = previews.scrub.is_some();
    let options = &mut previews.options;

    match (request.scrub.as_ref().map(command_of), request.seed.as_ref().map(command_of)) {
        (Some(Some(_)), Some(Some(_))) => {
            return Err(invalid("previews are either scrubbed or seeded: name one command"));
        }
        (Some(Some(scrub)), _) => (previews.scrub, options.seed) = (Some(scrub), None),
        (_, Some(Some(seed))) => (previews.scrub, options.seed) = (None, Some(seed)),
        (scrub, seed) => {
            previews.scrub.take_if(|_| scrub.is_some());
            options.seed.take_if(|_| seed.is_some());
        }
    }

    for name in &request.share {
        previews.variables.remove(name.as_str());
        options.shared.insert(name.clone());
    }
    if let Some(files) = &request.files {
        options.files = files.iter().map(|path| path.trim().to_owned()).filter(|path| !path.is_empty()).collect();
    }
    // An operator has named the files for one command, so a later command does not get them unasked.
    if had_scrub && previews.scrub.is_none() {
        options.files.clear();
    }
    options.limit = request.limit.or(options.limit);
    options.expiry = request.expiry.or(options.expiry);
    options.sleep = request.sleep.or(options.sleep);
    Ok(())
}

/// Only an operator can give previews something of production: its data, its files, or its variables.
pub(super) fn check_previews(state: &State, caller: &Caller, define: &Define) -> ApiResult<()> {
    let before = &define.before.previews;
    let wanted = &define.wanted.previews;
    let has_new_scrub = wanted.scrub.is_some() && wanted.scrub != before.scrub;
    let gives_more = has_new_scrub
        || !wanted.options.files.is_subset(&before.options.files)
        || !wanted.options.shared.is_subset(&before.options.shared);
    if !gives_more {
        return Ok(());
    }

    let scope = deployment_scope(state, &define.workspace, &define.application).unwrap_or(Scope::Cluster);
    if !caller.has_role(state, UserRole::Operator, scope) {
        let reason = "To give previews production's data, files or variables, you need the role `operator`.";
        return Err(Failure::token_forbids(reason));
    }

    let application = state.deployed_to(&define.workspace, &define.application);
    if let Some((application, current)) = application.and_then(|found| Some((found, found.current_version()?))) {
        check_names(state, application, define)?;
        if has_new_scrub {
            check_nodes(state, &current.spec)?;
        }
    }
    Ok(())
}

/// Refuses a new path or variable that production does not have, because previews would silently lack it.
fn check_names(state: &State, application: &Application, define: &Define) -> Result<(), Rejection> {
    let before = &define.before.previews.options;
    let wanted = &define.wanted.previews.options;
    let name = state.application_argument(application.id);

    let is_kept = |path| define.wanted.code.as_ref().is_some_and(|code| !stored_paths(&code.spec, [path]).is_empty());
    if let Some(path) = wanted.files.difference(&before.files).find(|path| !is_kept(path)) {
        return Err(invalid(format!(
            "`{path:.100}` is not in a kept path, a volume or a directory service: `pm keep {name}` lists the kept \
             paths, and a volume is named by its path in the image, such as `/data`"
        )));
    }

    let variables = production_variables(state, application);
    let is_set =
        |shared: &str| variables.keys().chain(define.wanted.variables.keys()).any(|key| variable_name(key) == shared);
    match wanted.shared.difference(&before.shared).find(|shared| !is_set(shared.as_str())) {
        Some(shared) => Err(invalid(format!(
            "`{shared}` is not a setting of the application or its workspace: `pm env list {name}` shows them"
        ))),
        None => Ok(()),
    }
}

async fn fetch_preview(api: Arc<Api>, call: Call<ApplicationId, NoQuery, FetchPreview>) -> ApiResult<()> {
    let number = call.body.pull_request;
    let request = api.read(|state| {
        fetch_again(state.find_application(call.path)?, number).ok_or_else(|| {
            invalid(format!("#{number} is not known as an open pull request: push a commit to it, or reopen it"))
        })
    })?;
    api.propose(call.key.attach_to(Command::WantFetch(request))).await.map(drop)
}
