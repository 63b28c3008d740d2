//! A project that comes from Heroku, as docs/applications/heroku.md moves it.

use std::fs;

use anyhow::Result;
use integration::{DevProcess, PmOutput};
use testing::{need, require};

use super::{POSTGRES, piped};
use crate::support::body;

const PROCFILE: &str = "\
web: PGSSLMODE=require psql $DATABASE_URL -Atc 'SELECT text FROM notes' > index.html; exec python -m http.server $PORT
release: psql $DATABASE_URL -c \"CREATE TABLE IF NOT EXISTS notes AS SELECT 'first' AS text\"
";
/// Variables in the output format of `heroku config --json`.
const VARIABLES: &str = r#"{ "DATABASE_URL": "postgres://old", "LEVEL": "debug" }"#;
/// The database of a Heroku application, in the output format of `pg_dump`.
const DUMP: &str = "\
SET transaction_timeout = 0;
DROP EXTENSION IF EXISTS pg_stat_statements;
DROP TABLE IF EXISTS public.notes;
DROP SCHEMA IF EXISTS heroku_ext;
CREATE SCHEMA heroku_ext;
ALTER SCHEMA heroku_ext OWNER TO u1a2b3c;
CREATE EXTENSION IF NOT EXISTS pg_stat_statements WITH SCHEMA heroku_ext;
COMMENT ON EXTENSION pg_stat_statements IS 'track planning and execution statistics';
CREATE TABLE public.notes (text text);
ALTER TABLE public.notes OWNER TO u1a2b3c;
COPY public.notes (text) FROM stdin;
from Heroku
\\.
";

#[tokio::test]
async fn application_moves_in_from_heroku_with_its_data() -> Result<()> {
    require(&[need::POSTGRES, need::VENV]);
    let dev = DevProcess::start_isolated().await?;
    let project = dev.directory().join("shop");
    fs::create_dir(&project)?;
    for (name, text) in [("Procfile", PROCFILE), ("requirements.txt", "")] {
        fs::write(project.join(name), text)?;
    }

    let create = ["service", "create", "shop", "db", "--plugin", POSTGRES];
    dev.pm(&create).await?.success()?;
    import_variables(&dev).await?;
    dev.pm(&["deploy", &project.display().to_string()]).await?.success()?;
    assert_eq!(body(&dev, "shop").await?, "first\n");

    fs::write(dev.directory().join("latest.dump"), DUMP)?;
    let import = ["service", "import", "shop", "db"];
    piped(&dev, &import, Some("latest.dump"), "said").await?;
    dev.pm(&["restart", "shop"]).await?.success()?;
    assert_eq!(body(&dev, "shop").await?, "from Heroku\n");

    // The next stage gets a database of its own.
    dev.pm(&["workspace", "create", "live"]).await?.success()?;
    let promote = ["promote", "shop", "--to", "live"];
    dev.pm(&promote).await?.success()?;
    let live = dev.get("web.shop.live.localhost", "/").await?;
    assert_eq!(live.text(), "first\n");

    let delete = ["delete", "shop", "--workspace", "live", "--yes"];
    dev.pm(&delete).await?.success()?;
    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}

/// An import replaces neither the database nor a generated secret, unless the user names the variable.
async fn import_variables(dev: &DevProcess) -> Result<()> {
    let import = async |flags: &[&str]| {
        let arguments = [&["env", "import", "shop", "-"], flags].concat();
        let config = dev.directory().join("config");
        PmOutput::with_input(&config, &arguments, VARIABLES).await
    };

    let output = import(&[]).await?.success()?.stderr;
    assert!(output.contains("did not import DATABASE_URL,") && !output.contains("overrides"), "{output}");

    let output = import(&["--replace", "DATABASE_URL"]).await?.success()?.stderr;
    assert!(output.contains("`DATABASE_URL` overrides the service `db`"), "{output}");
    dev.pm(&["env", "unset", "shop", "DATABASE_URL"]).await?.success()?;

    let output = import(&["--except", "DATABASE_URI"]).await?.failure()?.stderr;
    assert!(output.contains("did you mean `DATABASE_URL`?"), "{output}");

    let output = import(&["--except", "DATABASE_URL, "]).await?.success()?.stderr;
    assert!(!output.contains("overrides") && !output.contains("did not import"), "{output}");

    dev.pm(&["env", "set", "shop", "LEVEL", "--generate"]).await?.success()?;
    let output = import(&["--except", "DATABASE_URL"]).await?.success()?.stderr;
    assert!(output.contains("`--replace LEVEL`") && !output.contains("`LEVEL`: changed"), "{output}");
    import(&["--replace", "LEVEL"]).await?.success()?;
    assert_eq!(dev.pm(&["env", "get", "shop", "LEVEL"]).await?.success()?.stdout, "debug\n");
    let list = dev.pm(&["env", "list", "shop"]).await?.success()?.stdout;
    assert!(list.contains("LEVEL") && list.contains("service db") && !list.contains("(overridden)"), "{list}");
    Ok(())
}
