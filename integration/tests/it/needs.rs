//! A new application gets what it needs, or the one step that is missing.

mod observed;
mod pins;
mod second_deployment;
mod written_files;

use std::fs;

use anyhow::{Context as _, Result};
use integration::DevProcess;
use testing::{need, require};
use tokio::process::Command;

use crate::support::{body, pm_line, run_in_shell};

const CHOOSE_SETTINGS: &str = "import os\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n";
const PACKAGE: (&str, &str) = ("package.json", r#"{"main": "server.js"}"#);

/// Writes a project, and returns its directory.
pub(crate) fn write(dev: &DevProcess, name: &str, files: &[(&str, &str)]) -> Result<String> {
    let directory = dev.directory().join(name);
    for (path, text) in files {
        let path = directory.join(path);
        fs::create_dir_all(path.parent().context("a file is in a directory")?)?;
        fs::write(path, text)?;
    }
    Ok(directory.display().to_string())
}

#[track_caller]
pub(crate) fn assert_has(output: &str, parts: &[&str]) {
    for part in parts {
        assert!(output.contains(part), "{part} is missing in {output}");
    }
}

#[tokio::test]
async fn a_port_that_only_the_first_start_shows_is_kept() -> Result<()> {
    require(&[need::NPM, need::ROOT, need::NFTABLES]);
    let dev = DevProcess::start().await?;
    let port = dev.ports().last().context("there are ports")?;
    let server =
        format!("require('http').createServer((_, response) => response.end('here')).listen(Number('{port}'))");
    let project = write(&dev, "shop", &[PACKAGE, ("server.js", &server)])?;

    let output = dev.pm(&["deploy", &project]).await?.success()?.stderr;

    assert_has(&output, &[&format!("a network of its own, with port {port}")]);
    assert_eq!(body(&dev, "shop").await?, "here");

    let output = dev.pm(&["deploy", &project]).await?.success()?.stderr;
    assert!(!output.contains("FAILED"), "{output}");
    pm_line(&dev, "set shop --unset port --dry-run").await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn failed_frontend_build_goes_live_only_with_its_committed_result() -> Result<()> {
    require(&[need::NPM]);
    let dev = DevProcess::start().await?;
    let files = [
        ("requirements.txt", ""),
        ("Procfile", "web: python -m http.server $PORT --directory frontend/dist"),
        ("frontend/package.json", r#"{"scripts": {"build": "rm -r dist; exit 1"}}"#),
        ("frontend/dist/index.html", "committed"),
    ];
    let project = write(&dev, "shop", &files)?;

    let refusal = dev.pm(&["deploy", &project]).await?.failure()?.stderr;

    assert_has(&refusal, &["rm -r dist; exit 1"]);
    assert_eq!(dev.application("shop").await?.current, None);

    crate::sources::git(project.as_ref(), &["init", "--quiet"]).await?;
    crate::sources::commit(project.as_ref(), "Add the built frontend").await?;
    dev.pm(&["deploy", &project]).await?.success()?;

    assert_eq!(body(&dev, "shop").await?, "committed");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn the_advice_for_a_failed_start_fixes_it() -> Result<()> {
    require(&[need::NPM]);
    let dev = DevProcess::start().await?;
    let server = "const name = 'SESSION_' + 'SECRET'
if (!process.env[name]) throw new Error(`${name} is not set`)
require('http').createServer((_, response) => response.end('/@vite/client')).listen(process.env.PORT)";
    let project = write(&dev, "shop", &[PACKAGE, ("server.js", server)])?;

    let refused = dev.pm(&["deploy", &project]).await?.failure()?.stderr;

    let advice = refused.split_once("run `pm ").and_then(|(_, rest)| rest.split('`').next());
    pm_line(&dev, advice.with_context(|| refused.clone())?).await?;
    let output = dev.pm(&["deploy", &project]).await?.success()?.stderr;
    assert_has(&output, &["is in debug mode"]);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn a_file_that_drops_its_tables_runs_only_once() -> Result<()> {
    require(&[need::NPM, need::POSTGRES]);
    let dev = DevProcess::start().await?;
    let server = "const pg = require('pg'), pool = new pg.Pool()
require('http').createServer(async (request, response) => {
  if (request.url == '/add') await pool.query('insert into notes default values')
  response.end(`${(await pool.query('select from notes')).rowCount}`)
}).listen(process.env.PORT)";
    let files = [
        ("package.json", r#"{"main": "server.js", "dependencies": {"pg": "8"}}"#),
        ("server.js", server),
        ("tables.sql", "drop table if exists notes; create table notes (id serial)"),
    ];
    let project = write(&dev, "shop", &files)?;
    dev.pm(&["deploy", &project]).await?.success()?;
    dev.get(&DevProcess::host("shop"), "/add").await?;

    dev.pm(&["deploy", &project]).await?.success()?;

    assert_eq!(body(&dev, "shop").await?, "1");
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn django_with_a_developers_settings_runs_and_keeps_its_data() -> Result<()> {
        require(&[need::VENV, need::POSTGRES]);
        let dev = DevProcess::start().await?;
        let manage = format!("{CHOOSE_SETTINGS}import django.core.management as m\nm.execute_from_command_line()\n");
        let wsgi = format!("{CHOOSE_SETTINGS}import django.core.wsgi as w\napplication = w.get_wsgi_application()\n");
        let files = [
            ("requirements.txt", "Django>=5.2,<5.3\npsycopg[binary]\n"),
            ("manage.py", &manage),
            ("shop/__init__.py", ""),
            ("shop/wsgi.py", &wsgi),
            ("shop/settings.py", include_str!("needs/settings.py")),
            ("shop/urls.py", include_str!("needs/urls.py")),
            ("styles/site.css", "p {}"),
            ("a\n  nonsense: 1 #.py", "UPLOAD_FOLDER = 'media'"),
        ];
        let project = write(&dev, "shop", &files)?;

        let refused = dev.pm(&["deploy", &project]).await?.failure()?.stderr;
        assert_has(&refused, &["PARTNER_KEY (shop/settings.py:8)", "`pm env set shop PARTNER_KEY REGION`"]);
        pm_line(&dev, "env set shop PARTNER_KEY=k").await?;
        // The plan must use this database, and still keep the uploads.
        pm_line(&dev, "service create shop main --plugin postgres").await?;

        let mut shell = Command::new("bash");
        shell.env("XDG_CONFIG_HOME", dev.config_home()).env("PM", integration::pm_program()?);
        let on_terminal = r#"echo north | script --quiet --return --command '"$PM" deploy' /dev/null"#;
        let output = run_in_shell(shell, project.as_ref(), on_terminal).await?.success()?.stdout;
        assert_has(&output, &["shop/settings.py:9 needs REGION", "keeping `uploads", "debug mode"]);

        let host = DevProcess::host("shop");
        assert_eq!(dev.get(&host, "/static/site.css").await?.text(), "p {}");
        assert_eq!(dev.get(&host, "/?add=tea").await?.status, 200);
        pm_line(&dev, "route access password shop ada <<< a long password").await?;
        dev.pm(&["deploy", &project]).await?.success()?;
        assert_eq!(dev.get(&host, "/static/site.css").await?.status, 401);
        pm_line(&dev, "route access password shop ada --remove --yes").await?;
        assert_eq!(body(&dev, "shop").await?, "north False tea tea.txt");

        for (path, text) in files {
            assert_eq!(fs::read_to_string(format!("{project}/{path}"))?, text);
        }
        dev.mark_passed();
        Ok(())
    }
}
