//! One attempt of a run: it chooses an instance, sends the request, follows redirects on the same instance, and
//! describes the result. Commands are [assigned](super::assigned) to a node instead.
//!
//! Nothing is sent without [permission](super::permission), which is checked after the connection is open.

use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, io};

use common::application::{CronMethod, renewal};
use common::id::InstanceId;
use common::routing_table::WakeReason;
use common::secret::Secret;
use common::time::Span;
use futures_util::future::BoxFuture;
use http::Method;
use node::dialer::Stream;
use pacemaker_core::records::crons::decision::CronResult;
use pacemaker_views::crons::calls::{CronCall, CronTarget, CronToken, TOKEN_VARIABLE};
use pacemaker_views::routes::table::sleep_of;
use tokio::sync::oneshot;
use tokio_util::task::AbortOnDropHandle;

use super::choice::{Balancer, CallGuard};
use super::exchange::{self, BODY_READ_BYTES, BodyEnd, CompleteResponse};
use super::redirect::{self, NextRequest, PreviousRequest};
use super::request::{self, RequestContext};
use super::stopwatch::Stopwatch;
use super::verdict::Verdict;
use crate::context::ClusterContext;
use crate::crash_point::{Crash, CrashPoint};
use crate::nodes::one_off::OneOffs;
use crate::storage::blobs::{CronLogs, LogWriter};
use crate::wall_clock::WallClock;

/// The timeout for connecting to an instance if there is another to try. It normally needs milliseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(800);
/// The timeout for the last instance, whose machine may only be busy.
const LAST_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The result of an attempt that was too late, or belonged to another pacemaker, before its first byte.
const NOT_SENT: &str = "not sent: the pacemaker was stopped or deposed after it had recorded the run";
/// The most redirects in one attempt: some add a slash to a path, or look up a session.
const REDIRECTS_MAX: usize = 5;

/// The dependencies of an attempt, apart from its target. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct CronCaller {
    pub(super) wall: WallClock,
    pub(super) balancer: Balancer,
    pub(super) logs: CronLogs,
    pub(super) context: ClusterContext,
    pub(super) one_offs: OneOffs,
    pub(super) crash: Crash,
}

/// An attempt that was recorded.
pub(super) struct Attempt {
    pub(super) call: CronCall,
    pub(super) targets: Vec<CronTarget>,
    /// The time since its record.
    pub(super) recorded: Stopwatch,
    /// Awaited right before the first byte is sent, and only once.
    pub(super) may_send: BoxFuture<'static, bool>,
}

impl fmt::Debug for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attempt")
            .field("run", &self.call.run)
            .field("attempt", &self.call.attempt)
            .finish_non_exhaustive()
    }
}

/// Stops an attempt; dropped once the connection is closed.
#[derive(Debug)]
pub(super) struct Stop {
    pub(super) reason: Interruption,
    pub(super) closed: oneshot::Sender<()>,
}

/// Why an attempt was stopped from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interruption {
    /// A newer run replaced it.
    Replaced,
    /// The run was aborted.
    Aborted,
    /// The attempt is considered lost, and the run continues with the next attempt, perhaps elsewhere.
    Superseded,
    /// The pacemaker is stopping.
    Shutdown,
}

impl Interruption {
    /// One sentence for people, without a full stop.
    pub(super) fn message(self) -> &'static str {
        match self {
            Self::Replaced => "dropped: the next run replaced it before it had ended",
            Self::Aborted => "dropped: the run was aborted",
            Self::Superseded => "dropped: it was considered lost, and the run continued without it",
            Self::Shutdown => "the result is unknown: the pacemaker that sent the request was stopped",
        }
    }
}

/// The result of an attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct AttemptResult {
    pub(super) result: CronResult,
    /// One sentence for people, without a full stop.
    pub(super) message: String,
    /// The last instance that was tried.
    pub(super) instance: Option<InstanceId>,
    /// The status of the last answer.
    pub(super) status: Option<u16>,
    /// Set if the attempt was stopped from outside.
    pub(super) stopped: Option<Interruption>,
}

/// The progress of a running attempt.
#[derive(Debug)]
struct AttemptProgress {
    instance: Option<InstanceId>,
    status: Option<u16>,
    log: LogWriter,
}

