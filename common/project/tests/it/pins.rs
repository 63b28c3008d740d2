//! Deployments of applications that were planned with other rules.

use common::api::plans::RunningPlan;
use common::application::VersionSpec;
use common::application::keep::KeptPath;
use common::manifest;
use project::pins::{Baseline, Comparison, Outline, Pin, PlanRecord};
use project::{Approach, DetectedProject, ExistingApplication, without_suggestions};

use crate::projects::detect_with;

type Files<'a> = [(&'a str, &'a str)];

const DJANGO: [(&str, &str); 5] = [
    ("requirements.txt", "Django\ncelery[redis]\n"),
    ("manage.py", "import django\n"),
    ("shop/wsgi.py", "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n"),
    ("shop/celery.py", "app = Celery('shop')\n"),
    (
        "shop/settings.py",
        "CELERY_BROKER_URL = os.environ['REDIS_URL']\nMEDIA_ROOT = BASE_DIR / 'uploads'\n\
         DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / 'db.sqlite3'}}\n",
    ),
];

/// A plan for [`DJANGO`] by rules that knew no Celery, no migrations and no uploads, and chose Python themselves.
const EARLIER: &str = r#"
manifest: {format: 1}
application:
  name: shop
  env: {PAASMAKER_PLAN: "on"}
  prepare:
    runtime: {plugin: paasmaker.runtime.python, version: "3.9"}
    commands: [{plugin: paasmaker.prepare.shell, parameters: {commands: ["old build"]}}]
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.python, version: "3.9", parameters: {launch_command: "gunicorn --preload"}}
    crons: [{runspec: "0 3 * * *", command: "clean"}]
  - name: clock
    standalone: true
    runtime: {plugin: paasmaker.runtime.python, version: "3.9", parameters: {launch_command: "tick"}}
"#;

fn paths(texts: &[&str]) -> Vec<KeptPath> {
    texts.iter().map(|text| KeptPath::try_from((*text).to_owned()).unwrap()).collect()
}

fn running(manifest: &str, kept: &[&str]) -> RunningPlan {
    RunningPlan { manifest: Some(manifest.to_owned()), planned_paths: paths(kept), ..RunningPlan::default() }
}

fn conclude(files: &Files<'_>, pins: &[Pin]) -> DetectedProject {
    let existing = ExistingApplication {
        kept: Some(Vec::new()),
        services: [("paasmaker.service.redis".to_owned(), "queue".to_owned())].into(),
        service_variables: ["REDIS_URL".to_owned()].into(),
        record: PlanRecord::Pins(pins.to_vec()),
        ..ExistingApplication::default()
    };
    detect_with(files, &[], Approach::Language, &existing).unwrap()
}

fn outline(files: &Files<'_>) -> Outline {
    let project = conclude(files, &[]);
    Outline::concluded(&project.manifest, &project.needs)
}

/// The pins of a deployment of `next`, if the application runs `source`.
fn pins_of(plan: &RunningPlan, source: &Files<'_>, next: &Files<'_>) -> Vec<Pin> {
    let comparison = Comparison::new(plan, outline(next)).unwrap();
    let baseline = comparison.recorded_baseline().unwrap_or_else(|| comparison.baseline(&outline(source)));
    comparison.pins(&baseline)
}

/// The release that a concluded project becomes.
fn release(project: &DetectedProject) -> RunningPlan {
    RunningPlan {
        manifest: Some(without_suggestions(&project.manifest)),
        planned_paths: spec(project).keep,
        ..RunningPlan::default()
    }
}

fn spec(project: &DetectedProject) -> VersionSpec {
    manifest::parse(&project.manifest).unwrap().spec
}

fn with<'a>(files: &Files<'a>, added: (&'a str, &'a str)) -> Vec<(&'a str, &'a str)> {
    [files, &[added]].concat()
}

fn decisions(pins: &[Pin]) -> Vec<String> {
    pins.iter().filter(|pin| pin.needs_decision()).map(Pin::describe_change).collect()
}

