//! One-off commands: forwarded to a heart, and streamed in both directions.

use std::sync::Arc;

use axum::body::{Body, BodyDataStream};
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use bytes::Bytes;
use common::api::runs::{HeartRun, RUN, RunRequest, SESSION, START, StartRun};
use common::api::{JobStarted, NoQuery};
use common::assignment::AssignedInstance;
use common::frames::{FrameKind, Frames};
use common::id::{ApplicationId, InstanceId, NodeId, ServiceName};
use common::launch::quoted;
use common::manifest::service::database;
use common::protocol::Feature;
use common::secret::Secret;
use common::secret::masked_command_line;
use futures_util::{StreamExt as _, stream};
use http::StatusCode;
use http::header::AUTHORIZATION;
use pacemaker_core::command::{self, AbortJob, Command};
use pacemaker_core::limits::COMMAND_LINE_MAX_BYTES;
use pacemaker_core::lookups::service_kinds;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_core::records::settings::Sealed;
use pacemaker_core::text::truncate;
use pacemaker_views::instances::one_off::ClientPurpose;
use pacemaker_views::managed_servers::images;
use serde::de::DeserializeOwned;

use crate::auth::random::random_key;
use crate::data::CopyClient;
use crate::http::authentication::{AcceptedSchemes, Caller, secret_of};
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Path;
use crate::http::log_search::masking::secrets_of;
use crate::http::{Api, read_only};
use crate::nodes::one_off::{OneOffError, PreparedInstance, SEALED_COMMAND, start_frame};
use crate::nodes::task::{SessionRequest, SessionUser};
use crate::services::MONGODB_SHELL;
use crate::ssh::COMMANDS_PER_USER_MAX;

/// The most bytes in all arguments of a command; the kernel accepts more.
const COMMAND_MAX_BYTES: usize = 512 * 1024;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![raw_route(&RUN, post(run)), raw_route(&SESSION, post(session)), typed_route(&START, start)]
}

async fn run(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path(application): Path<ApplicationId>,
    request: Request,
) -> ApiResult<Response> {
    let mut chunks = request.into_body().into_data_stream();
    let (mut run_request, rest) = first_frame::<RunRequest>(&mut chunks).await?;
    let mut program = program_of(&run_request.command)?;

    let instance_type = run_request.instance_type.as_ref();
    let PreparedInstance { node, mut assigned } = if let Some(service) = &run_request.read_only {
        check_read_only(&run_request)?;
        program.push_str(" --read-only");
        read_only::prepare_instance(&api, &caller, application, service).await?
    } else if let Some(resident) = run_request.instance {
        api.one_offs.copy_instance(application, resident)?
    } else if let Some(arguments) = client_arguments(&run_request.command) {
        let purpose = client_purpose(&api, application, arguments);
        api.one_offs.prepare_client(application, purpose, &[])?
    } else {
        api.one_offs.prepare(application, run_request.release, instance_type, &[])?
    };
    if run_request.skips_startup {
        assigned.startup.clear();
    }

    // The run is recorded first, so that the audit log names the user before the command runs.
    let mut record = run_record(node, &assigned, program, None);
    record.command_line = command_line(&api, application, &run_request.command);
    // The shell of a MongoDB is a command of the application, but runs beside the server, whose image has the program.
    if run_request.read_only.is_none()
        && let Some((server, instance)) = shell_instance(&api, application, &run_request)?
    {
        let server_copy = api.one_offs.copy_instance(server, instance)?;
        record.node = server_copy.node;
        assigned = server_copy.assigned;
        run_request.instance = Some(instance);
        run_request.command = MONGODB_SHELL.map(str::to_owned).to_vec();
    }
    // The client of a copy runs next to it, because a copy has no port.
    let copy = if run_request.read_only.is_none() { open_copy(&api, application, &run_request).await? } else { None };
    let is_delegated = copy.is_some();
    if let Some(CopyClient { instance, arguments }) = copy {
        record.node = instance.node;
        assigned = instance.assigned;
        run_request.instance = None;
        run_request.command = arguments;
    }
    let node = record.node;

    let command = Command::StartRun(record);
    let key = random_key().unwrap_or_else(|| format!("run {}", assigned.id));
    let outcome = api.propose(command.with_key(key).with_author(caller.author())).await?;
    let job = job_started(&outcome, Vec::new())?.job;

    let heart_run = HeartRun {
        assigned,
        command: run_request.command,
        terminal: run_request.terminal,
        keeps_output: run_request.keeps_output,
        beside: run_request.instance,
        job: Some(job),
        is_delegated,
    };
    let first_chunks = [start_frame(&heart_run)?.into(), Bytes::from(rest)];
    let input = reqwest::Body::wrap_stream(stream::iter(first_chunks.map(Ok)).chain(chunks));
    match api.one_offs.start(node, input).await {
        Ok(output) => Ok(Body::from_stream(output).into_response()),
        Err(error) => {
            // The command never started. If that cannot be recorded, its node reports it a little later.
            let abort = Command::AbortJob(AbortJob { job });
            if let Err(failure) = api.propose(abort).await {
                tracing::debug!(%job, ?failure, "could not end the job of a command that did not start");
            }
            Err(error.into())
        }
    }
}

