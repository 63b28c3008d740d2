//! Sample keys and debuggers, which are meant only for development.

use project::ExistingApplication;

use super::{FLASK, assert_has, check, django, plan_for};

const SAMPLE: &str = "SECRET_KEY = 'django-insecure-swordfish'\n";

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