#[test]
fn same_source_keeps_its_running_values_and_gets_todays_build() {
    let pins = pins_of(&running(EARLIER, &["db.sqlite3", "exports"]), &DJANGO, &DJANGO);

    let project = conclude(&DJANGO, &pins);

    let spec = spec(&project);
    let names: Vec<&str> = spec.instance_types.iter().map(|spec| spec.name.as_str()).collect();
    assert_eq!(decisions(&pins), [""; 0]);
    assert_eq!(names, ["web", "clock"]);
    assert!(spec.instance_types.iter().all(|spec| spec.runtime.version == "3.9"));
    assert_eq!(spec.instance_types[0].crons.len(), 1);
    assert_eq!((spec.release, spec.keep), (None, paths(&["db.sqlite3", "exports"])));
    assert!(!project.manifest.contains("old build") && !project.manifest.contains("PAASMAKER_PLAN"));
    assert!(project.manifest.contains("--threads"), "{}", project.manifest);
    assert_eq!(project.notices().iter().filter(|notice| notice.starts_with("pinned: ")).count(), pins.len());
}

#[test]
fn recorded_pins_stay_without_the_running_source() {
    let first = pins_of(&running(EARLIER, &["db.sqlite3"]), &DJANGO, &DJANGO);
    let plan = release(&conclude(&DJANGO, &first));
    let comparison = Comparison::new(&plan, outline(&DJANGO)).unwrap();

    let second = comparison.pins(&comparison.recorded_baseline().unwrap());

    assert_eq!(
        second.iter().map(Pin::describe_change).collect::<Vec<_>>(),
        Vec::from_iter(first.iter().map(Pin::describe_change))
    );
    assert_eq!(decisions(&second), [""; 0]);
}

#[test]
fn change_of_the_project_takes_effect_next_to_pins() {
    let source = [("Procfile", "web: ./serve\n")];
    let next = [("Procfile", "web: ./serve\nmailer: ./mail\nrelease: ./migrate\n")];
    let plan = RunningPlan { planned_paths: paths(&["exports"]), ..release(&conclude(&source, &[])) };
    let plan =
        RunningPlan { manifest: plan.manifest.map(|text| text.replace("\"rules\":\"", "\"rules\":\"0")), ..plan };

    let pins = pins_of(&plan, &source, &next);

    let spec = spec(&conclude(&next, &pins));
    assert_eq!(Vec::from_iter(pins.iter().map(Pin::describe_change)), ["the path `exports` from kept to not kept"]);
    assert_eq!((spec.instance_types.len(), spec.release.is_some(), spec.keep), (2, true, paths(&["exports"])));
}

#[test]
fn change_of_a_pinned_value_needs_a_decision_with_and_without_a_record() {
    let earlier = running(EARLIER, &["db.sqlite3"]);
    let recorded = release(&conclude(&DJANGO, &pins_of(&earlier, &DJANGO, &DJANGO)));
    let next = with(&DJANGO, (".python-version", "3.13\n"));

    for plan in [earlier, recorded] {
        let pins = pins_of(&plan, &DJANGO, &next);

        assert_eq!(decisions(&pins), ["the language from python `3.9` to python `3.13`"]);
    }
}

#[test]
fn worker_that_the_project_declares_is_not_hidden_by_the_pin_of_a_concluded_one() {
    let source = with(&DJANGO, ("Procfile", "web: gunicorn shop.wsgi\n"));
    let next = with(&DJANGO, ("Procfile", "web: gunicorn shop.wsgi\nworker: ./work\n"));

    let pins = pins_of(&running(EARLIER, &[]), &source, &next);

    let has_worker = spec(&conclude(&next, &pins)).instance_types.iter().any(|spec| spec.name.as_str() == "worker");
    assert!(has_worker || decisions(&pins).iter().any(|change| change.contains("`./work`")), "{pins:?}");
}

#[test]
fn pin_keeps_nothing_public_that_todays_rules_do_not_publish() {
    let with_admin = EARLIER.replace("  - name: clock\n    standalone: true\n", "  - name: admin\n");
    let with_uploads = EARLIER.replace("    crons:", "    static: {/media: uploads}\n    crons:");

    let admin_pins = pins_of(&running(&with_admin, &[]), &DJANGO, &DJANGO);
    let upload_pins = pins_of(&running(&with_uploads, &["uploads"]), &DJANGO, &DJANGO);

    assert_eq!(decisions(&admin_pins), ["the type `admin` from a public server that runs `tick` to none"]);
    assert!(!conclude(&DJANGO, &upload_pins).manifest.contains("/media"));
}

#[test]
fn variables_for_data_and_queues_are_pinned_and_others_are_not() {
    let earlier = EARLIER
        .replace("PAASMAKER_PLAN: \"on\"", "DB_FILE: var/old.db, QUEUE_CONNECTION: sync, WORKERS: \"2\"")
        .replace("    crons:", "    env: {FILES: /app/exports/new}\n    crons:");

    let pins = pins_of(&running(&earlier, &["exports"]), &DJANGO, &DJANGO);

    let env = spec(&conclude(&DJANGO, &pins)).instance_types.remove(0).env;
    let values = ["DB_FILE", "QUEUE_CONNECTION", "FILES", "WORKERS"].map(|name| env.get(name).map(String::as_str));
    assert_eq!(values, [Some("var/old.db"), Some("sync"), Some("/app/exports/new"), None]);
}

