//! Crons from the files of other platforms, and schedulers inside `web`.

use common::manifest;
use project::{Approach, ExistingApplication};

use super::{FLASK, Files, check};
use crate::projects::detect_with;

const RENDER: &str = "services:
  - {type: web, name: site, runtime: python, startCommand: python app.py}
  - {type: cron, name: Nightly backup, runtime: python, schedule: '0 3 * * *', startCommand: python backup.py}
";
const SCHEDULED_FLASK: &Files<'_> = &[("requirements.txt", "flask\nAPScheduler==3.10.4\n"), ("app.py", FLASK)];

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
fn scheduler_runs_inside_web_unless_a_worker_is_named_like_it() {
    let node = r#"{"scripts": {"start": "node app.js"}, "dependencies": {"node-cron": "3"}}"#;
    let with_clock = "web: python app.py\nclock: python clock.py\n";

    check(SCHEDULED_FLASK, &["requirements.txt: `web` probably runs the tasks of apscheduler"]);
    check(&[("package.json", node)], &["`web` probably runs the tasks of node-cron"]);
    check(&[("requirements.txt", "apscheduler\n"), ("Procfile", with_clock)], &["!`web` probably runs"]);
}

#[test]
fn crontab_that_nothing_installs_is_named() {
    let page = ("index.php", "");

    check(
        &[page, ("cronjobs", "0 1 * * * php /var/www/bill.php\n")],
        &["cronjobs is a crontab", "`pm cron import My-shop cronjobs`"],
    );
    check(&[page, ("cronjobs", "# 0 1 * * * php /var/www/bill.php\n")], &["!is a crontab"]);
}
