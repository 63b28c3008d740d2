//! Projects without a manifest, deployed as they are.

use std::fs;
use std::path::Path;

use anyhow::Result;
use integration::{DevProcess, TestApp, eventually};
use testing::{need, require};

use crate::sources::git;
use crate::support::body;

const PROCFILE: &str = "\
web: ls > site/files; exec python -m http.server $PORT --directory site
worker: while :; do echo at work; sleep 0.1; done
release: echo $LEVEL > site/index.html; echo released
";

/// Writes a project with a file that git ignores.
fn write(directory: &Path) -> Result<()> {
    fs::create_dir_all(directory.join("site"))?;
    let files = [
        ("Procfile", PROCFILE),
        ("app.json", r#"{"env": {"LEVEL": "info"}}"#),
        ("requirements.txt", ""),
        (".gitignore", "*.log\n"),
        ("secret.log", "not sent"),
        ("site/index.html", "a page"),
    ];
    for (name, text) in files {
        fs::write(directory.join(name), text)?;
    }
    Ok(())
}

#[tokio::test]
async fn manifest_written_by_pm_init_behaves_like_the_detected_one() -> Result<()> {
    require(&[need::VENV]);
    let dev = DevProcess::start().await?;
    let project = dev.directory().join("shop");
    write(&project)?;
    let path = project.display().to_string();

    dev.pm(&["init", &path]).await?.success()?;

    let pmignore = fs::read_to_string(project.join(".pmignore"))?;
    assert!(pmignore.starts_with("*.log\n"), "{pmignore}");

    let again = dev.pm(&["init", &path]).await?.failure()?.stderr;
    assert!(again.contains("the file already exists"), "{again}");

    let output = dev.pm(&["deploy", &path]).await?.success()?.stderr;
    assert!(!output.contains("no manifest.yml"), "{output}");
    assert_eq!(body(&dev, "shop").await?, "a page");

    let empty_dir = dev.directory().join("nothing");
    fs::create_dir(&empty_dir)?;
    let refused = dev.pm(&["deploy", &empty_dir.display().to_string()]).await?;
    assert!(refused.failure()?.stderr.contains("Procfile"));
    dev.mark_passed();
    Ok(())
}

/// Answers with what an application of dotCloud or 30loops reads about its sandbox.
const SERVER: &str = r#"
import http.server, json, os, sys
variables = json.load(open(sys.argv[1]))
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        told = [os.getcwd(), variables[sys.argv[2]], open("hook").read().strip(), sys.prefix]
        self.wfile.write(" ".join(told).encode())
http.server.HTTPServer(("0.0.0.0", int(os.environ["PORT"])), Page).serve_forever()
"#;
const DOTCLOUD: &str = "\
www:
  type: python-worker
  approot: web
  ports: {www: http}
  process: env PORT=$PORT_WWW python server.py /home/dotcloud/environment.json DOTCLOUD_DB_SQL_URL
  postinstall: ./after
db: {type: postgresql}
";
const THIRTY_LOOPS: &str = "\
[environment]
root = web
gunicorn = False
[app:processes]
server = cd web; exec python server.py /app/conf/environment.json GREETING
[variables]
GREETING = $PROJECT_ROOT
";

/// Writes the server and an executable hook at the relative path `hook`.
fn write_server(directory: &Path, hook: &str) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    fs::create_dir_all(directory.join("web"))?;
    fs::write(directory.join("web/server.py"), SERVER)?;
    let hook = directory.join(hook);
    fs::write(&hook, "#!/bin/sh\ncd ~/current/web 2>/dev/null || cd ~/current\npwd -P > hook\n")?;
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755))?;
    Ok(())
}

