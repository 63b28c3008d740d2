//! MongoDB, whose managed server runs from an image.

use anyhow::Result;
use integration::{DevProcess, PmOutput, TestApp};
use serde_json::json;
use testing::{need, require};

use crate::images::registry::Registry;
use crate::support::deploy;

/// Adds its arguments as notes, and prints all notes. `LOGIN` replaces the account in the URL.
const NOTES: &str = "import os, re, sys, pymongo
url = os.environ['MONGODB_URI']
if 'LOGIN' in os.environ:
    url = re.sub('//.*@', os.environ['LOGIN'], url)
notes = pymongo.MongoClient(url, journal=True).get_default_database().notes
for text in sys.argv[1:]:
    notes.insert_one({'text': text})
print(*[note['text'] for note in notes.find()])
";

async fn pm(dev: &DevProcess, words: &str) -> Result<PmOutput> {
    dev.pm(&words.split(' ').collect::<Vec<_>>()).await
}

async fn notes(dev: &DevProcess, added: &str) -> Result<String> {
    let words = format!("run shop -- /usr/bin/python3 notes.py {added}");
    Ok(pm(dev, words.trim()).await?.success()?.stdout)
}

#[tokio::test]
async fn documents_survive_a_restart_a_restore_and_a_deletion() -> Result<()> {
    require(&[need::ROOT, need::NFTABLES, need::PYMONGO]);
    let registry = Registry::serve(&need::MONGODB_IMAGE.path()).await?;
    let dev = DevProcess::start_isolated().await?;
    let mirror = format!("registry add docker.io --mirror {}", registry.host);
    pm(&dev, &mirror).await?.success()?;

    let mut shop = TestApp::server("shop", "ready")?;
    shop.file("notes.py", NOTES)?;
    let service = json!({ "name": "db", "plugin": "paasmaker.service.mongodb" });
    shop.set("/services", json!([service]))?;
    deploy(&dev, &shop).await?;

    assert_eq!(notes(&dev, "first").await?, "first\n");
    for (login, reason) in [("//app:wrong@", "Authentication failed"), ("//", "requires authentication")] {
        let words = format!("run shop -- env LOGIN={login} /usr/bin/python3 notes.py");
        let refused = pm(&dev, &words).await?.failure()?.stderr;
        assert!(refused.contains(reason), "{refused}");
    }

    for (verb, reason) in
        [("rotate", "has only one"), ("upgrade --yes", "keeps the image"), ("export", "has no export")]
    {
        let refused = pm(&dev, &format!("service {verb} shop db")).await?.failure()?.stderr;
        assert!(refused.contains(reason), "{refused}");
    }

    pm(&dev, "service backup shop").await?.success()?;
    super::managed::kill_server(&dev, "db.shop").await?;
    assert_eq!(notes(&dev, "second").await?, "first second\n");
    let restore = "service restore shop --yes --backup";
    pm(&dev, &format!("{restore} 1")).await?.success()?;
    assert_eq!(notes(&dev, "").await?, "first\n");

    // The restore has saved the data that it replaced as backup 2.
    pm(&dev, &format!("{restore} 2")).await?.success()?;
    let input = "db.notes.distinct('text').join('+')\n";
    let printed =
        PmOutput::with_input(&dev.config_home(), &["service", "shell", "shop"], input).await?.success()?.stdout;
    assert!(printed.contains("first+second"), "{printed}");

    // The password of the new server differs from the password in its final backup.
    pm(&dev, "delete shop --yes").await?.success()?;
    pm(&dev, "app undelete shop").await?.success()?;
    assert_eq!(notes(&dev, "").await?, "first second\n");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn a_driver_in_a_new_project_gets_a_server() -> Result<()> {
    require(&[need::ROOT, need::NFTABLES, need::VENV]);
    let registry = Registry::serve(&need::MONGODB_IMAGE.path()).await?;
    let dev = DevProcess::start_isolated().await?;
    let mirror = format!("registry add docker.io --mirror {}", registry.host);
    pm(&dev, &mirror).await?.success()?;

    let procfile = "release: python notes.py first\nweb: python -m http.server $PORT";
    let notes = NOTES.replace("MONGODB_URI", "DB_URL");
    let files = [("requirements.txt", "pymongo"), ("notes.py", &notes), ("Procfile", procfile)];
    let project = crate::needs::write(&dev, "shop", &files)?;

    let output = dev.pm(&["deploy", &project]).await?.success()?.stderr;

    assert!(output.contains("its MongoDB by DB_URL") && output.contains("| first"), "{output}");
    dev.mark_passed();
    Ok(())
}
