//! No change loses data by default. `scripts/judge-data` runs all of them, and prints what is left after each.

use std::process::Command;

use anyhow::{Result, ensure};
use integration::pm_program;
use testing::{need, require};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/judge-data");

#[test]
fn no_operation_loses_data_or_stops_for_caches() -> Result<()> {
    require(&[need::ROOT, need::POSTGRES, need::MARIADB, need::REDIS, need::MOTO]);

    let status = Command::new(SCRIPT).arg(pm_program()?).status()?;

    ensure!(status.success(), "see the cells in capitals; `scripts/judge-data PM WORD` repeats single operations");
    Ok(())
}

mod gate {
    use super::*;

    #[test]
    fn every_change_of_the_api_has_an_operation_in_the_judge() -> Result<()> {
        let status = Command::new(SCRIPT).arg("--check").arg(pm_program()?).status()?;

        ensure!(status.success(), "the operations in scripts/judge-data.d differ from the changes of the API");
        Ok(())
    }
}