#[tokio::test]
async fn applications_from_old_platforms_get_the_directories_they_expect() -> Result<()> {
    require(&[need::VENV]);
    let dev = DevProcess::start().await?;
    let dotcloud = dev.directory().join("cloud");
    let thirty_loops = dev.directory().join("thirty");
    write_server(&dotcloud, "web/after")?;
    fs::write(dotcloud.join("dotcloud.yml"), DOTCLOUD)?;
    write_server(&thirty_loops, "postinstall_all")?;
    fs::write(thirty_loops.join("thirty.ini"), THIRTY_LOOPS)?;
    let setting = ["env", "set", "cloud", "DOTCLOUD_DB_SQL_URL=postgres://x"];
    dev.pm(&setting).await?.success()?;

    for directory in [&dotcloud, &thirty_loops] {
        let deploy = ["deploy", &directory.display().to_string()];
        dev.pm(&deploy).await?.success()?;
    }

    let page = dev.get("www.cloud.default.localhost", "/").await?.text();
    assert_eq!(page, "/home/dotcloud/code/web postgres://x /home/dotcloud/code/web /home/dotcloud/.venv");
    let page = dev.get(&DevProcess::host("thirty"), "/").await?.text();
    assert_eq!(page, "/app/current/web /app/current/web /app/current/web /app/.venv");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn compose_database_is_created_only_if_the_application_has_none() -> Result<()> {
    const COMPOSE: &str = r#"
services:
  web:
    build: .
    command: echo -n "$QUEUE" > index.html; exec python3 -m http.server 8000
    ports: ['80:8000']
    environment: {QUEUE: 'redis://queue'}
  queue: {image: redis}
"#;
    require(&[need::REDIS]);
    let dev = DevProcess::start().await?;
    let source = tempfile::tempdir()?;
    fs::write(source.path().join("compose.yaml"), COMPOSE)?;
    let directory = source.path().display().to_string();
    let deploy = async |name: &str| dev.pm(&["deploy", &directory, "--name", name]).await?.success();
    dev.pm(&["env", "set", "blog", "QUEUE=elsewhere"]).await?.success()?;

    let first = deploy("shop").await?.stderr;
    let url = body(&dev, "shop").await?;
    let second = deploy("shop").await?.stderr;
    deploy("blog").await?;

    assert!(first.contains("adding the service `queue`") && !second.contains("adding"), "{first}{second}");
    assert!(url.starts_with("redis://") && url.contains('@'), "{url}");
    assert_eq!(body(&dev, "shop").await?, url);
    let services = dev.pm(&["service", "list"]).await?.success()?.stdout;
    assert!(services.contains("shop") && !services.contains("blog"), "{services}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn deploying_a_stopped_application_reports_no_server_error() -> Result<()> {
    let dev = DevProcess::start().await?;
    let source = tempfile::tempdir()?;
    let path = source.path().display().to_string();
    let deploy = ["deploy", &path, "--name", "wiki"];
    fs::write(source.path().join("index.html"), "first")?;
    dev.pm(&deploy).await?.success()?;
    dev.pm(&["stop", "wiki"]).await?.success()?;
    fs::write(source.path().join("index.html"), "second")?;

    let output = dev.pm(&deploy).await?.success()?.stderr;

    assert!(!output.contains("responds with"), "{output}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn ignored_database_is_not_mistaken_for_an_uploaded_one() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut site = TestApp::site("wiki", "a page")?;
    site.set("/application/keep", serde_json::json!(["db.sqlite3"]))?;
    let source = Path::new(site.argument()?);
    fs::write(source.join(".pmignore"), "db.sqlite3\n")?;
    fs::write(source.join("db.sqlite3"), "")?;

    let output = dev.pm(&["deploy", site.argument()?]).await?.stderr;

    assert!(output.contains("your local db.sqlite3 is ignored"), "{output}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn gitignore_leaves_out_neither_tracked_files_nor_access_rules() -> Result<()> {
    let dev = DevProcess::start().await?;
    let source = tempfile::tempdir()?;
    for (path, text) in [
        (".gitignore", ".htaccess\nlib/\n"),
        (".pmignore", "lib/unwanted.txt\n"),
        ("index.html", "a page"),
        ("lib/tracked.txt", ""),
        ("lib/unwanted.txt", ""),
        ("lib/local.txt", ""),
        ("data/.htaccess", "Require all denied\n"),
        ("data/private.txt", ""),
    ] {
        let path = source.path().join(path);
        fs::create_dir_all(path.with_file_name(""))?;
        fs::write(path, text)?;
    }
    git(source.path(), &["init", "--quiet"]).await?;
    git(source.path(), &["add", "--force", "lib/tracked.txt", "lib/unwanted.txt"]).await?;

    dev.pm(&["deploy", &source.path().display().to_string(), "--name", "wiki"]).await?.success()?;

    for (path, status) in
        [("/lib/tracked.txt", 200), ("/lib/unwanted.txt", 404), ("/lib/local.txt", 404), ("/data/private.txt", 403)]
    {
        assert_eq!(dev.get(&DevProcess::host("wiki"), path).await?.status, status, "{path}");
    }
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn procfile_is_enough_and_workers_stay_scaled_across_deployments() -> Result<()> {
        require(&[need::VENV]);
        let dev = DevProcess::start().await?;
        let project = dev.directory().join("shop");
        write(&project)?;
        let deploy = ["deploy", &project.display().to_string()];

        let output = dev.pm(&deploy).await?.success()?.stderr;

        for part in [
            "no manifest.yml",
            "requirements.txt: python",
            "Procfile:1: `web` runs",
            "pm scale shop worker=1",
            "released",
        ] {
            assert!(output.contains(part), "{part} is missing in {output}");
        }

        assert_eq!(body(&dev, "shop").await?, "a page");
        let files = dev.get(&DevProcess::host("shop"), "/files").await?.text();
        assert!(files.contains("Procfile") && !files.contains("secret.log"), "{files}");
        assert_eq!(dev.instances("shop").await?.len(), 1);

        let other_project = dev.directory().join("other/shop");
        fs::create_dir_all(&other_project)?;
        fs::write(other_project.join("index.html"), "another page")?;
        let other_project = other_project.display().to_string();
        let refused = dev.pm(&["deploy", &other_project]).await?.failure()?.stderr;
        for part in ["another project", "/other/shop", "--name"] {
            assert!(refused.contains(part), "{part} is missing in {refused}");
        }
        assert_eq!(body(&dev, "shop").await?, "a page");

        let with_name = ["deploy", &other_project, "--name", "blog"];
        dev.pm(&with_name).await?.success()?;
        assert_eq!(body(&dev, "blog").await?, "another page");

        dev.pm(&["scale", "shop", "worker=1"]).await?.success()?;
        dev.pm(&deploy).await?.success()?;
        eventually("the new worker works", || async {
            let logs = dev.pm(&["logs", "shop", "--type", "worker"]).await.ok()?;
            logs.success().ok()?.stdout.contains("at work").then_some(())
        })
        .await?;
        dev.mark_passed();
        Ok(())
    }
}
