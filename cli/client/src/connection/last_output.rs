//! Reads the last output of instances that are gone, for verbs that explain the state of an application.
//!
//! The log of an instance ends with the platform's own line, which says how the process ended.

use std::time::Duration;

use bytes::Bytes;
use common::api::ApplicationView;
use common::id::InstanceId;
use common::instance::GoneInstance;
use pacemaker_client::LogPosition;

use crate::connection::Connection;
use crate::terminal::output::ago;
use crate::terminal::suggestion::application_argument;

/// Lines shown per instance: the end of a message, since there is more on the screen.
const LINES_PER_INSTANCE: u32 = 5;
/// Longer lines are cut; `pm logs` shows all of them.
const LINE_MAX_CHARACTERS: usize = 300;
/// The most instances whose output is shown; people would not read more.
const INSTANCES_MAX: usize = 3;
/// How long to wait for each instance: an unreachable node must not block the other output.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(3);

/// The last output of these instances, as lines of an explanation. Leaves out what cannot be read; `pm logs` says why.
pub(crate) async fn collect(
    connection: &Connection,
    view: &ApplicationView,
    instances: impl IntoIterator<Item = &GoneInstance>,
) -> Vec<String> {
    let mut lines = Vec::new();
    for gone in instances.into_iter().take(INSTANCES_MAX) {
        let Ok(Some(text)) = tokio::time::timeout(INSTANCE_TIMEOUT, read(connection, gone.id)).await else {
            continue;
        };
        lines.push(heading(gone, view));
        lines.extend(text.into_iter().map(|line| format!("    | {line}")));
    }
    lines
}

fn heading(gone: &GoneInstance, view: &ApplicationView) -> String {
    format!(
        "instance {} of `{}` (release {}) left node {} {}; its last output (`pm logs {} --instance {}` shows more):",
        gone.id,
        gone.instance_type,
        gone.version,
        gone.node,
        ago(gone.at),
        application_argument(view),
        gone.id
    )
}

async fn read(connection: &Connection, instance: InstanceId) -> Option<Vec<String>> {
    let read = async |lines| connection.client.instance_log(instance, LogPosition::LastLines(lines), false).await.ok();
    let chunk = read(LINES_PER_INSTANCE).await?;
    let mut lines = printable_lines(&chunk.bytes);
    if !chunk.is_end {
        // A line of megabytes came first. Only the last line is needed: it says how the process ended.
        lines.extend(printable_lines(&read(1).await?.bytes));
    }
    (!lines.is_empty()).then_some(lines)
}

fn printable_lines(output: &Bytes) -> Vec<String> {
    output
        .split(|byte| *byte == b'\n')
        .map(host::render_line)
        .filter(|line| !line.is_empty())
        .map(|line| match line.char_indices().nth(LINE_MAX_CHARACTERS) {
            Some((end, _)) => format!("{} …", &line[..end]),
            None => line,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_short_and_without_colours() {
        let output = format!("\x1b[31mfatal\x1b[0m\n\n{}\n", "é".repeat(1_000));

        let lines = printable_lines(&Bytes::from(output));

        assert_eq!(lines[0], "fatal");
        assert_eq!(lines[1], format!("{} …", "é".repeat(LINE_MAX_CHARACTERS)));
        assert_eq!(lines.len(), 2);
    }
}
