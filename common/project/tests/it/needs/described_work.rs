//! Work and data that a project shows in other places than its usual files.

use project::{Approach, ExistingApplication};

use super::{FLASK, Files, assert_has, check, django};
use crate::projects::detect_with;

#[track_caller]
fn check_best(files: &Files<'_>, expected: &[&str]) {
    let project = detect_with(files, &[], Approach::Best, &ExistingApplication::default()).unwrap();
    let lines = [project.reasons(), project.notices()].concat();

    assert_has(&format!("{}\n{}", project.manifest, lines.join("\n")), expected);
}

#[test]
fn crons_of_the_manual_are_named_with_their_commands() {
    let manual = "Set up a cron job::\n\n    */5 * * * * /srv/site/manage.py get_email >> /var/log/mail.log 2>&1\n\
                  0 0 * * 0 cd /srv/site && python3 manage.py exclude --days sunday\n0 3 * * * pg_dump shop\n";
    let mut files = django("django\n", "");
    files.push(("docs/setup.rst", manual));

    check(
        &files,
        &[
            "docs/setup.rst:3 suggests a cron job",
            "My-shop get-email '*/5 * * * *' --command 'python manage.py get_email'`",
            "My-shop exclude '0 0 * * 0' --command 'python manage.py exclude --days sunday'`",
            "!pg_dump",
            "!crons:",
        ],
    );
}

#[test]
fn cron_script_of_a_php_site_is_named() {
    let site = |script| [("index.php", ""), ("cron/cron.php", script)];

    check(
        &site("<?php\n/*\n * */2 * * * * php /path/to/cron/cron.php\n */"),
        &["cron '*/2 * * * *' --command 'php cron/cron.php'`"],
    );
    check(
        &site("<?php // 0 * * * * curl -s https://example.com/cron/cron.php"),
        &["cron '0 * * * *' --uri /cron/cron.php`"],
    );
    check(&site("<?php"), &["cron/cron.php suggests a cron job", "--command 'php cron/cron.php'`"]);
}

#[test]
fn library_of_wordpress_and_screenshots_are_not_taken_for_cron_jobs() {
    let screenshot = ("static/cron.png", "* * * * * php index.php");

    check(&[("index.php", ""), ("wp-includes/cron.php", ""), screenshot], &["!suggests a cron job"]);
}

#[test]
fn crons_of_an_image_are_named_unless_it_runs_them_itself() {
    let image = |dockerfile| [("Dockerfile", dockerfile), ("index.php", ""), ("cron.php", "")];

    check_best(&image("FROM php:8-apache\nCOPY . /var/www/html\n"), &["cron.php suggests a cron job"]);
    check_best(
        &image("FROM php:8-apache\nRUN apt-get install -y cron\n"),
        &["the image probably runs its own cron jobs", "!suggests"],
    );
}

#[test]
fn queues_of_an_image_are_named_although_their_list_is_in_a_directory() {
    let files = [
        ("Dockerfile", "FROM python:3.13\nCOPY backend /app\nCMD gunicorn app:app\n"),
        ("backend/requirements.txt", "flask\napscheduler\ncelery\n"),
        ("examples/requirements.txt", "huey\n"),
    ];

    check_best(
        &files,
        &["backend/requirements.txt: no worker runs for Celery", "probably runs the tasks of apscheduler", "!Huey"],
    );
}

#[test]
fn compose_file_that_cannot_run_leaves_the_image_and_not_its_bare_command() {
    let compose = "services:\n  web:\n    build: .\n    command: /usr/bin/supervisord\n    ports: ['80:80']\n  \
                   db:\n    image: postgres:16\n    volumes: ['./init.sql:/docker-entrypoint-initdb.d/init.sql']\n";
    let files = [("Dockerfile", "FROM python:3.13 AS a\nFROM python:3.13\nCMD run\n"), ("compose.yml", compose)];

    let translated = detect_with(&files, &[], Approach::Language, &ExistingApplication::default());

    check_best(&files, &["it builds the image"]);
    assert!(translated.unwrap_err().0.contains("run `pm deploy --dockerfile`"));
}

