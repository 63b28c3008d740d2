//! Sample keys and debuggers, which are meant only for development.

use common::suggestions::SAMPLE_KEY_IN_IMAGE;
use project::pins::PlanRecord;
use project::{Approach, ExistingApplication};

use super::{FLASK, assert_has, check, django, plan_for};
use crate::projects::detect_with;

const SAMPLE: &str = "SECRET_KEY = 'django-insecure-swordfish'\n";
const DOCKERFILE: (&str, &str) = ("Dockerfile", "FROM python\nWORKDIR /opt/shop\nCOPY . .\nCMD serve\n");

#[test]
fn sample_key_of_a_new_django_application_is_replaced() {
    check(&django("Django", SAMPLE), &["generate SECRET_KEY", "replaces a sample key", "!has a fixed", "!swordfish"]);
}

#[test]
fn sample_key_of_a_new_flask_application_is_replaced() {
    for line in [
        "app.secret_key = 'dev'",
        "app.config['SECRET_KEY'] = 'you-will-never-guess'",
        "app.config.from_mapping(\n    SECRET_KEY='dev',\n)",
    ] {
        let app = format!("{FLASK}{line}\n");

        check(&[("requirements.txt", "flask"), ("app.py", &app)], &["generate SECRET_KEY", "replaces a sample key"]);
    }
}

#[test]
fn key_for_another_service_is_left_alone() {
    let files = [("requirements.txt", "flask"), ("app.py", FLASK), ("payments.py", "SECRET_KEY = 'your key'\n")];

    check(&files, &["!SECRET_KEY"]);
}

#[test]
fn application_that_has_run_keeps_its_key_until_its_owner_sets_the_variable() {
    let existing = ExistingApplication { kept: Some(Vec::new()), ..ExistingApplication::default() };

    let plan = plan_for(&django("Django", SAMPLE), &existing);

    assert_has(&plan, &["!generate SECRET_KEY", "replaces a sample key", "SECRET_KEY --generate`"]);
}

#[test]
fn new_image_is_refused_until_its_code_reads_the_key() {
    let new = ExistingApplication { record: PlanRecord::Pins(Vec::new()), ..ExistingApplication::default() };
    let detect = |settings: &str| {
        let mut files = django("Django", settings);
        files.push(DOCKERFILE);
        detect_with(&files, &[], Approach::Dockerfile, &new)
    };

    let refusal = detect(SAMPLE).unwrap_err().to_string();
    let corrected = detect("SECRET_KEY = os.getenv(\"SECRET_KEY\", \"only for builds\")\n").unwrap();

    assert_has(&refusal, &["shop/settings.py:1 has a sample SECRET_KEY", "!swordfish"]);
    assert!(corrected.needs.generated.contains_key("SECRET_KEY"));
}

#[test]
fn running_image_with_a_sample_key_is_marked_for_the_status() {
    let mut files = django("Django", SAMPLE);
    files.push(DOCKERFILE);
    let record = PlanRecord::Pins(Vec::new());
    let existing = ExistingApplication { kept: Some(Vec::new()), record, ..ExistingApplication::default() };

    // `pm` reads a project once before it knows the application.
    let first = detect_with(&files, &[], Approach::Dockerfile, &ExistingApplication::default()).unwrap();
    let project = detect_with(&files, &[], Approach::Dockerfile, &existing).unwrap();

    assert!(!first.manifest.contains(SAMPLE_KEY_IN_IMAGE));
    assert_has(&project.manifest, &[SAMPLE_KEY_IN_IMAGE]);
}

#[test]
fn debugger_of_flask_is_turned_off() {
    let app = format!("{FLASK}if __name__ == '__main__':\n    app.run(debug=True)\n");

    for (procfile, expected) in [
        ("web: python app.py", "debug=False"),
        ("web: flask run --debug --port $PORT", "FLASK_RUN_DEBUGGER"),
        ("web: gunicorn app:app", "!debug=False"),
    ] {
        check(&[("requirements.txt", "flask"), ("Procfile", procfile), ("app.py", &app)], &[expected]);
    }
}
