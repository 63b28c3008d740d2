//! Python's packages come only from the places that declare them.

use super::{FLASK, check};

const SCHEDULER: &str = "runs the tasks of schedule";

#[test]
fn keyword_is_not_taken_for_a_package() {
    for file in [
        ("pyproject.toml", "[project]\nkeywords = ['rota', 'schedule']\ndependencies = ['flask']"),
        ("pyproject.toml", "[project]\ndependencies = ['flask']\n[project.scripts]\nschedule = 'rota:main'"),
        ("pyproject.toml", "[tool.poetry.dependencies]\nschedule = {version = '*', optional = true}"),
        ("Pipfile", "[packages]\nflask = '*'\n[scripts]\nschedule = 'python rota.py'"),
        ("setup.py", "setup(keywords=['schedule'], install_requires=['flask'])"),
        ("setup.cfg", "[metadata]\nkeywords =\n  schedule"),
        ("limits.txt", "schedule<2"),
    ] {
        let files = [("requirements.txt", "-c limits.txt\nflask  # not 'schedule'"), ("app.py", FLASK), file];

        check(&files, &[&format!("!{SCHEDULER}")]);
    }
}

#[test]
fn declared_package_is_found_in_each_format() {
    for file in [
        ("more.txt", "Schedule==1.2 \\\n  --hash=sha256:00"),
        ("more.txt", "-e git+https://example.com/schedule.git#egg=schedule"),
        ("pyproject.toml", "[project]\ndependencies = ['schedule (>=1,<2)']"),
        ("pyproject.toml", "[tool.poetry.dependencies.schedule]\nversion = '^1'"),
        ("Pipfile", "[packages]\nrota = {version = '*', extras = ['schedule']}"),
        ("setup.py", "setup(install_requires=[\n  'flask[async]',  # tasks\n  'schedule',\n])"),
        ("setup.py", "NEEDS = ['schedule>=1']\nsetup(install_requires=NEEDS)"),
        ("setup.cfg", "[options]\ninstall_requires =\n  flask\n  schedule"),
    ] {
        check(&[("requirements.txt", "-r more.txt\nflask"), ("app.py", FLASK), file], &[SCHEDULER]);
    }
}
