//! Buffered uploads for servers that tie a worker to each request, and the threads of Gunicorn.

use project::{Approach, ExistingApplication};

use super::{FLASK, Files, assert_has, check};
use crate::projects::detect_with;

const PLAIN_FLASK: &Files<'_> = &[("requirements.txt", "flask\n"), ("app.py", FLASK)];
const BUFFERS: &str = "buffer_uploads: true";
const STREAMS: &str = "!buffer";

/// G6
#[test]
fn flask_gets_threads_and_buffered_uploads() {
    check(
        PLAIN_FLASK,
        &[
            BUFFERS,
            "--threads=8 $GUNICORN_CMD_ARGS",
            "app.py: `web` runs `gunicorn --bind 0.0.0.0:$PORT app:app`",
            "app.py: Gunicorn has 8 threads; `pm env set",
            "app.py: the router buffers uploads for `web`, because Gunicorn needs a worker for each",
            "!ask GUNICORN",
        ],
    );
}

#[test]
fn configuration_file_of_gunicorn_decides_about_its_workers() {
    for (setting, uploads) in [("threads = 2\n", BUFFERS), ("worker_class = 'gevent'\n", STREAMS)] {
        check(&[PLAIN_FLASK, &[("gunicorn.conf.py", setting)]].concat(), &["!threads", uploads]);
    }
}

#[test]
fn application_that_gevent_patches_gets_its_workers_instead_of_threads() {
    let application = format!("from gevent import monkey\nmonkey.patch_all()\n{FLASK}");
    let files = [("requirements.txt", "flask\ngevent\n"), ("app.py", application.as_str())];
    check(&files, &["--worker-class=gevent $GUNICORN_CMD_ARGS", "!threads", STREAMS]);
}

#[test]
fn server_in_a_procfile_decides_about_uploads_and_keeps_its_options() {
    for (command, uploads) in [
        ("gunicorn app:app", BUFFERS),
        ("uwsgi --http-socket :$PORT --module app:app", BUFFERS),
        ("bundle exec unicorn -p $PORT", BUFFERS),
        ("heroku-php-apache2 public/", BUFFERS),
        ("php -S 0.0.0.0:$PORT", BUFFERS),
        ("bin/start", BUFFERS),
        ("gunicorn -k uvicorn.workers.UvicornWorker app:app", STREAMS),
        ("uvicorn app:app --port $PORT", STREAMS),
        ("sh serve.sh", STREAMS),
    ] {
        let procfile = format!("web: {command}\n");
        let files = [
            ("requirements.txt", ""),
            ("Procfile", procfile.as_str()),
            ("bin/start", "#!/bin/sh\nexec gunicorn app:app\n"),
            ("serve.sh", "# faster than gunicorn\nexec daphne app:app\n"),
        ];

        check(&files, &[uploads, "!threads"]);
    }
}

#[test]
fn worker_gets_no_key_for_the_router() {
    check(&[("requirements.txt", ""), ("Procfile", "web: python app.py\nadmin: gunicorn admin:app\n")], &[STREAMS]);
}

#[test]
fn command_or_base_image_of_a_dockerfile_decides_about_uploads() {
    for (dockerfile, uploads) in [
        ("FROM python:3\nCOPY . .\nCMD [\"gunicorn\", \"app:app\"]\n", BUFFERS),
        ("FROM python:3\nCOPY . /app\nENTRYPOINT [\"/app/docker/start.sh\"]\n", BUFFERS),
        ("FROM php:8.3-apache\nCOPY . /var/www/html\n", BUFFERS),
        ("FROM python:3\nCOPY . .\nCMD [\"gunicorn\", \"--worker-class\", \"gevent\", \"app:app\"]\n", STREAMS),
        ("FROM python:3\nRUN pip install gunicorn uvicorn\nCOPY . .\nCMD uvicorn app:app\n", STREAMS),
    ] {
        let files = [("Dockerfile", dockerfile), ("docker/start.sh", "exec uwsgi app.ini\n")];

        let project = detect_with(&files, &[], Approach::Dockerfile, &ExistingApplication::default()).unwrap();

        assert_has(&project.manifest, &[uploads]);
    }
}
