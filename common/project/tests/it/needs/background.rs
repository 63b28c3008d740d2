//! Crons from the files of other platforms, and schedulers or queues inside `web`.

use common::manifest;
use project::{Approach, ExistingApplication};

use super::{FLASK, Files, assert_has, check, plan_for};
use crate::projects::detect_with;

const RENDER: &str = "services:
  - {type: web, name: site, runtime: python, startCommand: python app.py}
  - {type: cron, name: Nightly backup, runtime: python, schedule: '0 3 * * *', startCommand: python backup.py}
";
const SCHEDULED_FLASK: &Files<'_> = &[("requirements.txt", "flask\nAPScheduler==3.10.4\n"), ("app.py", FLASK)];

fn rails<'a>(path: &'a str, text: &'a str) -> [(&'a str, &'a str); 3] {
    [("Gemfile", "gem 'puma'\n"), ("Procfile", "web: bundle exec puma\n"), (path, text)]
}

#[test]
fn cron_of_render_keeps_its_name_and_its_twelve_hours() {
    check(
        &[("requirements.txt", ""), ("render.yaml", RENDER)],
        &["name: \"Nightly-backup\"", "timeout: 12h", "the cron `Nightly-backup` may run for 12 hours, as on Render"],
    );
}

#[test]
fn crons_of_dokku_are_named_after_their_commands_and_may_run_for_a_day() {
    let commands = [
        ("python3 jobs/backup.py --all", "backup"),
        ("python3 jobs/backup.py --new", "backup-2"),
        ("cd api && LEVEL=2 npm run send-email", "send-email"),
        ("python manage.py clearsessions", "clearsessions"),
        ("bundle exec rake db:clean", "db-clean"),
        ("node .", "cron"),
    ];
    let crons = commands.map(|(command, _)| format!(r#"{{"schedule": "@daily", "command": "{command}"}}"#));
    let app_json = format!(r#"{{"cron": [{}]}}"#, crons.join(", "));
    let files = [("Procfile", "web: ./serve\n"), ("app.json", app_json.as_str())];

    let project = detect_with(&files, &[], Approach::Best, &ExistingApplication::default()).unwrap();

    let spec = manifest::parse(&project.manifest).unwrap().spec;
    let crons = &spec.instance_types[0].crons;
    let names: Vec<&str> = crons.iter().map(|cron| cron.name.as_str()).collect();
    assert_eq!(names, commands.map(|(_, name)| name));
    assert!(crons.iter().all(|cron| cron.timeout.duration().as_secs() == 24 * 60 * 60), "{crons:?}");
}

#[test]
fn scheduler_inside_web_stops_the_previous_release() {
    let node = r#"{"scripts": {"start": "node app.js"}, "dependencies": {"node-cron": "3"}}"#;
    let go = "module shop\n\nrequire github.com/robfig/cron/v3 v3.0.1\n";

    check(
        SCHEDULED_FLASK,
        &["keep_warm: false", "requirements.txt: `web` probably runs background tasks with apscheduler"],
    );
    check(&[("package.json", node)], &["keep_warm: false", "with node-cron"]);
    check(&[("go.mod", go), ("main.go", "package main\n")], &["keep_warm: false", "with robfig/cron"]);
}

#[test]
fn scheduler_or_queue_outside_of_web_leaves_the_previous_release_warm() {
    let with_clock = "web: python app.py\nclock: python clock.py\n";
    let with_worker = "web: node app.js\nworker: node worker.js\n";
    let indirect = "module shop\n\nrequire github.com/robfig/cron/v3 v3.0.1 // indirect\n";

    check(&[("requirements.txt", "apscheduler\n"), ("Procfile", with_clock)], &["!warm"]);
    check(&[("package.json", r#"{"dependencies": {"bullmq": "5"}}"#), ("Procfile", with_worker)], &["!warm"]);
    check(&[("go.mod", indirect), ("main.go", "package main\n")], &["!warm"]);
}

#[test]
fn queue_of_rails_counts_only_if_it_runs_in_the_server() {
    let generated = rails("config/puma.rb", "plugin :solid_queue if ENV[\"SOLID_QUEUE_IN_PUMA\"]\n");
    let variables = [("SOLID_QUEUE_IN_PUMA".to_owned(), "true".to_owned())];
    let in_puma = ExistingApplication { variables: variables.into(), ..ExistingApplication::default() };
    let production = "config/environments/production.rb";

    check(&generated, &["!warm"]);
    assert_has(&plan_for(&generated, &in_puma), &["keep_warm: false", "config/puma.rb:1: `web`"]);
    check(&rails("config/puma.rb", "plugin :solid_queue\n"), &["keep_warm: false", "with Solid Queue"]);
    check(&rails(production, "config.good_job.execution_mode = :async\n"), &["keep_warm: false", "with GoodJob"]);
    check(&rails(production, "config.good_job.execution_mode = :external\n"), &["!warm"]);
}

#[test]
fn crontab_that_nothing_installs_is_named() {
    let page = ("index.php", "");

    check(
        &[page, ("cronjobs", "0 1 * * * php /var/www/bill.php\n")],
        &["cronjobs is a crontab", "`pm cron add My-shop`"],
    );
    check(&[page, ("cronjobs", "# 0 1 * * * php /var/www/bill.php\n")], &["!is a crontab"]);
}
