//! The responses that the counting application has received, and the rules that they must follow.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

/// One acknowledged statement. Times are milliseconds since the boot.
#[derive(Clone, Copy, Debug)]
struct Operation {
    is_write: bool,
    started: u64,
    ended: u64,
    /// The value of the counter after the statement.
    value: u64,
}

/// The operations of all instances, in the order in which they ended.
pub(super) struct History(Vec<Operation>);

impl History {
    pub(super) fn read(directory: &Path) -> Result<Self> {
        let mut text = String::new();
        for entry in fs::read_dir(directory)? {
            let log = fs::read_to_string(entry?.path())?;
            // The last line may be incomplete.
            text.push_str(&log[..log.rfind('\n').map_or(0, |end| end + 1)]);
        }
        Self::parse(&text)
    }

    fn parse(text: &str) -> Result<Self> {
        let mut operations = Vec::new();
        for line in text.lines() {
            let numbers: Vec<u64> = line.split(' ').skip(1).map(str::parse).collect::<Result<_, _>>()?;
            let is_write = line.starts_with("write");
            operations.push(Operation { is_write, started: numbers[0], ended: numbers[1], value: numbers[2] });
        }
        operations.sort_by_key(|operation| operation.ended);
        Ok(Self(operations))
    }

    fn writes(&self) -> impl Iterator<Item = &Operation> {
        self.0.iter().filter(|operation| operation.is_write)
    }

    /// The number of acknowledged writes that began after a time.
    pub(super) fn writes_since(&self, time: u64) -> usize {
        self.writes().filter(|write| write.started > time).count()
    }

    /// The longest time without an acknowledged write, from a time on.
    pub(super) fn longest_outage(&self, since: u64) -> u64 {
        let ends = self.writes().map(|write| write.ended).filter(|ended| *ended > since);
        let ends: Vec<u64> = [since].into_iter().chain(ends).collect();
        ends.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0)
    }

    /// Fails if two writes got the same value, or if an operation saw less than one that had ended before it began.
    /// A lost write causes one or the other. Returns the highest value.
    pub(super) fn check(&self) -> Result<u64> {
        let mut values: Vec<u64> = self.writes().map(|write| write.value).collect();
        values.sort_unstable();
        let duplicate = values.windows(2).find(|pair| pair[0] == pair[1]);
        ensure!(duplicate.is_none(), "two writes were acknowledged with the same value: {duplicate:?}");

        // `highest[n]` is the highest value among the `n` operations that ended first.
        let mut highest = vec![0];
        for operation in &self.0 {
            let earlier = self.0.partition_point(|other| other.ended < operation.started);
            let minimum = highest[earlier] + u64::from(operation.is_write);
            ensure!(operation.value >= minimum, "{operation:?} went back in time: expected at least {minimum}");
            highest.push(highest[highest.len() - 1].max(operation.value));
        }
        Ok(highest[highest.len() - 1])
    }
}

#[test]
fn lost_writes_and_outdated_reads_are_found() -> Result<()> {
    let check = |text| History::parse(text)?.check();

    assert_eq!(check("write 1 5 1\nread 2 6 0\nread 7 8 1")?, 1);
    assert!(check("write 1 2 1\nread 3 4 0").is_err());
    assert!(check("write 1 5 1\nwrite 2 6 1").is_err());
    assert!(check("read 1 2 4\nwrite 3 4 4").is_err());
    Ok(())
}