impl CronCaller {
    /// Runs the attempt until it ends, its timeout expires, or `stop` arrives.
    pub(super) async fn run_attempt(&self, attempt: Attempt, stop: oneshot::Receiver<Stop>) -> AttemptResult {
        let CronCall { run, attempt: number, timeout, .. } = attempt.call;
        let mut progress = AttemptProgress { instance: None, status: None, log: self.logs.begin(run).await };

        let limit = attempt.recorded.time_left(timeout);
        let performing = async {
            if limit.is_zero() {
                return (CronResult::Lost, NOT_SENT.to_owned());
            }
            self.perform(attempt, &mut progress).await
        };
        let performing = tokio::time::timeout(limit, performing);
        let performed = tokio::select! {
            biased;
            Ok(stop) = stop => Err(stop),
            performed = performing => Ok(performed),
        };

        let mut stopped = None;
        let (result, message) = match performed {
            Ok(Ok(verdict)) => verdict,
            Ok(Err(_)) => {
                let message = timeout_message(progress.status, progress.instance, timeout);
                (CronResult::TimedOut, message)
            }
            Err(Stop { reason, closed }) => {
                // Dropping this lets the task that stopped the attempt continue before the log is written.
                drop(closed);
                stopped = Some(reason);
                (CronResult::Lost, reason.message().to_owned())
            }
        };

        let line = format!("\n[attempt {number} of run {run}: {message}]");
        progress.log.line(line.as_bytes()).await;
        progress.log.finish().await;
        AttemptResult { result, message, instance: progress.instance, status: progress.status, stopped }
    }

    async fn perform(&self, attempt: Attempt, progress: &mut AttemptProgress) -> Verdict {
        let Attempt { call, targets, may_send, .. } = attempt;
        let (target, _guard, stream) = match self.connect(&call, &targets, progress).await {
            Ok(connected) => connected,
            Err(verdict) => return verdict,
        };
        let _awake = self.keep_awake(target, call.wake_reason);

        let (mut request_context, mut next) = prepare(&call);
        request_context.key = request_context.key.as_ref().map(|key| self.context.sealer.cron_key(key));
        request_context.token = match &call.token {
            Some(CronToken::Sealed(sealed)) => match self.context.sealer.open(TOKEN_VARIABLE, sealed.reveal()) {
                Ok(token) => Some(Secret::new(token)),
                Err(error) => return (CronResult::Failed, error.to_string()),
            },
            Some(CronToken::Plain(token)) => Some(token.clone()),
            None => None,
        };

        let mut first_connection = Some((stream, may_send));
        for _ in 0..=REDIRECTS_MAX {
            let now = self.wall.now();
            let request = match request::build(&request_context, &next.method, &next.uri, now) {
                Ok(request) => request,
                Err(error) => {
                    let message = format!("the request is not valid HTTP: {error}");
                    return (CronResult::Failed, message);
                }
            };

            let stream = match first_connection.take() {
                Some((stream, may_send)) => {
                    self.crash.at(CrashPoint::BeforeCronRequest);
                    if !may_send.await {
                        return (CronResult::Lost, NOT_SENT.to_owned());
                    }
                    stream
                }
                None => match self.dial(target.address, LAST_CONNECT_TIMEOUT).await {
                    Ok(stream) => stream,
                    Err(error) => {
                        let message = format!("could not reach the instance again after a redirect: {error}");
                        return (CronResult::Failed, message);
                    }
                },
            };

            let response = match exchange::exchange(stream, request, &mut progress.log).await {
                Ok(response) => response,
                Err(error) => return (CronResult::Failed, error.to_string()),
            };
            self.crash.at(CrashPoint::AfterCronAnswer);
            progress.status = Some(response.status.as_u16());

            let address = target.address.to_string();
            let previous = PreviousRequest {
                method: &next.method,
                uri: &next.uri,
                host: &request_context.host,
                address: &address,
            };
            match redirect::next(&previous, response.status, &response.headers) {
                Ok(None) => return redirect::judge(classify(&response), &call.uri, &next.uri),
                Ok(Some(redirected)) => next = redirected,
                Err(message) => {
                    return (CronResult::Failed, format!("{}: {message}", response.status));
                }
            }
        }

        let message = format!("it redirected more than {REDIRECTS_MAX} times");
        (CronResult::Failed, message)
    }