async fn session(State(api): State<Arc<Api>>, caller: Caller, request: Request) -> ApiResult<Response> {
    let (parts, body) = request.into_parts();
    let token = parts.headers.get(AUTHORIZATION).and_then(|header| secret_of(header, AcceptedSchemes::Bearer));
    let (user, token) = caller.user().zip(token).ok_or_else(|| Failure::unauthenticated("Use a token."))?;

    let failed = |reason| Failure::conflict("run_failed", "Could not run the command.", reason);
    let owner = user.holder.user.as_ref().map_or_else(|| user.holder.name.clone(), ToString::to_string);
    let permit = api
        .sessions
        .acquire(owner)
        .ok_or_else(|| failed(format!("You run {COMMANDS_PER_USER_MAX} commands, which is the limit.")))?;

    let mut chunks = body.into_data_stream();
    let (arguments, rest) = first_frame::<Vec<String>>(&mut chunks).await?;
    program_of(&arguments)?;
    let words: Vec<String> = arguments.iter().map(|word| quoted(word)).collect();

    // A body that breaks off stops the command, because no frame ends its input.
    let chunks = chunks.scan((), |(), chunk| std::future::ready(chunk.ok().map(Vec::from)));
    let session_user = SessionUser { rights: &user.holder.rights, token: Secret::new(token) };
    let session = SessionRequest { line: words.join(" "), terminal: None };
    let input = stream::iter([rest]).chain(chunks);
    let task = api.one_offs.run_session(session_user, session, input).await.map_err(failed)?;

    let frames = task.into_frames().map(move |frame| {
        // The command counts against the user's limit until the response is dropped.
        let _held = &permit;
        Ok::<_, std::io::Error>(frame)
    });
    Ok(Body::from_stream(frames).into_response())
}

async fn start(api: Arc<Api>, call: Call<ApplicationId, NoQuery, StartRun>) -> ApiResult<JobStarted> {
    let run_request = call.body;
    let program = program_of(&run_request.command)?;
    let instance_type = run_request.instance_type.as_ref();
    let PreparedInstance { node, assigned } =
        api.one_offs.prepare(call.path, run_request.release, instance_type, &[])?;

    let json = serde_json::to_string(&run_request.command)
        .map_err(|error| Failure::internal("serializing a command", &error))?;
    let sealed = api.context.sealer.seal(SEALED_COMMAND, &json);
    let mut record = run_record(node, &assigned, program, Some(sealed));
    record.command_line = command_line(&api, call.path, &run_request.command);
    let command = Command::StartRun(record);
    job_started(&api.propose(call.key.attach_to(command)).await?, Vec::new())
}

/// Builds the record of a one-off command.
fn run_record(
    node: NodeId,
    assigned: &AssignedInstance,
    program: String,
    command: Option<Sealed>,
) -> command::StartRun {
    command::StartRun {
        target: VersionTarget::new(assigned.subject.application_id, assigned.subject.version),
        instance_type: assigned.instance_type.clone(),
        node,
        program,
        command,
        command_line: None,
    }
}

/// The command with masked arguments, for the audit log. None if it has no arguments of a user.
fn command_line(api: &Api, application: ApplicationId, command: &[String]) -> Option<String> {
    if command.len() == 1 || client_arguments(command).is_some() {
        return None;
    }

    api.read(|state| {
        let secrets = secrets_of(state, state.applications().get(&application)?, &api.context.sealer);
        let line = truncate(&masked_command_line(command, &secrets), COMMAND_LINE_MAX_BYTES);
        state.supports(Feature::History).then_some(line)
    })
}

/// Refuses a read-only command that asks for a part of the application, in which it could write without a point.
fn check_read_only(request: &RunRequest) -> ApiResult<()> {
    if request.instance.is_none() && request.instance_type.is_none() && request.release.is_none() {
        return Ok(());
    }
    let reason = "`read_only` cannot be combined with `instance`, `instance_type` or `release`.";
    Err(Failure::bad_request("run_invalid", reason))
}

/// The arguments after the task, if this is the command that `pm service` runs.
fn client_arguments(command: &[String]) -> Option<&[String]> {
    match command {
        [_, service, client, _, arguments @ ..] if service == "service" && client == "client" => Some(arguments),
        _ => None,
    }
}

/// Without a name, a user means a service that the application uses. For images, released versions have also looked
/// among the services that it has dropped.
fn client_purpose(api: &Api, application: ApplicationId, arguments: &[String]) -> ClientPurpose {
    let has_name = arguments.first().is_some_and(|word| !word.starts_with('-'));
    if has_name || has_images(api, application) { ClientPurpose::User } else { ClientPurpose::UserWithoutName }
}