#[test]
fn volumes_below_static_and_the_image_of_mongodb_are_recognized() {
    let compose = "services:\n  web:\n    build: .\n    ports: ['80:80']\n    \
                   volumes: ['uploads:/app/static/uploads', 'assets:/app/staticfiles']\n  mongo:\n    image: mongo\n";
    let files = [
        ("Dockerfile", "FROM node:22\nWORKDIR /app\nCMD node index.js\n"),
        ("compose.yml", compose),
        ("package.json", r#"{"dependencies": {"mongoose": "8"}}"#),
        ("index.js", "mongoose.connect(process.env.MONGODB_URI)"),
    ];

    check_best(&files, &["stores data in `/app/static/uploads`", "!staticfiles", "is a MongoDB", "!does not run here"]);
}

#[test]
fn directory_outside_of_the_project_moves_into_a_kept_one() {
    let code = format!("{FLASK}UPLOADS = os.getenv('UPLOAD_FOLDER', '/data/uploads')\n");

    check(
        &[("requirements.txt", "flask\n"), ("app.py", &code)],
        &["UPLOAD_FOLDER is `/app/disk/data/uploads`", "stores data in `disk/data/uploads`"],
    );
}

#[test]
fn package_hides_the_module_of_the_same_name_and_is_the_root_path() {
    let files = [
        ("requirements.txt", "flask\n"),
        ("app.py", "from app import create_app\napp = create_app()\nif __name__ == '__main__':\n    app.run()\n"),
        ("app/__init__.py", "from flask import Flask\ndef create_app():\n    return Flask(__name__)\n"),
        ("bridge/wsgi.py", FLASK),
        ("app/routes/admin.py", "upload_folder = os.path.join(current_app.root_path, 'uploads')\n"),
    ];

    check(&files, &["app:create_app()", "!app:app", "!python app.py", "stores data in `app/uploads`"]);
}

#[test]
fn assets_are_built_by_the_only_clear_script() {
    let flask = |package| vec![("requirements.txt", "flask\n"), ("app.py", FLASK), ("package.json", package)];
    let several = r#"{"scripts": {"build:css": "tailwindcss", "build:js": "esbuild"}}"#;
    let mut with_dockerfile = flask(several);
    with_dockerfile.push(("Dockerfile", "FROM node AS assets\nRUN npm run build:js\nFROM python\n"));

    check(&flask(r#"{"scripts": {"build:css": "tailwindcss", "build:docs": "mkdocs"}}"#), &["npm run build:css"]);
    check(&flask(several), &["leaves out `build:css`, `build:js`", "!npm run"]);
    check(&with_dockerfile, &["npm run build:js"]);
    check(&flask(r#"{"scripts": {"build:css": "tailwindcss --watch"}}"#), &["!npm run"]);
    check(&flask(r#"{"scripts": {"build:image": "docker build ."}}"#), &["!npm run"]);
}

#[test]
fn settings_of_another_django_site_in_the_repository_are_ignored() {
    let mut files = django("django\n", "INSTALLED_APPS = []\n");
    files.push(("demo/settings.py", "KEY = os.environ['DEMO_KEY']\nINSTALLED_APPS = []\n"));

    check(&files, &["!DEMO_KEY"]);
}

#[test]
fn translation_keeps_the_volume_and_the_nested_build_of_its_dockerfile() {
    let dockerfile =
        "FROM node:24\nENV UPLOADS=/data\nRUN cd app && npm ci && npm run build\nVOLUME /data\nCMD node a.js\n";
    let files = [
        ("Dockerfile", dockerfile),
        ("package.json", r#"{"scripts": {"start": "node a.js"}}"#),
        ("app/package.json", r#"{"scripts": {"build": "webpack"}}"#),
    ];

    check(&files, &["UPLOADS: \"/app/disk/data\"", "the volume at /data becomes `disk/data`", "npm run build"]);
}

#[test]
fn settings_that_git_ignores_are_named_until_they_are_included() {
    let mut files = vec![
        ("index.php", ""),
        ("config/config.example.toml", ""),
        ("config/config.toml", ""),
        (".gitignore", "config/config.toml\n"),
    ];

    check(&files, &["add the line `!/config/config.toml` to .pmignore"]);
    files.push((".pmignore", "!/config/config.toml\n"));
    check(&files, &["!is not deployed"]);
}

#[test]
fn computed_media_root_keeps_the_reserved_directory_and_no_name_below_it() {
    let mut files = django("django\n", "MEDIA_ROOT = getattr(configuration, 'MEDIA_ROOT', None)\n");
    files.extend([("media/.gitignore", "*\n"), ("shop/images.py", "upload_dir = 'image-attachments'\n")]);

    check(&files, &["stores data in `media`", "!image-attachments"]);
}

#[test]
fn image_whose_variables_point_to_the_usual_directory_gets_a_volume() {
    let image = |dockerfile| [("Dockerfile", dockerfile), ("package.json", "{}")];

    check_best(&image("FROM node\nENV DB_PREFIX=/data/dbs/\nWORKDIR /app\nCMD node .\n"), &["stores data in `/data`"]);
    check_best(&image("FROM node\nENV HOME=/data/app\nWORKDIR /data/app\nCMD node .\n"), &["!stores data"]);
    check_best(&image("FROM node\nCOPY models /data/models\nENV MODELS=/data/models\nCMD node .\n"), &["!stores data"]);
}

#[test]
fn build_of_assets_gets_the_tool_that_the_dockerfile_installs_globally() {
    let files = [
        ("requirements.txt", "flask\n"),
        ("app.py", FLASK),
        ("package.json", r#"{"scripts": {"build:css": "sass a.scss a.css"}}"#),
        ("Dockerfile", "FROM node AS assets\nRUN npm install -g sass pm2 && npm run build:css\nFROM python\n"),
    ];

    check(&files, &["npx --yes -p sass -- npm run build:css"]);
}

#[test]
fn optional_bucket_does_not_hide_the_default_url_of_uploads() {
    let settings = "MEDIA_ROOT = BASE_DIR / 'media'\nMEDIA_URL = '/media/'\n\
                    if USE_S3:\n    MEDIA_URL = f'https://{BUCKET}/'\n";

    let mut files = django("django\n", settings);
    files.push(("shop/urls.py", "urlpatterns = static(settings.MEDIA_URL, document_root=settings.MEDIA_ROOT)\n"));

    check(&files, &["served at /media"]);
}

#[test]
fn image_gets_a_volume_for_the_default_of_its_upload_directory() {
    let code = format!("{FLASK}UPLOADS = os.getenv('UPLOAD_FOLDER', '/storage/files')\n");
    let dockerfile = "FROM python:3.13\nWORKDIR /app\nCOPY . .\nCMD gunicorn app:app\n";

    check_best(
        &[("Dockerfile", dockerfile), ("requirements.txt", "flask\n"), ("app.py", &code)],
        &["stores data in `/storage/files`", "!disk/"],
    );
}

#[test]
fn vite_is_a_server_only_where_it_is_the_command() {
    let package = r#"{"scripts": {"prestart": "npm install vite && vite build", "start": "node server.js"}}"#;

    check(&[("package.json", package), ("server.js", "")], &["!for development"]);
}

#[test]
fn current_directory_is_the_top_of_the_project() {
    let code = format!("{FLASK}UPLOAD_FOLDER = os.path.join(os.curdir, 'uploads')\n");

    check(&[("requirements.txt", "flask\n"), ("app.py", &code)], &["stores data in `uploads`"]);
}
