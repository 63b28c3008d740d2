//! A request as the guard reads it: what it names, what approvers see of it, and how its repetition is recognized.

use std::collections::{BTreeMap, BTreeSet};

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest as _, FromRequestParts as _, RawPathParams, Request};
use common::api::comparison::{Difference, comparison_id};
use common::api::log_drains;
use common::api::notifications::{self, ChannelScope, NewChannel};
use common::api::protection::Approvers;
use common::api::runs::{RUN, RunRequest};
use common::api::services::PlanRequest;
use common::api::users::{self, InviteUser, SetRole};
use common::digest::Digest;
use common::frames::{FrameKind, frame};
use common::id::{ApplicationId, TokenId, WorkspaceStub};
use common::settings::VariableName;
use common::time::Timestamp;
use common::user::UserName;
use futures_util::{StreamExt as _, stream};
use http::request::Parts;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::{scope_names, workspace_scope};
use pacemaker_core::protection::is_approver;
use pacemaker_core::records::users::Scope;
use pacemaker_core::users::accounts::Grantee;
use pacemaker_views::data::backups::nightly;
use pacemaker_views::protection::policy::Subject;
use pacemaker_views::protection::{self, changes};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::details::{UrlPaths, body_details, detail, hide_variables};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Raw;
use crate::http::runs::first_frame;
use crate::http::users::RequestedScope;

/// The members of a body that differ each time the same command is run, and do not change what it does.
const VOLATILE_MEMBERS: [&str; 3] = ["hash", "confirms", "terminal"];
/// The most values that are shown. A request with more cannot be approved.
const DETAILS_MAX: usize = 200;

/// The approval that a request has to wait for.
#[derive(Debug)]
pub(super) struct NeededApproval {
    /// The scope that the request affects.
    pub(super) scope: Scope,
    /// Why the request needs an approval.
    pub(super) reason: String,
}

/// A request whose body has been read as far as it says what to do.
pub(super) struct GuardedRequest {
    pub(super) parts: Parts,
    /// The pattern of its path.
    route: &'static str,
    parameters: BTreeMap<String, String>,
    /// The JSON body, or the first frame of a stream.
    content: Bytes,
}

impl GuardedRequest {
    /// Reads a request, and returns its body as the handler expects it.
    pub(super) async fn read(request: Request, route: &'static str, has_json: bool) -> ApiResult<(Self, Body)> {
        let (mut parts, body) = request.into_parts();
        let parameters: BTreeMap<String, String> = RawPathParams::from_request_parts(&mut parts, &())
            .await
            .map_err(|_| Failure::no_such_path())?
            .iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();

        let (content, body) = if route == RUN.path {
            let mut chunks = body.into_data_stream();
            let (first, rest) = first_frame::<Value>(&mut chunks).await?;
            let first = Bytes::from(first.to_string());
            let already_read =
                stream::iter([frame(FrameKind::Begin, &first), rest].map(|bytes| Ok(Bytes::from(bytes))));
            (first, Body::from_stream(already_read.chain(chunks)))
        } else if has_json {
            let Raw(bytes) = Raw::from_request(Request::from_parts(parts.clone(), body), &()).await?;
            (bytes.clone(), bytes.into())
        } else {
            (Bytes::new(), body)
        };

        Ok((Self { parts, route, parameters, content }, body))
    }

    /// A copy for a dry run.
    pub(super) fn copy(&self) -> Request {
        Request::from_parts(self.parts.clone(), self.content.clone().into())
    }