/// The server and its instance, if a request opens the shell of a database that runs from an image.
fn shell_instance(
    api: &Api,
    application: ApplicationId,
    run_request: &RunRequest,
) -> ApiResult<Option<(ApplicationId, InstanceId)>> {
    let words: Vec<&str> = run_request.command.iter().map(String::as_str).collect();
    let [_, "service", "client", "shell", name @ ..] = words.as_slice() else {
        return Ok(None);
    };

    let server_instance = api.read(|state| {
        let record = state.applications().get(&application)?;
        let used = &record.current_version()?.spec.services;
        // Without a name, the only database that the application uses is meant.
        let mut candidates = record.services.iter().filter(|service| match name {
            [] => {
                let kind = service_kinds::kind_of(state, application, service);
                used.iter().any(|spec| spec.name == service.name)
                    && kind.is_some_and(|kind| database(kind.as_str()).is_some())
            }
            name => name == [service.name.as_str()],
        });

        let service = candidates.next()?;
        let is_ambiguous = candidates.next().is_some();
        if is_ambiguous {
            return None;
        }
        images::shell_instance(state, application, &service.name).transpose()
    });
    Ok(server_instance.transpose()?)
}

/// Starts a copy of a managed PostgreSQL, if a request opens its shell or exports its tables.
async fn open_copy(api: &Api, application: ApplicationId, run_request: &RunRequest) -> ApiResult<Option<CopyClient>> {
    let words: Vec<&str> = run_request.command.iter().map(String::as_str).collect();
    let [_, "service", "client", task @ ("shell" | "export"), name, "--with", number, tables @ ..] = words.as_slice()
    else {
        return Ok(None);
    };
    if !tables.iter().all(|option| option.starts_with("--table=")) {
        return Ok(None);
    }
    let (Ok(service), Ok(number)) = (ServiceName::parse(name), number.parse()) else {
        return Ok(None);
    };

    let arguments = std::iter::once(task).chain(tables).map(ToString::to_string).collect();
    let service = ServiceReference { application, service };
    let opened = Box::pin(api.backups().server_copies().open_copy(&service, number, arguments)).await;
    opened.map_err(|error| Failure::conflict("run_failed", "Could not start the copy.", format!("{error}.")))
}

fn has_images(api: &Api, application: ApplicationId) -> bool {
    api.read(|state| {
        state.current_version_of(application).is_some_and(|version| version.spec.images().next().is_some())
    })
}

/// The program of a command, if the command can be run.
fn program_of(command: &[String]) -> ApiResult<String> {
    let length = command.iter().map(String::len).sum::<usize>();
    let is_valid = length <= COMMAND_MAX_BYTES && !command.iter().any(|word| word.contains('\0'));

    match command.first() {
        // Other arguments may be secrets, but these are a task and the name of a service.
        Some(_) if is_valid && client_arguments(command).is_some_and(|arguments| arguments.len() <= 1) => {
            Ok(format!("pm {:.100}", command[1..].join(" ")))
        }
        Some(program) if !program.is_empty() && is_valid => Ok(program.clone()),
        Some(_) | None => Err(Failure::bad_request(
            "run_invalid",
            format!("`command` must be a program and its arguments, at most {COMMAND_MAX_BYTES} bytes without NUL."),
        )),
    }
}

/// The command to run, and the bytes that arrived after it.
pub(super) async fn first_frame<T: DeserializeOwned>(chunks: &mut BodyDataStream) -> ApiResult<(T, Vec<u8>)> {
    let invalid = || {
        Failure::bad_request(
            "run_invalid",
            "The body must consist of frames, the first of which says what to run; /v1/openapi.json has its schema.",
        )
    };

    let mut frames = Frames::default();
    loop {
        match frames.next_frame() {
            Ok(Some((FrameKind::Begin, content))) => {
                let request = serde_json::from_slice(&content).map_err(|_| invalid())?;
                return Ok((request, frames.into_rest()));
            }
            Ok(None) => match chunks.next().await {
                Some(Ok(piece)) => frames.push(&piece),
                Some(Err(_)) | None => return Err(invalid()),
            },
            Ok(Some(_)) | Err(_) => return Err(invalid()),
        }
    }
}

impl From<OneOffError> for Failure {
    fn from(error: OneOffError) -> Self {
        match error {
            OneOffError::Refused(rejection) => rejection.into(),
            OneOffError::Node { .. } => {
                let title = "The node did not run the command.";
                let detail = format!("{error}.");
                Self::new(StatusCode::BAD_GATEWAY, "node_unreachable", title, detail)
            }
            OneOffError::Sealed(_) | OneOffError::Number(_) | OneOffError::Serialize(_) => {
                Self::internal("preparing an instance for a command", &error)
            }
        }
    }
}
