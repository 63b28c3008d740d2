//! Decisions that wait for the build, the first start or a visit.

use anyhow::Result;
use integration::{DevProcess, PmOutput, eventually};
use testing::{need, require};

use super::{PACKAGE, assert_has, write};
use crate::support::{body, pm_line};

/// Stores a note for each request to `/add`. No pattern can find its file.
const NOTES: &str = "import http.server, os, sqlite3
path = os.path.join(*os.environ.get('PLACE', 'tmp notes').split())
os.makedirs('tmp', exist_ok=True)
for name in [path, 'tmp/page-cache']:
    sqlite3.connect(name).execute('create table if not exists notes (id)')
class Notes(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with sqlite3.connect(path) as database:
            if self.path == '/add':
                database.execute('insert into notes values (1)')
            count, = database.execute('select count(*) from notes').fetchone()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'%d' % count)
if 'PORT' in os.environ:
    http.server.HTTPServer(('', int(os.environ['PORT'])), Notes).serve_forever()
";
const BUILD: (&str, &str) = ("package.json", r#"{"scripts": {"build": "sh make.sh"}}"#);
const VITE: [(&str, &str); 3] = [
    ("package.json", r#"{"scripts": {"build": "sh make.sh"}, "devDependencies": {"vite": "file:vite"}}"#),
    ("vite/package.json", r#"{"name": "vite", "version": "8.0.0"}"#),
    ("index.html", ""),
];

async fn deploy(dev: &DevProcess, name: &str, files: &[(&str, &str)]) -> Result<PmOutput> {
    dev.pm(&["deploy", &write(dev, name, files)?]).await
}

/// D3
#[tokio::test]
async fn sqlite_of_a_detached_deployment_is_kept() -> Result<()> {
    require(&[need::ROOT, need::VENV]);
    let dev = DevProcess::start().await?;
    let files = [("Procfile", "web: python3 notes.py"), ("notes.py", NOTES), (".python-version", "3")];
    pm_line(&dev, &format!("deploy --detach {}", write(&dev, "shop", &files)?)).await?;
    let followed = pm_line(&dev, "job follow 1").await?;
    dev.get(&DevProcess::host("shop"), "/add").await?;

    pm_line(&dev, "env set shop COLOR=blue").await?;

    assert_has(&followed.stderr, &["keeping `tmp`"]);
    assert_has(&followed.stdout, &["release 2 is deployed", "://web.shop."]);

    assert_eq!(body(&dev, "shop").await?, "1");
    dev.mark_passed();
    Ok(())
}

/// D1
#[tokio::test]
async fn key_that_was_just_created_is_kept_even_without_a_process() -> Result<()> {
    require(&[need::ROOT, need::VENV]);
    let dev = DevProcess::start().await?;
    let files = [("Procfile", "web: python3 -m http.server $PORT"), ("main.py", "text"), (".python-version", "3")];
    for (name, before, after) in
        [("a", "status a", "status a"), ("b", "stop b", "start b"), ("c", "scale c web=0", "scale c web=1")]
    {
        deploy(&dev, name, &files).await?.success()?;
        pm_line(&dev, &format!("app exec {name} -- cp main.py jwt.key")).await?;

        for line in [before, &format!("env set {name} COLOR=blue"), after] {
            pm_line(&dev, line).await?;
        }

        eventually("the new instance has the key", || async {
            let key = dev.get(&DevProcess::host(name), "/jwt.key").await.ok()?;
            (key.body == b"text").then_some(())
        })
        .await?;
    }
    dev.mark_passed();
    Ok(())
}

/// Deploys `shop`, which creates its database only at the first request to `/add`.
async fn cluster_with_late_database() -> Result<DevProcess> {
    let server = "import http.server, os, sqlite3
class Notes(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.path == '/add':
            sqlite3.connect('notes.data').execute('create table if not exists groceries (id)')
        super().do_GET()
http.server.HTTPServer(('', int(os.environ['PORT'])), Notes).serve_forever()
";
    let files = [("Procfile", "web: python3 notes.py"), ("notes.py", server), (".python-version", "3")];
    let dev = DevProcess::start().await?;
    deploy(&dev, "shop", &files).await?.success()?;
    Ok(dev)
}

async fn create_database(dev: &DevProcess) -> Result<()> {
    dev.get(&DevProcess::host("shop"), "/add").await?;
    eventually("the node has reported the database", || async {
        let status = pm_line(dev, "status shop").await.ok()?.stdout;
        status.contains("pm keep shop notes.data").then_some(())
    })
    .await
}

async fn expect_database(dev: &DevProcess) -> Result<()> {
    let host = DevProcess::host("shop");
    eventually("the instance has the database", || async {
        let file = dev.get(&host, "/notes.data").await.ok()?;
        let text = String::from_utf8_lossy(&file.body);
        text.contains("groceries").then_some(())
    })
    .await
}

#[tokio::test]
async fn late_database_survives_sleep_and_a_change_during_sleep() -> Result<()> {
    require(&[need::ROOT, need::VENV]);
    let dev = cluster_with_late_database().await?;
    pm_line(&dev, "set shop sleep=5s").await?;
    create_database(&dev).await?;

    for line in ["status shop", "env set shop COLOR=blue"] {
        eventually("the instance sleeps", || async {
            let instances = dev.instances("shop").await.ok()?;
            instances.first()?.is_asleep.then_some(())
        })
        .await?;
        pm_line(&dev, line).await?;

        expect_database(&dev).await?;
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn scaling_to_zero_keeps_a_late_database_first() -> Result<()> {
    require(&[need::ROOT, need::VENV]);
    let dev = cluster_with_late_database().await?;
    create_database(&dev).await?;

    let notice = pm_line(&dev, "scale shop web=0").await?.stderr;
    pm_line(&dev, "scale shop web=1").await?;

    assert_has(&notice, &["written files are kept first"]);
    assert_has(&pm_line(&dev, "keep shop").await?.stdout, &["`notes.data`"]);
    expect_database(&dev).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn drain_names_the_commands_that_keep_a_late_database() -> Result<()> {
    require(&[need::ROOT, need::VENV]);
    let dev = cluster_with_late_database().await?;
    create_database(&dev).await?;

    let warning = pm_line(&dev, "node drain 1 --yes --detach").await?.stderr;
    let refused = dev.pm(&["keep", "shop", "notes.data"]).await?.failure()?;
    pm_line(&dev, "node undrain 1").await?;
    pm_line(&dev, "keep shop notes.data").await?;

    assert_has(&warning, &["`pm keep shop notes.data`"]);
    assert_has(&refused.stderr, &["pm node undrain 1"]);
    expect_database(&dev).await?;
    dev.mark_passed();
    Ok(())
}

/// D1, D2
#[tokio::test]
async fn key_next_to_the_code_of_an_image_is_kept_and_hidden_changes_warn() -> Result<()> {
    let (dev, _registry) = crate::images::cluster().await?;
    let dockerfile = "FROM library/busybox:1
WORKDIR /site
COPY index.html .
COPY index.html /pages/
EXPOSE 80
CMD test -s .key || cp index.html .key; exec httpd -f
";
    let files = |page| [("Dockerfile", dockerfile), ("index.html", page)];
    deploy(&dev, "shop", &files("first")).await?.success()?;

    deploy(&dev, "shop", &files("second")).await?.success()?;
    pm_line(&dev, "keep shop /pages").await?;
    let third = deploy(&dev, "shop", &files("third")).await?.success()?;

    assert_eq!(body(&dev, "shop").await?, "third");
    let key = pm_line(&dev, "run shop -- cat /site/.key").await?.stdout;
    assert_eq!(key, "first");
    assert_has(&third.stderr, &["a kept path hides", "pages/index.html"]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn sqlite_next_to_the_code_of_an_image_is_kept_with_any_extension() -> Result<()> {
    let (dev, _registry) = crate::images::cluster().await?;
    let dockerfile = r"FROM library/busybox:1
WORKDIR /site
RUN touch index.html
EXPOSE 80
CMD test -s notes.data || printf 'SQLite format 3\0' > notes.data; printf . >> notes.data; exec httpd -f
";
    let output = deploy(&dev, "shop", &[("Dockerfile", dockerfile)]).await?.success()?.stderr;

    pm_line(&dev, "restart shop").await?;

    assert_has(&output, &["keeping `/site/notes.data`"]);
    let size = pm_line(&dev, "run shop -- wc -c /site/notes.data").await?.stdout;
    assert!(size.starts_with("19 "), "three starts have added a byte: {size}");
    dev.mark_passed();
    Ok(())
}

/// D5
#[tokio::test]
async fn guessed_database_gives_way_to_the_one_that_is_used() -> Result<()> {
    require(&[need::ROOT, need::VENV]);
    let dev = DevProcess::start().await?;
    pm_line(&dev, "env set shop PLACE=tmp/notes.db").await?;
    let guesses =
        "UPLOAD_FOLDER = 'uploads'\nDEFAULT = 'notes.db'\nimport os\nos.makedirs('site/uploads', exist_ok=True)";
    let code = format!("{guesses}\n{NOTES}");
    let files = [("Procfile", "web: python3 notes.py"), ("notes.py", &code), (".python-version", "3")];

    let first = deploy(&dev, "shop", &files).await?.success()?.stderr;
    deploy(&dev, "shop", &files).await?.success()?;

    assert_has(&first, &["which the application has created, instead of `notes.db`"]);
    let kept_paths = pm_line(&dev, "keep shop").await?.stdout;
    assert_has(&kept_paths, &["`site/uploads`", "`tmp/notes.db`", "`uploads`"]);
    assert!(!kept_paths.contains("`notes.db`"), "{kept_paths}");
    dev.mark_passed();
    Ok(())
}

/// D7
#[tokio::test]
async fn new_database_without_a_connection_is_reported() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start().await?;
    let web = "web: python3 -m http.server $PORT";
    let procfile_with_query = format!("release: psql $DATABASE_URL -c 'select 1'\n{web}");
    for (name, procfile) in [("unused", web), ("used", &procfile_with_query)] {
        let files = [("Procfile", procfile), ("app.json", r#"{"addons": ["heroku-postgresql"]}"#), ("index.html", "")];

        let output = deploy(&dev, name, &files).await?.success()?.stderr;

        let warning = output.lines().find(|line| line.contains("has had no connection"));
        assert_eq!(warning.is_some_and(|line| line.contains("DATABASE_URL")), name == "unused", "{output}");
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn unused_mysql_is_reported_on_the_job_too() -> Result<()> {
    require(&[need::MARIADB]);
    let dev = DevProcess::start().await?;
    pm_line(&dev, "service create shop db --plugin mysql").await?;
    let files = [("Procfile", "web: python3 -m http.server $PORT"), ("index.html", "")];

    let deployed = pm_line(&dev, &format!("deploy --format json {}", write(&dev, "shop", &files)?)).await?;

    let deployed: serde_json::Value = deployed.json()?;
    let job = dev.client()?.job(serde_json::from_value(deployed["job"].clone())?).await?;
    assert_has(&format!("{:?}", job.story.findings), &["`db` has had no connection"]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn sqlite_of_the_build_is_not_kept() -> Result<()> {
    require(&[need::ROOT, need::NPM]);
    let dev = DevProcess::start().await?;
    let server = "require('fs').appendFileSync('words', 'more')
require('http').createServer((_, response) => response.end()).listen(process.env.PORT)";
    let files = [BUILD, ("make.sh", r"printf 'SQLite format 3\0' > words"), ("server.js", server)];

    deploy(&dev, "shop", &files).await?.success()?;

    assert_has(&pm_line(&dev, "keep shop").await?.stdout, &["keeps no paths"]);

    let procfile = ("Procfile", "release: echo more >> words\nweb: node server.js");
    let released = deploy(&dev, "released", &[&files[..], &[procfile]].concat()).await?;
    assert_has(&released.failure()?.stderr, &["`pm keep released words`"]);
    dev.mark_passed();
    Ok(())
}

/// D1
#[tokio::test]
async fn result_of_the_build_decides_what_runs() -> Result<()> {
    require(&[need::NPM]);
    let dev = DevProcess::start().await?;
    let server = "mkdir -p dist/client dist/server; echo script > dist/client/page.js
echo 'export default { fetch: request => new Response(new URL(request.url).pathname) }' > dist/server/server.mjs\n";
    let site = format!("{server}echo page > dist/client/index.html");
    let text = async |name: &str, path| anyhow::Ok(dev.get(&DevProcess::host(name), path).await?.text());

    deploy(&dev, "server", &[BUILD, ("make.sh", server)]).await?.success()?;
    deploy(&dev, "site", &[&VITE[..], &[("make.sh", &site)]].concat()).await?.success()?;
    let refused = deploy(&dev, "neither", &[&VITE[..], &[("make.sh", server)]].concat()).await?.failure()?;

    assert_eq!(text("server", "/page.js").await?, "script\n");
    assert_eq!(text("server", "/server/server.mjs").await?, "/server/server.mjs");
    assert_eq!(text("site", "/").await?, "page\n");
    assert_eq!(text("site", "/server/server.mjs").await?, "not found");
    assert_has(&refused.stderr, &["next: the build has made the server dist/server/server.mjs: name its command"]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn visit_names_missing_files_and_redirects_that_lead_nowhere() -> Result<()> {
    require(&[need::NPM]);
    let dev = DevProcess::start().await?;
    let server = "require('http').createServer((request, response) => {
  if (request.url == '/') response.writeHead(302, {location: TARGET}).end()
  else if (request.url == '/in/') response.end('<link rel=stylesheet href=gone.css><script src=/here.js></script>')
  else response.writeHead(request.url == '/here.js' ? 200 : 404).end()
}).listen(process.env.PORT)";
    for (target, warning) in [
        ("'/in/'", "/in/ lacks style sheets or scripts: /in/gone.css (404); check that the build"),
        ("'http://localhost:3000/in/'", "redirects to http://localhost:3000, which is the visitor's own machine"),
        ("`https://${request.headers.host}/`", "this hostname has no HTTPS here"),
    ] {
        let server = server.replace("TARGET", target);

        let output = deploy(&dev, "shop", &[PACKAGE, ("server.js", &server)]).await?.success()?;

        assert_has(&output.stderr, &[warning]);
    }

    let api = server.replace("TARGET", "'/nothing'");
    let output = deploy(&dev, "shop", &[PACKAGE, ("server.js", &api)]).await?.success()?.stderr;
    assert!(!output.contains("warning"), "{output}");

    let files = [PACKAGE, ("server.js", &api), ("views/index.ejs", "")];
    let output = deploy(&dev, "pages", &files).await?.success()?.stderr;
    assert_has(&output, &["404 Not Found, although the project has pages"]);
    dev.mark_passed();
    Ok(())
}

/// D2
#[tokio::test]
async fn workspace_runs_as_a_whole_and_by_its_member() -> Result<()> {
    require(&[need::NPM]);
    let dev = DevProcess::start().await?;
    let files = [
        ("package.json", r#"{"workspaces": ["apps/*", "packages/*"]}"#),
        (
            "packages/words/package.json",
            concat!(
                r#"{"name": "words", "version": "1.0.0", "#,
                r#""scripts": {"build": "echo 'exports.word = `built`' | tr '`' '\"' > index.js"}}"#,
            ),
        ),
        (
            "apps/api/package.json",
            r#"{"name": "api", "scripts": {"start": "node main.js"}, "dependencies": {"words": "*"}}"#,
        ),
        (
            "apps/api/main.js",
            "require('http').createServer((_, response) => \
             response.end(require('words').word)).listen(process.env.PORT)",
        ),
        (
            "apps/worker/package.json",
            r#"{"name": "worker", "scripts": {"start": "node -e 'setInterval(() => {}, 1000)'"}}"#,
        ),
    ];
    let project = write(&dev, "shop", &files)?;

    dev.pm(&["deploy", &project]).await?.success()?;
    let member_deployment = dev.pm(&["deploy", &format!("{project}/apps/api")]).await?.success()?;

    let host = DevProcess::host("shop").replacen("web", "api", 1);
    assert_eq!(dev.get(&host, "/").await?.text(), "built");
    assert_eq!(dev.instances("shop").await?.len(), 2);
    assert_has(&member_deployment.stderr, &["the whole workspace is uploaded"]);
    assert_eq!(body(&dev, "api").await?, "built");
    assert_eq!(dev.instances("api").await?.len(), 1);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn member_with_a_fixed_port_gets_it_for_its_own_type() -> Result<()> {
    require(&[need::ROOT, need::NPM]);
    let dev = DevProcess::start().await?;
    let package = r#"{"scripts": {"start": "node main.js"}}"#;
    let server = |port| format!("require('http').createServer((_, response) => response.end('up'))['listen']({port})");
    let files = [
        ("package.json", r#"{"workspaces": ["apps/*"]}"#),
        ("apps/web/package.json", package),
        ("apps/web/main.js", &server("process.env.PORT")),
        ("apps/api/package.json", package),
        ("apps/api/main.js", &server("39417")),
    ];

    let output = deploy(&dev, "shop", &files).await?.success()?.stderr;

    assert_has(&output, &["`pm set shop --type api --unset port`"]);
    let host = DevProcess::host("shop").replacen("web", "api", 1);
    assert_eq!(dev.get(&host, "/").await?.text(), "up");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    /// D5
    #[tokio::test]
    async fn sqlite_of_the_first_start_or_the_release_command_is_kept() -> Result<()> {
        require(&[need::ROOT, need::VENV]);
        let dev = DevProcess::start().await?;
        pm_line(&dev, "env set released PLACE=tmp/notes.data").await?;
        pm_line(&dev, "env set bare PLACE=./notes_db").await?;
        let with_release = "release: python3 notes.py\nweb: python3 notes.py";
        for (name, procfile, path) in [
            ("started", "web: python3 notes.py", "tmp"),
            ("released", with_release, "tmp/notes.data"),
            ("bare", with_release, "notes_db"),
        ] {
            let files = [("Procfile", procfile), ("notes.py", NOTES), (".python-version", "3")];

            let output = deploy(&dev, name, &files).await?.success()?.stderr;

            assert_has(&output, &[&format!("keeping `{path}`, where"), "all instances run on one machine"]);
            dev.get(&DevProcess::host(name), "/add").await?;
            deploy(&dev, name, &files).await?.success()?;
            assert_eq!(body(&dev, name).await?, "1");
        }
        dev.mark_passed();
        Ok(())
    }
}
