//! Static files, uploads and the project root, as 30loops had them.

use std::fs;

use anyhow::Result;
use integration::{DevProcess, TestApp};
use serde_json::json;
use testing::{need, require};

/// A project that stores an upload when it starts, and serves its working directory.
const THIRTY_LOOPS: [(&str, &str); 5] = [
    (
        "thirty.ini",
        "[environment]\nroot = src\ngunicorn = false\n[variables]\nDJANGO_SETTINGS_MODULE = settings\n[processes]\n\
         web = sh start.sh $PORT\n",
    ),
    ("src/start.sh", "echo upload >> $MEDIA_ROOT/a.txt\nexec python3 -m http.server $PORT\n"),
    ("src/index.html", "application"),
    ("postinstall_all", "#!/bin/sh\necho collected > $STATIC_ROOT/site.css\ncrontab mycrontab; echo ok\n"),
    ("mycrontab", "0 0 29 2 * test -f start.sh\n"),
];

#[tokio::test]
async fn the_node_serves_only_the_named_directories() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut shop = TestApp::server("shop", "application")?;
    shop.file("public/assets/docs/index.html", "file")?;
    shop.file("public/assets/_redirects", "/* https://example.com/ 302!")?;
    std::os::unix::fs::symlink("../../body.txt", shop.path().join("public/assets/link"))?;
    shop.set("/instances/0/static", json!({"/static/": "public/assets"}))?;
    dev.pm(&["deploy", shop.argument()?]).await?.success()?;
    let host = DevProcess::host("shop");

    let load = dev.load(&host, 1)?;
    dev.pm(&["restart", "shop"]).await?.success()?;
    load.stop().await.all_answered()?;

    assert_eq!(dev.get(&host, "/static/docs/?a=1").await?.text(), "file");
    assert_eq!(dev.get(&host, "/static/docs").await?.header("location"), Some("/static/docs/"));
    assert_eq!(dev.get(&host, "/statics").await?.text(), "application");
    for path in
        ["/static", "/static/link", "/static/../body.txt", "/static/%2e%2e/%2e%2e/body.txt", "/static//etc/passwd"]
    {
        assert_eq!(dev.get(&host, path).await?.status, 404, "{path}");
    }
    dev.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn a_30loops_project_has_its_static_files_its_uploads_and_its_root() -> Result<()> {
        require(&[need::VENV]);
        let dev = DevProcess::start().await?;
        let project = dev.directory().join("loops");
        fs::create_dir_all(project.join("src"))?;
        for (path, text) in THIRTY_LOOPS {
            fs::write(project.join(path), text)?;
        }
        fs::set_permissions(project.join("postinstall_all"), std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
        let host = DevProcess::host("loops");

        dev.pm(&["deploy", &project.to_string_lossy()]).await?.success()?;
        dev.pm(&["restart", "loops"]).await?.success()?;

        assert_eq!(dev.get(&host, "/").await?.text(), "application");
        assert_eq!(dev.get(&host, "/static/site.css").await?.text(), "collected\n");
        assert_eq!(dev.get(&host, "/media/a.txt").await?.text(), "upload\nupload\n");
        assert_eq!(dev.pm(&["run", "loops", "--", "pwd", "-P"]).await?.success()?.stdout, "/app/current/src\n");
        let crons: Vec<serde_json::Value> =
            dev.pm(&["cron", "list", "loops", "--format", "json"]).await?.success()?.json()?;
        assert_eq!(crons.len(), 1);
        dev.mark_passed();
        Ok(())
    }
}
