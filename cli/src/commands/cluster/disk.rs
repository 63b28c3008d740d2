//! `pm cluster disk`: what takes disk space, by machine and application.

use common::api::disks::{ApplicationDisk, NodeDisk, USAGE};
use common::size::ByteSize;

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::table;

/// The commands that free the space in each column.
const ADVICE: &str = "To free space: `pm service shell` for data, `pm service backup --delete` for backups and replaced \
data, and `pm app delete` for an application. On a disk that is over 80 % full, old releases are dropped automatically.\n";

pub(super) async fn run(connection: &Connection) -> CommandResult {
    let disks = connection.get(&USAGE, (), USAGE.action).await?;
    connection.print(&disks, |disks| {
        let nodes: Vec<String> = disks.iter().map(format_node).collect();
        format!("{}\n{ADVICE}", nodes.join("\n"))
    })
}

fn format_node(disk: &NodeDisk) -> String {
    let name = format!("node {} ({})", disk.node, disk.name);
    if let Some(failure) = &disk.failure {
        return format!("{name}: not measured, because {failure}\n");
    }
    let totals = disk.applications.iter().map(ApplicationDisk::total);
    let applications = totals.fold(0, u64::saturating_add);
    let others = disk
        .fill
        .used
        .saturating_sub(applications)
        .saturating_sub(disk.platform);
    let mut text = format!(
        "{name}: {} % full, {} free; applications take {}, the platform {}, other programs {}\n",
        disk.fill.percent(),
        ByteSize(disk.fill.free),
        ByteSize(applications),
        ByteSize(disk.platform),
        ByteSize(others),
    );
    if !disk.applications.is_empty() {
        let header = [
            "WORKSPACE",
            "APPLICATION",
            "TOTAL",
            "DATA",
            "BACKUPS",
            "VERSIONS",
            "LOGS",
            "CACHE",
        ];
        text += &table(&header, disk.applications.iter().map(row));
    }
    text
}

fn row(one: &ApplicationDisk) -> Vec<String> {
    let sizes = [
        one.total(),
        one.data,
        one.backups,
        one.versions,
        one.logs,
        one.cache,
    ];
    let sizes = sizes.map(|size| {
        if size == 0 {
            "-".to_owned()
        } else {
            ByteSize(size).to_string()
        }
    });
    [one.workspace.to_string(), one.name.to_string()]
        .into_iter()
        .chain(sizes)
        .collect()
}
