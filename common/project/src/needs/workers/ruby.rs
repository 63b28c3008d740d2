//! The workers of Ruby's queues.

use common::pattern::pattern;

use super::broker::Broker;
use super::{BackgroundProgram, Work, queue_names};
use crate::draft::Draft;
use crate::needs::variables::Variables;
use crate::needs::{Survey, background};

/// The adapter of Active Job in production.
struct Adapter<'a> {
    name: &'a str,
    /// The file and the line.
    place: String,
}

fn adapter<'a>(survey: &'a Survey<'_>) -> Option<Adapter<'a>> {
    let applies_to_production = pattern!(r"^config/(environments/production\.rb|application\.rb|initializers/)");
    let assignment = survey
        .code
        .matches(pattern!(r#"\bqueue_adapter *= *[:'"](\w+)"#))
        .filter(|assignment| applies_to_production.is_match(&assignment.file.path))
        .min_by_key(|assignment| !assignment.file.path.ends_with("production.rb"))?;
    Some(Adapter { name: assignment.group(1), place: assignment.place() })
}

/// The place that makes this the adapter of Active Job.
fn adapter_place(survey: &Survey<'_>, name: &str) -> Option<String> {
    adapter(survey).filter(|adapter| adapter.name == name).map(|adapter| adapter.place)
}

pub(super) fn sidekiq(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    let own_job = survey.code.find(pattern!(r"include +Sidekiq::(Job|Worker)\b")).map(|job| job.place());
    let evidence = match adapter(survey) {
        Some(Adapter { name: "sidekiq", place }) => Some(place),
        // The gem is left over, or is there for the move from one queue to another.
        Some(_) if own_job.is_none() => return None,
        Some(_) | None => own_job,
    };

    let place = evidence.clone().unwrap_or_else(|| "Gemfile".to_owned());
    let configuration = ["config/sidekiq.yml", "config/sidekiq.yml.erb"]
        .into_iter()
        .find(|file| survey.source.text(file).is_some_and(|text| text.contains("queues:")));
    // Sidekiq keeps its timeout of 25 seconds, after which it puts running jobs back into the queue. With a longer
    // timeout, a shortened grace period would kill it first, and these jobs would be lost.
    let mut worker = worker_with_queues(survey, "bundle exec sidekiq", "--queue", &place);
    if let Some(file) = configuration {
        "bundle exec sidekiq".clone_into(&mut worker.command);
        worker.queues.configuration = Some(file.to_owned());
    }
    worker.doubt_if(evidence.is_none(), "no job is known to use Sidekiq");
    worker.doubt_if(survey.uses("Rails").is_none(), "Sidekiq needs `--require` without Rails");
    Some(Work { place, broker: Broker::Redis(vec!["REDIS_URL"]), programs: vec![worker] })
}

/// A worker that takes only the default queue, unless its command has an option for each queue.
fn worker_with_queues(survey: &Survey<'_>, command: &str, option: &str, place: &str) -> BackgroundProgram {
    let mut worker = BackgroundProgram::worker(command, place);
    worker.queues = queue_names::of_ruby(survey);
    if worker.queues.names.len() > 1 {
        worker.command.extend(worker.queues.names.iter().flat_map(|name| [" ", option, " ", name]));
    }
    worker
}

pub(super) fn solid_queue(survey: &Survey<'_>, _: &Variables, draft: &mut Draft) -> Option<Work> {
    let command = solid_queue_command(survey);
    let queue = DatabaseQueue {
        adapter: "solid_queue",
        table: "solid_queue_jobs",
        command: &command,
        name_in_server: Some("Solid Queue"),
    };
    queue.find(survey, draft)
}

/// Solid Queue ends its jobs five seconds after the stop signal, and only Ruby code can change that timeout.
fn solid_queue_command(survey: &Survey<'_>) -> String {
    let has_script = survey.source.has("bin/jobs");
    let has_own_timeout = survey.code.find(pattern!(r"(?i)solid_?queue\.shutdown_timeout *=")).is_some();
    if has_own_timeout {
        let command = if has_script { "bundle exec ruby bin/jobs" } else { "bundle exec rake solid_queue:start" };
        return command.to_owned();
    }

    let set_timeout = r#"SolidQueue.shutdown_timeout = ENV.fetch("PM_STOP_TIMEOUT", 25).to_i"#;
    let start = if has_script { r#"load "bin/jobs""# } else { "SolidQueue::Supervisor.start" };
    format!("bundle exec ruby -r ./config/environment -e '{set_timeout}' -e '{start}'")
}

pub(super) fn good_job(survey: &Survey<'_>, _: &Variables, draft: &mut Draft) -> Option<Work> {
    let queue = DatabaseQueue {
        adapter: "good_job",
        table: "good_jobs",
        command: "bundle exec good_job start",
        name_in_server: Some("GoodJob"),
    };
    queue.find(survey, draft)
}

pub(super) fn delayed_job(survey: &Survey<'_>, _: &Variables, draft: &mut Draft) -> Option<Work> {
    let command = "bundle exec rake jobs:work";
    let queue = DatabaseQueue { adapter: "delayed_job", table: "delayed_jobs", command, name_in_server: None };
    queue.find(survey, draft).or_else(|| {
        let mut worker = BackgroundProgram::worker(command, "Gemfile");
        worker.doubt_if(true, "it is not the adapter of Active Job");
        Some(Work::of(worker, Broker::Unchecked))
    })
}

pub(super) fn que(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    let place = adapter_place(survey, "que")?;
    let mut worker = worker_with_queues(survey, "bundle exec que", "--queue-name", &place);
    // Que's triggers and functions are missing in a database that was loaded from `db/schema.rb`.
    let has_tables = survey.source.text("db/structure.sql").is_some_and(|text| text.contains("que_jobs"));
    worker.doubt_if(!has_tables, "db/structure.sql does not have the queue's tables");
    Some(Work::of(worker, Broker::Postgres))
}

pub(super) fn resque(survey: &Survey<'_>, _: &Variables, _: &mut Draft) -> Option<Work> {
    let place = adapter_place(survey, "resque")?;
    // Without GRACEFUL_TERM, Resque kills the running job as soon as the worker is asked to stop.
    let command = "env QUEUE='*' GRACEFUL_TERM=1 bundle exec rake environment resque:work";
    let has_own_address =
        survey.code.matches(pattern!(r"Resque\.redis *=.*")).any(|line| !line.group(0).contains("ENV"));

    let mut worker = BackgroundProgram::worker(command, &place);
    worker.doubt_if(has_own_address, "its broker's address does not come from a variable");
    Some(Work::of(worker, Broker::Redis(vec!["REDIS_URL"])))
}

/// A queue whose jobs wait in the application's database.
struct DatabaseQueue<'a> {
    adapter: &'static str,
    /// A table that its migrations create.
    table: &'static str,
    command: &'a str,
    /// Its name in `background`, if it can run inside the web server.
    name_in_server: Option<&'static str>,
}

impl DatabaseQueue<'_> {
    fn find(&self, survey: &Survey<'_>, draft: &Draft) -> Option<Work> {
        let in_server = background::rails_queue_in_server(survey.source, draft);
        if in_server.is_some() && in_server == self.name_in_server {
            return Some(Work::without_programs());
        }
        let place = adapter_place(survey, self.adapter)?;

        let has_table = |text: &str| text.contains(self.table);
        let has_tables = survey.code.0.iter().any(|file| file.path.starts_with("db/") && has_table(&file.text))
            || survey.source.text("db/structure.sql").is_some_and(|text| has_table(&text));

        let mut worker = BackgroundProgram::worker(self.command, &place);
        worker.doubt_if(!has_tables, "no schema or migration has the queue's tables");
        Some(Work { place, broker: Broker::Unchecked, programs: vec![worker] })
    }
}
