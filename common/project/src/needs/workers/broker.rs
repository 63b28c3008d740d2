//! The server in which a project's tasks wait: asks for a Redis, and checks that the workers will have their broker.

use std::collections::BTreeSet;

use common::manifest::service::{self, POSTGRES, REDIS};
use common::pattern::{capture, pattern};
use common::suggestions::QUEUE_SERVICE;
use regex::Regex;

use super::{UsedQueue, Work};
use crate::draft::Draft;
use crate::needs::Survey;
use crate::needs::variables::{Variable, Variables};

/// The address that stands for a Redis in a variable until a service replaces it.
const PLACEHOLDER_URL: &str = "redis://localhost:6379";

/// The place where tasks wait.
pub(super) enum Broker {
    /// The application's database, or a place that the plan does not know.
    Unchecked,
    /// The application's database, which must be a PostgreSQL.
    Postgres,
    /// A Redis. The library reads its URL from these variables, although the project may not name them.
    Redis(Vec<&'static str>),
    /// A server that the plan cannot add. The text is the reason and the remedy, and completes "because …".
    Unavailable(&'static str),
}

/// The result for the workers.
#[derive(PartialEq, Eq)]
pub(super) enum BrokerState {
    Ready,
    /// The project has a broker's driver, but no variable is known to lead to a server.
    Unconnected,
    /// There is no broker. The text is the reason and the remedy, and completes "because …".
    Missing(String),
}

/// Adds the variables by which the work finds its Redis, so that the search for databases provides it. Returns the
/// place that shows the need for a Redis.
pub(in crate::needs) fn request_redis(queues: &[UsedQueue], variables: &mut Variables) -> Option<String> {
    let works = queues.iter().filter_map(|used| used.work.as_ref());
    let places = Vec::from_iter(works.filter_map(|work| request_for_work(work, variables)));
    places.into_iter().next()
}

fn request_for_work(work: &Work, variables: &mut Variables) -> Option<String> {
    let Broker::Redis(names) = &work.broker else {
        return None;
    };

    for name in names {
        let variable = variables
            .entry((*name).to_owned())
            .or_insert_with(|| Variable { place: work.place.clone(), ..Variable::default() });
        if variable.line.is_empty() {
            (*name).clone_into(&mut variable.line);
        }
    }

    // The name of such a variable does not say which kind of server it is for.
    let companions = companions_of_broker(variables);
    let is_for_queue = |name: &str| {
        names.contains(&name) || pattern!(r"(^|_)BROKER(_URL)?$").is_match(name) || companions.contains(name)
    };
    for (name, variable) in variables {
        if is_for_queue(name) && !variable.samples().any(|sample| sample.contains("://")) {
            variable.example = Some(PLACEHOLDER_URL.to_owned());
        }
    }
    Some(work.place.clone())
}

/// The variables without a value that belong to a project's own variable for the broker, such as `SHOP_REDIS` and
/// `SHOP_CELERY_BACKEND` next to `SHOP_CELERY_BROKER`.
fn companions_of_broker(variables: &Variables) -> BTreeSet<String> {
    variables
        .keys()
        .filter_map(|name| capture(pattern!(r"^(\w+)_CELERY_BROKER(?:_URL)?$"), name))
        .flat_map(|prefix| [format!("{prefix}_REDIS"), format!("{prefix}_CELERY_BACKEND")])
        .filter(|name| variables.get(name).is_some_and(|variable| variable.samples().all(str::is_empty)))
        .collect()
}

/// Decides whether the workers have their broker. Also names a Redis that holds tasks, but gets no backups.
pub(super) fn conclude(survey: &Survey<'_>, work: &Work, draft: &mut Draft) -> BrokerState {
    let has_setting = |names: &Regex| survey.existing.variables.keys().any(|name| names.is_match(name));
    let has_own_broker = has_setting(pattern!(r"BROKER(_URL)?$|(AMQP|RABBITMQ)_(URL|HOST)$"));

    match &work.broker {
        Broker::Unchecked => BrokerState::Ready,
        Broker::Postgres if has_postgres(survey, draft) => BrokerState::Ready,
        Broker::Postgres => BrokerState::Unconnected,
        Broker::Unavailable(_) | Broker::Redis(_) if has_own_broker => BrokerState::Ready,
        Broker::Unavailable(remedy) => BrokerState::Missing((*remedy).to_owned()),
        Broker::Redis(_) if has_setting(pattern!(r"REDIS\w*_(URL|HOST)$")) => BrokerState::Ready,
        Broker::Redis(_) => conclude_redis(survey, draft),
    }
}

fn has_postgres(survey: &Survey<'_>, draft: &Draft) -> bool {
    survey.existing.services.contains_key(POSTGRES)
        || survey.existing.variables.values().any(|value| value.starts_with("postgres"))
        || survey.existing.variables.contains_key("DATABASE_URL")
        || draft.databases.iter().any(|database| database.plugin == POSTGRES && database.is_used)
}

fn conclude_redis(survey: &Survey<'_>, draft: &mut Draft) -> BrokerState {
    if survey.existing.services.contains_key(REDIS) {
        return BrokerState::Ready;
    }
    let Some(redis) = draft.databases.iter().find(|database| database.plugin == REDIS && database.is_used) else {
        return BrokerState::Unconnected;
    };
    let url_variables =
        Vec::from_iter(redis.env.iter().filter(|(_, template)| *template == "{url}").map(|(name, _)| name.clone()));

    // The plugin `redis` may be an offered server, which refuses the keys of queues.
    let create = format!("`pm service create APP {QUEUE_SERVICE} --plugin managedredis`");
    let remedy = if !can_run_redis(survey) {
        format!("no node has Redis: run `pm runtime add redis` and {create}, and deploy again")
    } else if survey.existing.kept.is_some() {
        format!("the application has no Redis: run {create}, and deploy again")
    } else {
        return BrokerState::Ready;
    };

    // The rest of the application must start, although its settings may insist on these variables.
    for variable in url_variables.into_iter().chain(["REDIS_URL".to_owned()]) {
        if survey.code.0.iter().any(|file| file.text.contains(&variable)) {
            draft.env.entry(variable).or_insert_with(|| PLACEHOLDER_URL.to_owned());
        }
    }
    BrokerState::Missing(remedy)
}

/// True if a node has Redis, or if the cluster's runtimes are unknown.
fn can_run_redis(survey: &Survey<'_>) -> bool {
    let runtimes = survey.source.runtimes;
    let is_redis = |plugin: &str| service::server(REDIS).is_some_and(|server| server.runtime == plugin);
    runtimes.is_empty() || runtimes.iter().any(|runtime| is_redis(&runtime.plugin))
}
