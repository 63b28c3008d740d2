//! Writes logs as shims do.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::Path;

use common::api::logs::LogOwner;
use common::application::LogRetention;
use common::id::{ApplicationId, InstanceId, VersionNumber};
use common::time::Timestamp;
use logs::{Segment, StoredLog, TimeWriter};

pub(crate) fn owner(application: u64, instance: u64) -> LogOwner {
    LogOwner {
        application: ApplicationId(application),
        instance: InstanceId(instance),
        instance_type: Some("web".parse().unwrap()),
        version: Some(VersionNumber(1)),
        retention: LogRetention::default(),
        is_settled: true,
        is_command: false,
        node: None,
    }
}

/// Stores these pieces of output with their times. A segment ends after `segment_bytes`, also inside a line.
pub(crate) fn store(
    root: &Path,
    owner: &LogOwner,
    segment_bytes: u64,
    chunks: impl IntoIterator<Item = (u64, String)>,
) -> StoredLog {
    let directory = StoredLog::path_for(root, owner);
    fs::create_dir_all(&directory).unwrap();
    logs::write_owner(&directory, owner).unwrap();

    let mut offset = 0;
    let mut open_segment = None;
    for (time, text) in chunks {
        let mut rest = text.as_bytes();
        while !rest.is_empty() {
            if offset % segment_bytes == 0 {
                let segment = Segment::at(&directory, offset);
                let file = OpenOptions::new().create(true).append(true).open(&segment.path);
                open_segment = Some((file.unwrap(), TimeWriter::open(&segment).unwrap()));
            }

            let (file, times) = open_segment.as_mut().unwrap();
            let space = usize::try_from(segment_bytes - offset % segment_bytes).unwrap();
            let (head, tail) = rest.split_at(space.min(rest.len()));
            times.record(offset, Timestamp(time)).unwrap();
            file.write_all(head).unwrap();
            offset += head.len() as u64;
            rest = tail;
        }
    }

    StoredLog::at(directory).unwrap()
}
