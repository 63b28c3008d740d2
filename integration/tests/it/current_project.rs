//! Commands that take their application from the directory of its project.

use std::fs;
use std::path::Path;

use anyhow::Result;
use integration::{DevProcess, PmOutput, TestApp};
use serde_json::Value;

async fn pm(dev: &DevProcess, directory: &Path, line: &str) -> Result<PmOutput> {
    let arguments: Vec<&str> = line.split(' ').collect();
    PmOutput::in_directory(directory, &dev.config_home(), &arguments).await
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn everyday_commands_work_below_a_manifest_without_a_name() -> Result<()> {
        let dev = DevProcess::start().await?;
        let app = TestApp::site("shop", "hello")?;
        let below = app.path().join("below");
        fs::create_dir(&below)?;
        pm(&dev, app.path(), "workspace set default --env REGION=north").await?.success()?;
        pm(&dev, app.path(), "deploy").await?.success()?;
        let run = async |line| pm(&dev, &below, line).await?.success();

        assert!(run("env set A=1").await?.stderr.contains("using `shop`"));
        assert_eq!(run("run -- printenv A").await?.stdout, "1\n");
        assert!(run("open").await?.stdout.contains(&DevProcess::host("shop")));
        let variables = run("env list").await?.stdout;
        let has = |name, source| variables.lines().any(|line| line.starts_with(name) && line.ends_with(source));
        assert!(has("A ", "setting") && has("REGION", "workspace"), "{variables}");
        assert_eq!(run("env list --format json").await?.json::<Vec<Value>>()?.len(), 1);

        run("restart").await?;
        let mistaken = pm(&dev, &below, "rollback r1").await?.failure()?;
        assert!(mistaken.stderr.contains("`pm rollback shop r1`"), "{mistaken:?}");
        assert!(run("rollback shop r1").await?.stdout.contains("release 1 is current"));
        run("rollback --to r2").await?;
        let jobs: Value = run("job list --format json").await?.json()?;
        assert_eq!(jobs[0]["application_name"], "shop");
        assert_eq!(jobs[0]["release"], 2);

        let unconfirmed = pm(&dev, &below, "app delete").await?.failure()?;
        assert!(unconfirmed.stderr.contains("pm app delete shop --yes"), "{unconfirmed:?}");
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn directory_never_stands_for_the_application_of_another_project() -> Result<()> {
        let dev = DevProcess::start().await?;
        let root = tempfile::tempdir()?;
        let [first, second] = ["first/site", "second/site"].map(|path| root.path().join(path));
        for directory in [&first, &second] {
            fs::create_dir_all(directory)?;
            fs::write(directory.join("index.html"), "hello")?;
        }
        pm(&dev, &first, "deploy").await?.success()?;

        assert_eq!(pm(&dev, &second, "app delete --yes").await?.code, Some(2));
        assert_eq!(pm(&dev, root.path(), "env set A=1").await?.code, Some(2));

        pm(&dev, &second, "deploy --name blog").await?.success()?;
        assert!(pm(&dev, &second, "logs").await?.success()?.stderr.contains("using `blog`"));
        assert_eq!(pm(&dev, &second, "env unset site").await?.code, Some(2));
        assert_eq!(pm(&dev, &second, "env set A=1 site").await?.code, Some(2));

        let namesake = TestApp::site("site", "hello")?;
        assert_eq!(pm(&dev, namesake.path(), "restart").await?.code, Some(2));
        fs::create_dir(first.join("api"))?;
        fs::write(first.join("api/Manifest.yml"), "")?;
        let nested = pm(&dev, &first.join("api"), "restart").await?.failure()?;
        assert!(nested.stderr.contains("rename Manifest.yml"), "{nested:?}");

        pm(&dev, &second, "deploy --name news").await?.success()?;
        assert!(pm(&dev, &second, "restart").await?.stderr.contains("blog, news"));
        dev.mark_passed();
        Ok(())
    }
}
