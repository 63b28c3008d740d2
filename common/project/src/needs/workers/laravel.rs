//! Laravel's queue and its scheduler.

use common::pattern::pattern;

use super::broker::Broker;
use super::{BackgroundProgram, BackgroundRole, Work, queue_names};
use crate::draft::Draft;
use crate::needs::Survey;
use crate::needs::variables::Variables;

const CONNECTION_VARIABLE: &str = "QUEUE_CONNECTION";
/// The connections whose servers the cluster provides.
const PROVIDED_CONNECTIONS: [&str; 2] = ["database", "redis"];

pub(super) fn find(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) -> Option<Work> {
    let mut programs = Vec::new();
    let mut broker = Broker::Unchecked;

    if let Some(place) = queue_evidence(survey, variables) {
        let connection = choose_connection(survey, variables, draft);
        if connection == "sync" {
            draft.explain(&place, format!("jobs run inside requests, because {CONNECTION_VARIABLE} is `sync`"));
        } else {
            programs.push(worker(survey, &connection, &place));
        }
        if connection == "redis" {
            broker = Broker::Redis(vec!["REDIS_URL"]);
            warn_about_missing_client(survey, &place, draft);
        }
    }

    if let Some(task) = survey.code.find(pattern!(r"(\bSchedule::|\$schedule\s*->)(command|call|job|exec)\(")) {
        programs.push(scheduler(survey, &task.place()));
    }

    let place = programs.first().map(|first| first.place.clone()).unwrap_or_default();
    Some(Work { place, broker, programs })
}

/// The place that shows that jobs are queued. Packages queue jobs too, so a usable connection is enough.
fn queue_evidence(survey: &Survey<'_>, variables: &Variables) -> Option<String> {
    let job = pattern!(
        r"\bimplements\b[^{]*\bShould(Queue|Broadcast\b)|Mail::[^;]*\b(queue|later)\(|\bdispatch\(\s*(static )?(function|fn)\b|Artisan::queue\("
    );
    if let Some(job) = survey.code.find(job) {
        return Some(job.place());
    }

    let variable = variables.get(CONNECTION_VARIABLE);
    let chosen = survey.existing.variables.get(CONNECTION_VARIABLE);
    let connection = chosen.or_else(|| variable?.example.as_ref()).or_else(|| variable?.default.as_ref());
    match connection.map_or("database", String::as_str) {
        "redis" => Some(variable.map_or("composer.json", |variable| &variable.place).to_owned()),
        "database" => survey.source.find(|path| path.ends_with("_create_jobs_table.php")).next().cloned(),
        _ => None,
    }
}

/// The connection that the application will use. The example's choice is set if the cluster can provide it.
fn choose_connection(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) -> String {
    let of_process = || draft.processes.iter().find_map(|process| process.env.get(CONNECTION_VARIABLE));
    let chosen = survey.existing.variables.get(CONNECTION_VARIABLE);
    if let Some(chosen) = chosen.or_else(of_process).or_else(|| draft.env.get(CONNECTION_VARIABLE)) {
        return chosen.clone();
    }

    let variable = variables.get(CONNECTION_VARIABLE);
    if let Some(variable) = variable
        && let Some(example) = variable.example.as_deref()
        && PROVIDED_CONNECTIONS.contains(&example)
    {
        draft.explain(&variable.place, format!("{CONNECTION_VARIABLE} is `{example}`, as in the example"));
        draft.set(CONNECTION_VARIABLE, example);
        return example.to_owned();
    }

    // A project without `config/queue.php` gets the framework's default.
    variable.and_then(|variable| variable.default.clone()).unwrap_or_else(|| "database".to_owned())
}

fn warn_about_missing_client(survey: &Survey<'_>, place: &str, draft: &mut Draft) {
    if !draft.is_image() && !survey.packages.has("ext-redis|predis/predis") {
        draft.warn(format!(
            "{place}: jobs wait in a Redis, but PHP may lack its extension: require `ext-redis` in composer.json"
        ));
    }
}

/// A cron, unless a task runs in the background. Such a task would be killed as soon as the cron's command exits.
fn scheduler(survey: &Survey<'_>, place: &str) -> BackgroundProgram {
    let (role, command) = if survey.code.find(pattern!(r"->runInBackground\(")).is_some() {
        (BackgroundRole::Scheduler, "php artisan schedule:work")
    } else {
        (BackgroundRole::MinutelyCron, "php artisan schedule:run")
    };
    BackgroundProgram::new(role, command, "schedule:(run|work)", place)
}

fn worker(survey: &Survey<'_>, connection: &str, place: &str) -> BackgroundProgram {
    let mut queues = queue_names::of_laravel(survey);

    let command = if connection == "redis" && survey.packages.has("laravel/horizon") {
        queues.configuration = Some("config/horizon.php".to_owned());
        "php artisan horizon".to_owned()
    } else if queues.names.len() > 1 {
        format!("php artisan queue:work --queue={}", queues.names.join(","))
    } else {
        "php artisan queue:work".to_owned()
    };

    let mut worker = BackgroundProgram::worker(command, place);
    worker.queues = queues;
    worker.doubt_if(!PROVIDED_CONNECTIONS.contains(&connection), "its connection is neither `database` nor `redis`");
    worker
}
