//! What happens to a request before a backend is chosen: the rules of its hostname are applied, its upload is
//! collected, and it waits for its turn. [`check`] has the order of the rules.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use common::rules::redirect::with_query;
use common::rules::{Guard, TICKET_PATH};
use http::header::{AUTHORIZATION, LOCATION, REFRESH, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, Response, StatusCode};
use tokio::time::timeout_at;

use super::backends::{HELD_MAX, HeldRequest};
use super::visit::{NO_BUCKET, Visit};
use super::{PreparedRequest, collection, own};
use crate::connections::client::STREAM_WINDOW_BYTES;
use crate::http::body::ResponseBody;
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::http::{answer, headers};
use crate::random::seed;
use crate::rules::{CompiledRules, access, login, maintenance, password, paths, redirects};
use crate::table::routes::CompiledRoute;
use crate::worker::Worker;

/// The reason why a request does not reach the application.
enum Diversion {
    Refused(Refusal),
    Redirected(StatusCode, HeaderValue),
}

impl From<Refusal> for Diversion {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Diversion {
    fn redirect(status: StatusCode, url: String) -> Self {
        HeaderValue::try_from(url).map_or(Self::Refused(Refusal::BadTarget), |url| Self::Redirected(status, url))
    }
}

/// False if [`admit`] would do nothing, as for most requests.
pub(super) fn is_needed(worker: &Worker, prepared: &PreparedRequest) -> bool {
    has_rules(worker, prepared) || collection::find_route(worker, prepared, NO_BUCKET).is_some()
}

fn has_rules(worker: &Worker, prepared: &PreparedRequest) -> bool {
    worker.with_table(|table| table.lookup_with_rules(prepared.hostname.as_str()).is_some())
}

/// Returns the router's own response, or none if the request may continue. Waits during maintenance, for the upload,
/// and in the queue.
pub(super) async fn admit(
    worker: &Worker,
    record: &mut Record,
    prepared: &mut PreparedRequest,
) -> Option<Box<Response<ResponseBody>>> {
    if !has_rules(worker, prepared) {
        if let Err(refusal) = collection::collect(worker, record, prepared, NO_BUCKET).await {
            return Some(Box::new(refuse(record, refusal)));
        }
        // Rules may have been added during the upload.
        if !has_rules(worker, prepared) {
            return None;
        }
    }

    let mut visit = Box::new(Visit::begin(worker, prepared));
    let mut response = match wait_for_slot(worker, record, prepared, &mut visit).await {
        Ok(()) => {
            prepared.visit = Some(visit);
            return None;
        }
        Err(Diversion::Refused(refusal)) => refuse(record, refusal),
        Err(Diversion::Redirected(status, location)) => {
            visit.headers.insert(LOCATION, location);
            own::text(status, String::new())
        }
    };

    visit.finish(record, &mut response);
    Some(Box::new(response))
}

fn refuse(record: &mut Record, refusal: Refusal) -> Response<ResponseBody> {
    record.on_refusal(refusal);
    answer::refuse(refusal, None, record.searchable_id())
}

/// Checks the rules, collects the upload, and waits for the request's turn. During maintenance, the request may wait
/// for a newer table, and is then checked again.
async fn wait_for_slot(
    worker: &Worker,
    record: &mut Record,
    prepared: &mut PreparedRequest,
    visit: &mut Visit,
) -> Result<(), Diversion> {
    let mut is_checked = false;
    let mut ready_since = Instant::now();
    loop {
        let table_changed = worker.table_changed.notified();
        let Some(rules) = find_rules(worker, record, prepared, visit) else {
            return Ok(());
        };
        let verdict = if is_checked {
            // Maintenance may have begun during the upload. `visit::recheck` applies new rules of access.
            maintenance::check(&rules.of_route.spec.restrictions, prepared.visitor_address).map_err(Diversion::from)
        } else {
            visit.route = Some(Arc::clone(&rules.route));
            check(worker, &rules, prepared, visit)
        };

        // Maintenance may hold only half as many requests as a worker can: the rest is for switches of releases.
        let held_count = &worker.statistics().requests_held;
        let restrictions = &rules.of_route.spec.restrictions;
        if matches!(verdict, Err(Diversion::Refused(Refusal::Maintenance)))
            && held_count.load(Ordering::Relaxed) < HELD_MAX / 2
            && let Some(until) = maintenance::hold_until(restrictions, prepared.visitor_address, ready_since)
        {
            let _held = HeldRequest::begin(held_count);
            if timeout_at(until.into(), table_changed).await.is_ok() {
                continue;
            }
        }
        verdict?;

        if !is_checked && prepared.outgoing.upload.is_some() {
            collection::collect(worker, record, prepared, visit.bucket).await?;
            is_checked = true;
            ready_since = Instant::now();
            continue;
        }

        // A request may wait in the queue only if its connection has room for the body that stays unread meanwhile.
        let client = record.client();
        let length = u32::try_from(prepared.outgoing.unread_length()).unwrap_or(u32::MAX);
        let queue_space = client.queue_space.try_acquire_many(length.min(STREAM_WINDOW_BYTES));
        let timeout = if queue_space.is_ok() { worker.shared.limits.hold } else { Duration::ZERO };
        record.permit = rules.of_route.limiter.acquire_slot(timeout).await?;
        return Ok(());
    }
}

/// The rules of the hostname and of the path, in the release that the visitor gets.
fn find_rules(
    worker: &Worker,
    record: &mut Record,
    prepared: &PreparedRequest,
    visit: &mut Visit,
) -> Option<ApplicableRules> {
    let host = worker.with_table(|table| table.lookup(prepared.hostname.as_str()).cloned())?;
    let host = visit.choose_release(&host);
    let route = host.for_path(|| prepared.outgoing.uri.path());

    record.set_statistics(&route.statistics);
    Some(ApplicableRules { route: Arc::clone(route), of_host: host.rules.clone()?, of_route: route.rules.clone()? })
}

/// The rules of the hostname, and those of the route that serves the path.
struct ApplicableRules {
    route: Arc<CompiledRoute>,
    of_host: Arc<CompiledRules>,
    of_route: Arc<CompiledRules>,
}

/// Applies the rules in their order. The first rule that refuses or redirects the request decides.
fn check(
    worker: &Worker,
    ApplicableRules { of_host: host_rules, of_route: rules, .. }: &ApplicableRules,
    prepared: &mut PreparedRequest,
    visit: &mut Visit,
) -> Result<(), Diversion> {
    let uri = prepared.outgoing.uri.clone();

    // A wildcard may cover the hostname that it redirects to. Requests for that hostname are not redirected.
    if let Some(target) = &host_rules.spec.redirect_to
        && target.as_str() != prepared.hostname.as_str()
    {
        let status = redirects::permanent(&prepared.outgoing.method);
        let location = own::location(visit.visitor.origin_at(target.as_str()), prepared).ok_or(Refusal::BadTarget)?;
        return Err(Diversion::Redirected(status, location));
    }

    access::check_address(&rules.spec.restrictions, prepared.visitor_address)?;
    maintenance::check(&rules.spec.restrictions, prepared.visitor_address)?;
    rules.limiter.count(prepared.visitor_address, Instant::now())?;

    if uri.path() == TICKET_PATH {
        let next_url = login::finish(&mut visit.visitor, uri.query().unwrap_or_default());
        return Err(Diversion::redirect(StatusCode::FOUND, next_url.ok_or(Refusal::BadTicket)?));
    }
    if !rules.spec.restrictions.guards.is_empty() {
        authenticate(worker, rules, prepared, visit)?;
    }

    if let Some((status, target)) = redirects::find(&host_rules.redirects, &uri, "") {
        return Err(Diversion::redirect(status, target));
    }
    if let Some(prefix) = &rules.spec.strip {
        check_mounted(rules, prefix, prepared, visit)?;
    }

    if let Some(limit) = rules.spec.forwarding.limits.body {
        prepared.outgoing.limit_body(limit)?;
    }
    Ok(())
}

/// Checks a request for a path that another instance type serves. That type receives the path without `prefix`.
fn check_mounted(
    rules: &CompiledRules,
    prefix: &str,
    prepared: &PreparedRequest,
    visit: &Visit,
) -> Result<(), Diversion> {
    let uri = &prepared.outgoing.uri;
    if paths::has_traversal(uri.path()) {
        return Err(Refusal::BadPath.into());
    }

    // A redirect from the type's own hostname to this path would loop here.
    if let Some((status, target)) = redirects::find(&rules.redirects, uri, prefix)
        && !target.contains(&format!("//{}{prefix}", prepared.hostname.as_str()))
    {
        return Err(Diversion::redirect(status, target));
    }

    // Relative links need the slash. Clients of an API may not follow redirects.
    if uri.path() == prefix && visit.visitor.wants_html && prepared.outgoing.method == Method::GET {
        let target = with_query(&format!("{prefix}/"), uri.query());
        return Err(Diversion::redirect(StatusCode::FOUND, target));
    }

    Ok(())
}

/// Admits a visitor who has a password or a session, or needs neither, and tells the application the user's name.
fn authenticate(
    worker: &Worker,
    rules: &CompiledRules,
    prepared: &mut PreparedRequest,
    visit: &mut Visit,
) -> Result<(), Diversion> {
    let guards = &rules.spec.restrictions.guards;
    let visitor = &mut visit.visitor;
    // The router has started from its disk, where the key was lost. The other hostnames must keep working.
    if visitor.arrival.key.is_none() {
        return Err(Refusal::NoTable.into());
    }

    let address = prepared.visitor_address;
    let now = Instant::now();
    let name = password::claimed_name(visitor);
    let is_limited = name.as_ref().is_some_and(|name| !rules.limiter.guess_wait(address, name, now).is_zero());
    if is_limited {
        // The password is not checked, but a session or an open path still admits the visitor.
        visitor.authorization = None;
        prepared.outgoing.headers.remove(AUTHORIZATION);
        visit.limited_name = name;
    } else if let Some(name) = name {
        for guard in guards.iter().filter(|guard| !guard.passwords.is_empty()) {
            if password::user(guard, visitor).is_some() {
                prepared.outgoing.headers.remove(AUTHORIZATION);
                password::begin_session(guard, visitor, &name);
            } else {
                rules.limiter.count_guess(address, &name, now);
            }
        }
    }

    match access::identify(guards, visitor, &visit.request) {
        Ok(user) => {
            headers::name_user(&mut prepared.outgoing.headers, &user.unwrap_or_default());
            Ok(())
        }
        Err(_) if is_limited => Err(Refusal::RateLimited.into()),
        Err(guard) => Err(challenge(worker, guard, prepared, visit)),
    }
}

/// Asks for a password, or sends a browser to the console.
fn challenge(worker: &Worker, guard: &Guard, prepared: &PreparedRequest, visit: &mut Visit) -> Diversion {
    let console_url = login_url(worker, guard, prepared, visit);
    if guard.passwords.is_empty() {
        return console_url
            .map_or(Diversion::Refused(Refusal::LoginRequired), |url| Diversion::redirect(StatusCode::FOUND, url));
    }

    visit.headers.insert(WWW_AUTHENTICATE, password::CHALLENGE);
    // Browsers follow `Refresh` if the visitor cancels the prompt.
    let refresh = console_url.and_then(|url| HeaderValue::try_from(format!("0; url={url}")).ok());
    visit.headers.extend(refresh.map(|refresh| (REFRESH, refresh)));
    Refusal::LoginRequired.into()
}

/// Begins a login; none unless a browser is loading a page.
fn login_url(worker: &Worker, guard: &Guard, prepared: &PreparedRequest, visit: &mut Visit) -> Option<String> {
    let visitor = &mut visit.visitor;
    let outgoing = &prepared.outgoing;
    if guard.login.is_none() || !visitor.wants_html || outgoing.method != Method::GET {
        return None;
    }

    let hostname = worker.with_table(|table| table.api.clone())?;
    // The console accepts passwords only over HTTPS, except on the visitor's own machine.
    let needs_https = !prepared.is_secure && !hostname.ends_with(".localhost");
    let secure_origin = if needs_https { own::secure_origin(worker, prepared, &hostname) } else { None };
    let console_origin = secure_origin.unwrap_or_else(|| visitor.origin_at(&hostname));

    let secret = format!("{:016x}{:016x}", seed(), seed());
    Some(console_origin + &login::begin(guard, visitor, outgoing.uri.to_string(), &secret)?)
}