#[test]
fn pinned_commands_keep_the_variables_that_they_use() {
    let earlier = EARLIER
        .replace("PAASMAKER_PLAN: \"on\"", "BEAT: fast")
        .replace("\"tick\"", "\"tick $BEAT\"")
        .replace("    crons:", "    env: {CRON_URL: here, UNUSED: there}\n    crons:")
        .replace("\"clean\"", "\"clean $CRON_URL\"");

    let pins = pins_of(&running(&earlier, &[]), &DJANGO, &DJANGO);

    let env = spec(&conclude(&DJANGO, &pins)).instance_types.remove(0).env;
    assert_eq!(["BEAT", "CRON_URL", "UNUSED"].map(|name| env.contains_key(name)), [true, true, false]);
}

#[test]
fn uploads_stay_in_the_directory_that_earlier_rules_have_guessed() {
    let earlier = release(&conclude(&DJANGO, &[]));
    let manifest = earlier.manifest.unwrap().replace("uploads", "guess").replace("\"rules\":\"", "\"rules\":\"0");

    let pins = pins_of(&running(&manifest, &["db.sqlite3", "guess/"]), &DJANGO, &DJANGO);

    let project = conclude(&DJANGO, &pins);
    assert!(project.manifest.contains(r#"MEDIA_ROOT = os.path.expanduser(\"~/guess\")"#), "{}", project.manifest);
    assert!(spec(&project).persists("guess/cv.pdf") && !spec(&project).persists("uploads/cv.pdf"));
}

#[test]
fn path_of_pm_keep_needs_no_pin() {
    let plan = release(&conclude(&DJANGO, &[]));
    let added = RunningPlan { added_paths: plan.planned_paths.clone(), planned_paths: Vec::new(), ..plan };

    assert!(Comparison::new(&added, outline(&DJANGO)).is_none());
}

#[test]
fn every_difference_needs_a_decision_if_the_running_source_is_refused() {
    let comparison = Comparison::new(&running(EARLIER, &[]), outline(&DJANGO)).unwrap();

    let pins = comparison.pins(&Baseline::Unknown);

    assert!(!pins.is_empty() && pins.iter().all(Pin::needs_decision));
}

#[test]
fn preview_takes_the_pins_of_its_original_except_for_what_it_changes() {
    let original = release(&conclude(&DJANGO, &pins_of(&running(EARLIER, &[]), &DJANGO, &DJANGO)));
    let branch = with(&DJANGO, (".python-version", "3.13\n"));

    let pins = Comparison::new(&original, outline(&branch)).unwrap().pins_of_preview();

    let spec = spec(&conclude(&branch, &pins));
    let types: Vec<_> = spec.instance_types.iter().map(|spec| (spec.name.as_str(), &*spec.runtime.version)).collect();
    assert_eq!(types, [("web", "3.13"), ("clock", "3.13")]);
}

#[test]
fn ignored_variable_does_not_replace_the_key_without_its_owner() {
    let files = [DJANGO[1], DJANGO[2], ("requirements.txt", "Django"), ("shop/settings.py", "SECRET_KEY = 'dev'\n")];
    let with_variable = |pins: &[Pin]| {
        let existing = ExistingApplication {
            kept: Some(Vec::new()),
            variables: [("SECRET_KEY".to_owned(), String::new())].into(),
            record: PlanRecord::Pins(pins.to_vec()),
            ..ExistingApplication::default()
        };
        detect_with(&files, &[], Approach::Language, &existing).unwrap()
    };
    let next = with_variable(&[]);
    let earlier =
        RunningPlan { manifest: release(&next).manifest.map(|text| text.replace("__import__", "")), ..release(&next) };

    let comparison = Comparison::new(&earlier, Outline::concluded(&next.manifest, &next.needs)).unwrap();
    let pins = comparison.pins(&Baseline::Unknown);

    assert_eq!((pins.len(), decisions(&pins).len()), (1, 0));
    assert!(!with_variable(&pins).manifest.contains("__import__"));
    assert!(Comparison::new(&earlier, outline(&files)).is_none(), "an unset variable needs no pin");
}
