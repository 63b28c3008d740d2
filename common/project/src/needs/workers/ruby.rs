//! The workers of Sidekiq, Solid Queue and GoodJob. None of them needs a separate process for scheduled jobs.

use common::pattern::pattern;

use super::broker::Broker;
use super::{BackgroundProgram, BackgroundRole, Work, distinct_queues};
use crate::draft::Draft;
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

pub(super) fn sidekiq(survey: &Survey<'_>) -> Option<Work> {
    let own_job = survey.code.find(pattern!(r"include +Sidekiq::(Job|Worker)\b")).map(|job| job.place());
    let evidence = match adapter(survey) {
        Some(Adapter { name: "sidekiq", place }) => Some(place),
        // The gem is left over, or is there for the move from one queue to another.
        Some(_) if own_job.is_none() => return None,
        Some(_) | None => own_job,
    };

    let place = evidence.clone().unwrap_or_else(|| "Gemfile".to_owned());
    let mut worker = BackgroundProgram::new(BackgroundRole::Worker, sidekiq_command(survey), r"\bsidekiq\b", &place);
    worker.doubt_if(evidence.is_none(), "no job is known to use Sidekiq");
    worker.doubt_if(survey.uses("Rails").is_none(), "Sidekiq needs `--require` without Rails");
    Some(Work { place, broker: Broker::Redis(vec!["REDIS_URL"]), programs: vec![worker] })
}

/// Without a configuration file, Sidekiq takes only the default queue, so the command names the others.
fn sidekiq_command(survey: &Survey<'_>) -> String {
    let command = "bundle exec sidekiq";
    let is_configured = survey.source.has("config/sidekiq.yml") || survey.source.has("config/sidekiq.yml.erb");
    let named = survey.code.matches(pattern!(r#"(?:\bqueue_as[ (]+|\bsidekiq_options\b.*\bqueue: *)[:'"](\w[\w.-]*)"#));
    let queues = distinct_queues(["default"].into_iter().chain(named.map(|queue| queue.group(1))));

    if is_configured || queues.len() == 1 {
        return command.to_owned();
    }
    format!("{command} --queue {}", queues.join(" --queue "))
}

pub(super) fn solid_queue(survey: &Survey<'_>, draft: &Draft) -> Option<Work> {
    let command =
        if survey.source.has("bin/jobs") { "bundle exec ruby bin/jobs" } else { "bundle exec rake solid_queue:start" };
    let queue = DatabaseQueue { adapter: "solid_queue", table: "solid_queue_jobs", command };
    queue.find(survey, r"bin/jobs\b|solid_queue:start", draft)
}

pub(super) fn good_job(survey: &Survey<'_>, draft: &Draft) -> Option<Work> {
    let queue = DatabaseQueue { adapter: "good_job", table: "good_jobs", command: "bundle exec good_job start" };
    queue.find(survey, r"\bgood_job\b", draft)
}

/// A queue whose jobs wait in the application's database.
struct DatabaseQueue {
    adapter: &'static str,
    /// A table that its migrations create.
    table: &'static str,
    command: &'static str,
}

impl DatabaseQueue {
    fn find(&self, survey: &Survey<'_>, equivalent_pattern: &str, draft: &Draft) -> Option<Work> {
        let Adapter { name, place } = adapter(survey)?;
        if name != self.adapter || background::rails_queue_in_server(survey.source, draft).is_some() {
            return None;
        }

        let has_table = |text: &str| text.contains(self.table);
        let has_tables = survey.code.0.iter().any(|file| file.path.starts_with("db/") && has_table(&file.text))
            || survey.source.text("db/structure.sql").is_some_and(|text| has_table(&text));

        let mut worker = BackgroundProgram::new(BackgroundRole::Worker, self.command, equivalent_pattern, &place);
        worker.doubt_if(!has_tables, "no schema or migration has the queue's tables");
        Some(Work { place, broker: Broker::Unchecked, programs: vec![worker] })
    }
}
