//! Procedures, functions, triggers and events of a MySQL, in exports and backups.

use std::fs;

use anyhow::Result;
use integration::DevProcess;

use super::{COUNT_IN_MYSQL, MYSQL, application, piped};
use crate::support::deploy;

/// Stored code whose parts call each other.
const CODE: &str = r"
CREATE TABLE notes (a int);
DELIMITER ;;
CREATE FUNCTION twice(a int) RETURNS int DETERMINISTIC
BEGIN
  -- It's kept; so is this.
  RETURN 2 * a;
END ;;
CREATE PROCEDURE note(a int) BEGIN INSERT INTO notes VALUES (twice(a)); END ;;
DELIMITER ;
CREATE TRIGGER begun AFTER INSERT ON starts FOR EACH ROW CALL note(1);
CREATE EVENT someday ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO CALL note(2);
CREATE VIEW doubled AS SELECT twice(a) AS a FROM notes;
";
/// Uses all of `CODE`, and counts the triggers that belong to other accounts.
const EXERCISE_SQL: &str = r"
DELETE FROM notes;
INSERT INTO starts VALUES ();
SELECT CONCAT('sum ', SUM(a)) FROM doubled;
SELECT CONCAT(routine_name, ' ', routine_definition LIKE '%-- It\'s kept; so is this.%') FROM information_schema.routines
    WHERE routine_schema = DATABASE();
SELECT CONCAT('event ', event_name) FROM information_schema.events WHERE event_schema = DATABASE();
SELECT CONCAT('others ', COUNT(*)) FROM information_schema.triggers
    WHERE trigger_schema = DATABASE() AND definer <> CURRENT_USER();
";

/// Loads `CODE` into the database of `shop`, and checks that the code still works after an import into another
/// application and after a restore.
pub(super) async fn code_is_restored(dev: &DevProcess) -> Result<()> {
    let import = ["service", "import", "shop", "db"];
    let file = |name: &str| dev.directory().join(name);
    fs::write(file("code.sql"), CODE)?;
    fs::write(file("use.sql"), EXERCISE_SQL)?;
    piped(dev, &import, Some("code.sql"), "said").await?;

    // The account that created the code can no longer log in.
    let rotate = ["service", "rotate", "shop", "db"];
    dev.pm(&rotate).await?.success()?;
    deploy(dev, &application("copy", MYSQL, COUNT_IN_MYSQL)?).await?;

    piped(dev, &["service", "export", "shop", "db"], None, "whole.sql").await?;
    let import_copy = ["service", "import", "copy", "db"];
    piped(dev, &import_copy, Some("whole.sql"), "said").await?;
    check_code(dev, "copy").await?;

    dev.pm(&["service", "backup", "shop", "db"]).await?.success()?;
    fs::write(file("change.sql"), "DROP PROCEDURE note; CREATE PROCEDURE later() SELECT 1;")?;
    piped(dev, &import, Some("change.sql"), "said").await?;
    let restore = ["service", "restore", "shop", "db", "--yes"];
    dev.pm(&restore).await?.success()?;
    check_code(dev, "shop").await?;

    dev.pm(&["delete", "copy", "--yes"]).await?.success()?;
    Ok(())
}

async fn check_code(dev: &DevProcess, name: &str) -> Result<()> {
    let import = ["service", "import", name, "db"];
    piped(dev, &import, Some("use.sql"), "used").await?;
    let stdout = fs::read_to_string(dev.directory().join("used"))?;
    let mut lines: Vec<&str> = stdout.lines().filter(|line| !line.contains('(')).collect();
    lines.sort_unstable();
    assert_eq!(lines, ["event someday", "note 0", "others 0", "sum 4", "twice 1"], "{name}");
    Ok(())
}