    /// Waits until an instance is awake. Returns the time until it must be asked again; none if it never sleeps.
    async fn wake(&self, target: CronTarget, reason: WakeReason) -> Option<Duration> {
        let sleep = self.context.read(|state| sleep_of(state, target.instance))?;
        let waker = self.one_offs.waker();
        waker.wake_for(reason, target.instance, target.address, &sleep).await;
        Some(renewal(sleep.after).duration())
    }

    async fn dial(&self, address: SocketAddr, limit: Duration) -> io::Result<Stream> {
        tokio::time::timeout(limit, self.one_offs.nodes.dialer().connect(address.into())).await?
    }

    /// Keeps an instance awake until the result is dropped.
    fn keep_awake(&self, target: CronTarget, reason: WakeReason) -> AbortOnDropHandle<()> {
        let caller = self.clone();
        AbortOnDropHandle::new(host::spawn(async move {
            while let Some(delay) = caller.wake(target, reason).await {
                host::delay(delay).await;
            }
        }))
    }

    /// Connects to an instance, or to another instance if that fails.
    async fn connect(
        &self,
        call: &CronCall,
        targets: &[CronTarget],
        progress: &mut AttemptProgress,
    ) -> Result<(CronTarget, CallGuard, Stream), Verdict> {
        let mut tried = Vec::new();
        let mut first_refusal = String::new();
        while let Some((target, guard)) = self.balancer.pick(call.run, targets, &tried) {
            self.wake(target, call.wake_reason).await;
            progress.instance = Some(target.instance);
            let limit = if tried.len() + 1 < targets.len() { CONNECT_TIMEOUT } else { LAST_CONNECT_TIMEOUT };
            match self.dial(target.address, limit).await {
                Ok(stream) => return Ok((target, guard, stream)),
                Err(error) => {
                    let line = describe(target.instance, target.address, &error);
                    progress.log.line(line.as_bytes()).await;
                    if first_refusal.is_empty() {
                        first_refusal = line;
                    }
                    tried.push(target.instance);
                }
            }
        }

        let message = match tried.len() {
            0 => "no instance is running".to_owned(),
            1 => first_refusal,
            count => format!("none of {count} instances accepted a connection: {first_refusal}"),
        };
        Err((CronResult::Failed, message))
    }
}

fn prepare(call: &CronCall) -> (RequestContext, NextRequest) {
    let request_context = RequestContext {
        run: call.run,
        attempt: call.attempt,
        scheduled: call.scheduled,
        host: call.host.clone(),
        credentials: call.credentials.clone(),
        token: None,
        key: call.key.clone(),
    };
    let next = NextRequest { method: method_of(call.method), uri: call.uri.clone() };
    (request_context, next)
}

fn method_of(method: CronMethod) -> Method {
    match method {
        CronMethod::Get => Method::GET,
        CronMethod::Head => Method::HEAD,
        CronMethod::Post => Method::POST,
        CronMethod::Put => Method::PUT,
        CronMethod::Patch => Method::PATCH,
        CronMethod::Delete => Method::DELETE,
    }
}

fn classify(response: &CompleteResponse) -> Verdict {
    let status = response.status;
    match (&response.body, status.is_success()) {
        (BodyEnd::BrokenOff(length), _) => {
            (CronResult::Failed, format!("{status}, but the answer broke off after {length} bytes of its body"))
        }
        (BodyEnd::TooLong, true) => (
            CronResult::Succeeded,
            format!("{status}; its body has more than {BODY_READ_BYTES} bytes, and the rest was not read"),
        ),
        (BodyEnd::Complete, true) => (CronResult::Succeeded, status.to_string()),
        (BodyEnd::Complete | BodyEnd::TooLong, false) => (CronResult::Failed, status.to_string()),
    }
}

fn timeout_message(status: Option<u16>, instance: Option<InstanceId>, timeout: Span) -> String {
    match (status, instance) {
        (Some(status), _) => format!("it answered {status}, but did not finish within {timeout}"),
        (None, Some(instance)) => {
            format!("instance {instance} did not answer completely within {timeout}")
        }
        (None, None) => format!("no instance accepted the request within {timeout}"),
    }
}

fn describe(instance: InstanceId, address: SocketAddr, error: &io::Error) -> String {
    let problem = match error.kind() {
        io::ErrorKind::ConnectionRefused => "refuses the connection".to_owned(),
        io::ErrorKind::TimedOut => "does not accept the connection".to_owned(),
        _ => format!("cannot be connected to: {error}"),
    };
    format!("instance {instance} at {address} {problem}")
}
