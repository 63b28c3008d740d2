//! The report about a backup, which the leader reads from the last line of standard error.

use std::io::{self, Write as _};

use common::api::backups::{BackupReport, BackupWarning, FileConsistency};

use crate::error::ToolError;
use crate::failed;

/// The characters that stay at each end of a long text. A visitor may have chosen the name of a file.
const END_CHARACTERS: usize = 125;

pub(crate) fn print(report: BackupReport) -> Result<(), ToolError> {
    writeln!(io::stderr(), "{}", to_line(report))
        .map_err(|error| failed(format!("could not report on the backup: {error}")))
}

/// The report as JSON, with as many of its warnings as the leader can read.
fn to_line(mut report: BackupReport) -> String {
    if let Some(FileConsistency::Live(reason)) = &mut report.consistency {
        shorten(reason);
    }
    for warning in &mut report.warnings {
        warning.file.iter_mut().for_each(shorten);
        shorten(&mut warning.message);
    }

    let mut named = std::mem::take(&mut report.warnings);
    let is_about_files = named.iter().any(|warning| warning.file.is_some());
    let mut rest: Option<BackupWarning> = None;
    loop {
        report.warnings = named.iter().chain(&rest).cloned().collect();
        let line = serde_json::json!(report).to_string();
        if line.len() <= BackupReport::MAX_BYTES || named.pop().is_none() {
            return line;
        }
        rest = Some(BackupWarning {
            file: is_about_files.then(|| BackupWarning::OTHER_FILES.to_owned()),
            message: "There are more warnings than can be listed.".to_owned(),
        });
    }
}

/// Cuts the middle out of a long text.
fn shorten(text: &mut String) {
    let mut positions = text.char_indices().map(|(position, _)| position);
    if let (Some(start), Some(end)) = (positions.nth(END_CHARACTERS), positions.nth_back(END_CHARACTERS)) {
        text.replace_range(start..end, "…");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_can_read_the_report_about_many_files_with_long_names() {
        let warning = |number: usize| {
            let file = format!("{number}{}", "é".repeat(number * 100));
            BackupWarning { message: format!("`{file}` is bad."), file: Some(file) }
        };

        let line = to_line(BackupReport { consistency: None, warnings: (0..30).map(warning).collect() });

        assert!(line.len() <= BackupReport::MAX_BYTES);
        let warnings = BackupReport::parse(&line).warnings;
        assert_eq!(warnings[0], warning(0));
        assert!(warnings.last().unwrap().may_concern("any file"));
    }
}
