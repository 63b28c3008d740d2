//! `pm cluster disk`: what takes disk space, by machine and application.

use common::api::disks::{ApplicationDisk, NodeDisk, USAGE};
use common::size::ByteSize;
use host::printable;

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::table;

/// The commands that free the space in each column, and that of the platform.
const FREE_SPACE_ADVICE: &str = "To free space:
  DATA      delete rows or files in `pm service shell APP`
  BACKUPS   `pm service backup APP --delete NUMBER`, also for data that a restore replaced
  VERSIONS  `pm release deregister APP RELEASE` removes an old release's instances
  LOGS      lower `application.logs.size` in the manifest, then `pm deploy`
  CACHE     `pm deploy --clean`; the base for copies of a database is deleted when space is short
  TMP       `pm app exec APP -- rm /tmp/FILE`; over 80 % full, also `pm restart APP` or `pm stop APP`
  UNKEPT    `pm app exec APP -- rm FILE`; files of removed instances expire within a week
  TOOLS     a toolchain is deleted with the last release that uses it, as by `pm app delete APP`
\"The platform\" is the rest of the data directory, including any foreign files in it. To find those, run
`du -ah --max-depth=2 /var/lib/paasmaker | sort -h` on that machine. Of the platform's own files, delete
only `statistics/`. A room for copies counts there with its whole size: `pm node room --remove` frees it.
On a disk that is over 80 % full, old releases are dropped automatically.\n";

pub(super) async fn run(connection: &Connection) -> CommandResult {
    let disks = connection.get(&USAGE, (), USAGE.action).await?;
    connection.print(&disks, |disks| human(disks))
}

fn human(disks: &[NodeDisk]) -> String {
    let nodes: Vec<String> = disks.iter().map(format_node).collect();
    format!("{}\n{FREE_SPACE_ADVICE}", nodes.join("\n"))
}

fn format_node(disk: &NodeDisk) -> String {
    let name = format!("node {} ({})", disk.node, disk.name);
    if let Some(failure) = &disk.failure {
        return format!("{name}: not measured, because {failure}\n");
    }

    let mut text = format!(
        "{name}: {} % full, {} free; applications take {}, the platform {}, other programs {}\n",
        disk.fill.percent(),
        ByteSize(disk.fill.free),
        ByteSize(disk.application_bytes()),
        ByteSize(disk.platform),
        ByteSize(disk.other_program_bytes()),
    );
    for entry in &disk.large_entries {
        text += &printable(&entry.describe());
        text.push('\n');
    }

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
            "TMP",
            "UNKEPT",
            "TOOLS",
        ];
        text += &table(&header, disk.applications.iter().map(row));
    }
    text
}

fn row(application: &ApplicationDisk) -> Vec<String> {
    let sizes = std::iter::once(application.total())
        .chain(application.sizes())
        .map(|size| if size == 0 { "-".to_owned() } else { ByteSize(size).to_string() });
    [application.workspace.to_string(), application.name.to_string()].into_iter().chain(sizes).collect()
}

#[cfg(test)]
mod tests {
    use common::api::disks::{DiskFill, LargeEntry};
    use common::id::NodeId;

    use super::*;

    #[test]
    fn space_that_counts_as_the_platforms_has_a_tip() {
        let disk = NodeDisk {
            node: NodeId(2),
            name: "small".to_owned(),
            failure: None,
            fill: DiskFill { used: 5 << 30, free: 0 },
            applications: Vec::new(),
            platform: 5 << 30,
            large_entries: vec![LargeEntry { path: "/var/lib/paasmaker/shop.sql".to_owned(), bytes: 4 << 30 }],
        };

        let text = human(&[disk]);

        assert!(text.contains("the platform 5 GiB"), "{text}");
        assert!(text.contains("`/var/lib/paasmaker/shop.sql` takes 4 GiB"), "{text}");
        assert!(text.contains("including any foreign files"), "{text}");
    }
}