    /// The body, read as the handler reads it. If that fails here, it fails there too.
    pub(super) fn body<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.content).ok()
    }

    fn parameter<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        let text = self.parameters.get(name)?;
        let number = text.parse::<u64>().ok().and_then(|number| serde_json::from_value(json!(number)).ok());
        number.or_else(|| serde_json::from_value(json!(text)).ok())
    }

    /// The application in the request's path.
    pub(super) fn application(&self) -> Option<ApplicationId> {
        self.parameter("application")
    }

    /// The application whose definition the request changes. Its path or its body names the application.
    pub(super) fn defined_application(&self) -> Option<ApplicationId> {
        if let Some(NewChannel { scope: ChannelScope::Application(id), .. }) = self.body() {
            return Some(id);
        }
        self.application()
    }

    /// True for a command that runs inside an existing instance, where it sees the files that are not kept.
    pub(super) fn enters_instance(&self) -> bool {
        self.route == RUN.path && self.body::<RunRequest>().is_some_and(|body| body.instance.is_some())
    }

    /// True for a command that gets only the read-only account of a database.
    pub(super) fn only_reads(&self) -> bool {
        self.route == RUN.path && self.body::<RunRequest>().is_some_and(|body| body.read_only.is_some())
    }

    /// Describes the request in a user's words, given the action of its endpoint.
    pub(super) fn summary(&self, action: &str) -> String {
        let program = self.body::<Value>().and_then(|body| Some(body.pointer("/command/0")?.as_str()?.to_owned()));
        match (program, self.parameters.get("service")) {
            (Some(program), _) => format!("ran `{program}`"),
            (None, Some(service)) => format!("asked to {action} (`{service}`)"),
            (None, None) => format!("asked to {action}"),
        }
    }

    /// The approval that the request needs, if it is about this subject.
    pub(super) fn concerns(&self, subject: Subject, state: &State, now: Timestamp) -> Option<NeededApproval> {
        let for_application = |id| NeededApproval {
            scope: Scope::Application(id),
            reason: format!("`{}` is protected", state.application_argument(id)),
        };
        let for_cluster = |reason: &str| NeededApproval { scope: Scope::Cluster, reason: reason.to_owned() };

        match subject {
            Subject::Application => protection::protected_owner(state, self.application()?).map(for_application),
            Subject::Schedule => {
                let id = protection::protected_owner(state, self.application()?)?;
                let wanted = self.body::<PlanRequest>()?.plan;
                let current = nightly::schedule(state, id, &self.parameter("service")?)?;
                let is_reduced = wanted.is_none_or(|wanted| {
                    wanted.hours > current.hours
                        || wanted.hours.saturating_mul(wanted.keep) < current.hours.saturating_mul(current.keep)
                });
                is_reduced.then(|| for_application(id))
            }
            Subject::Workspace => {
                let scope = workspace_scope(state, &self.parameter::<WorkspaceStub>("workspace")?)?;
                let protected = pacemaker_core::protection::protected(state)
                    .find(|application| Scope::Workspace(application.workspace) == scope)?;
                Some(for_application(protected.id))
            }
            Subject::WorkspaceValue => {
                let id = changes::loses_workspace_value(state, &self.parameter("workspace")?, &self.body()?)?;
                let reason = format!(
                    "`{}` is protected, and no undo could bring back a value of its workspace",
                    state.application_argument(id)
                );
                Some(NeededApproval { scope: Scope::Application(id), reason })
            }
            Subject::Channel => {
                let id = changes::announced_on(state, self.parameter("channel")?)?;
                let reason =
                    format!("the approvals of `{}` are announced on this channel", state.application_argument(id));
                Some(NeededApproval { scope: Scope::Application(id), reason })
            }
            Subject::Node => protection::has_protected_data(state, self.parameter("node")?)
                .then(|| for_cluster("the node has data of a protected application")),
            Subject::Approver => {
                let user = self.user()?;
                // Otherwise, a token could choose the password of a user who is about to become an approver.
                (protection::is_proposed_approver(state, &user, now) || is_approver(state, &user))
                    .then(|| for_cluster("this user is an approver, or is about to become one"))
            }
            Subject::Bucket | Subject::Cluster => {
                Some(for_cluster("it could be used to get around the protection of applications"))
            }
        }
    }

    /// The users whom the request would make approvers. Most bodies name no approvers, which gives an empty set.
    pub(super) fn proposed_approvers(&self) -> BTreeSet<UserName> {
        self.body::<Approvers>().map(|body| body.approvers).unwrap_or_default()
    }

    fn user(&self) -> Option<UserName> {
        match self.route {
            route if route == users::INVITE.path => Some(self.body::<InviteUser>()?.name),
            route if route == users::SET_ROLE.path => self.body::<SetRole>()?.person,
            _ => self.parameter("person"),
        }
    }

    /// The digest of everything that an approval covers. If there is a comparison, it takes the place of the token: it
    /// describes everything that a change does, whoever sends the request.
    pub(super) fn fingerprint(&self, token: Option<TokenId>, comparison: Option<&[Difference]>) -> Digest {
        // A request without a JSON body counts as `null`.
        let mut body: Value = self.body().unwrap_or_default();
        if let Some(members) = body.as_object_mut() {
            members.retain(|name, _| !VOLATILE_MEMBERS.contains(&name.as_str()));
        }

        let sender = comparison.map_or_else(|| json!(token), |effects| json!(comparison_id(effects)));
        let covered = json!([self.parts.method.as_str(), self.parts.uri.to_string(), body, sender]);
        Digest::of(covered.to_string().as_bytes())
    }

    /// What approvers see: the scope of a role, the parameters of the path, the query and the body.
    pub(super) fn details(&self, state: &State) -> Vec<String> {
        let mut details = Vec::from_iter(self.role_detail(state));
        let parameters = self.parameters.iter().filter(|(name, _)| *name != "application");
        details.extend(parameters.map(|(name, value)| detail(name, value)));
        details.extend(self.parts.uri.query().map(|query| detail("options", query)));

        let mut body: Value = self.body().unwrap_or_default();
        if let Some(members) = body.as_object_mut() {
            members.retain(|name, _| !VOLATILE_MEMBERS.contains(&name.as_str()));
        }
        let stub = self.parameter::<WorkspaceStub>("workspace");
        for workspace in state.workspaces().iter().filter(|workspace| Some(&workspace.stub) == stub.as_ref()) {
            hide_variables(&mut body, workspace.secrets.iter().map(VariableName::as_str));
        }

        let has_secret_url = [log_drains::ADD.path, notifications::ADD.path].contains(&self.route);
        details.extend(body_details(&body, if has_secret_url { UrlPaths::Secret } else { UrlPaths::Shown }));
        details
    }

    /// The role that the request gives or removes, with the scope that it would have.
    fn role_detail(&self, state: &State) -> Option<String> {
        let (role, scope) = if self.route == users::INVITE.path {
            let request: InviteUser = self.body()?;
            let granted = request.role?;
            let role = Some(granted.role);
            (role, RequestedScope::of_invitation(&granted).for_role(state, &Grantee::Person(request.name), role))
        } else if self.route == users::SET_ROLE.path {
            let request: SetRole = self.body()?;
            let grantee = Grantee::Person(request.person.clone()?);
            (request.role, RequestedScope::of_role_change(&request).for_role(state, &grantee, request.role))
        } else {
            return None;
        };

        let scope = match scope.map(|scope| scope_names(state, scope)) {
            Ok((Some(workspace), Some(application))) => format!("the application {workspace}/{application}"),
            Ok((Some(workspace), None)) => format!("the workspace {workspace}"),
            Ok((None, _)) => "the whole cluster".to_owned(),
            Err(_) => "a scope that is missing or does not exist".to_owned(),
        };
        let role = role.map_or_else(|| "no role".to_owned(), |role| role.to_string());
        Some(format!("result: {role} for {scope}"))
    }

    /// Refuses a request if an approver would not see all of it.
    pub(super) fn check_presentable(&self, state: &State) -> ApiResult<()> {
        // Serde also reads a structure from an array, whose values have no names.
        let is_unnamed = self.body::<Value>().is_some_and(|body| body.is_array());
        if is_unnamed || self.details(state).len() > DETAILS_MAX {
            let reason = format!("For an approval, the body must be an object with at most {DETAILS_MAX} values.");
            return Err(Failure::bad_request("body_invalid", reason));
        }
        Ok(())
    }
}
