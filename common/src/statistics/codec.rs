//! The binary format of moments: on disk, in memory, and between nodes and pacemakers.
//!
//! ```text
//! moment   names of types, machine?, amounts in the order of their subjects
//! amount   flags, application (its distance from the one before), type?, version?, instance?, requests?, use?
//! ```
//! Numbers are written in groups of seven bits, so that small numbers take one byte. Memory is counted in pages.

use std::collections::BTreeMap;

use super::{BUCKETS, Latency, Machine, Moment, PeriodMetrics, Record, Subject};
use crate::api::statistics::SeriesGrouping;
use crate::id::{ApplicationId, InstanceId, InstanceTypeName, VersionNumber};
use crate::time::Span;

/// The version of the format. Data in other versions is ignored.
pub const FORMAT: u8 = 1;

const HAS_TYPE: u64 = 1;
const HAS_VERSION: u64 = 2;
const HAS_INSTANCE: u64 = 4;
const HAS_REQUESTS: u64 = 8;
const HAS_USAGE: u64 = 16;

/// The size of a page, the kernel's unit for memory, as a power of two.
const PAGE_POWER: u32 = 12;

/// The bytes are not a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the statistics are damaged, or in a format that this release does not support")]
pub struct DecodeError;

impl Moment {
    /// Appends the moment to `bytes`.
    pub fn write(&self, bytes: &mut Vec<u8>) {
        let mut names: BTreeMap<&InstanceTypeName, u64> =
            self.amounts.keys().filter_map(|subject| subject.instance_type.as_ref()).map(|name| (name, 0)).collect();
        write(bytes, length(names.len()));
        for (index, (name, slot)) in (0..).zip(&mut names) {
            *slot = index;
            write(bytes, length(name.as_str().len()));
            bytes.extend_from_slice(name.as_str().as_bytes());
        }

        write(bytes, u64::from(self.machine.is_some()));
        if let Some(machine) = &self.machine {
            write(bytes, machine.measured_time.0);
            write(bytes, machine.cpu_ms);
            write(bytes, pages(machine.memory));
            write(bytes, pages(machine.disk_free));
        }

        write(bytes, length(self.amounts.len()));
        let mut previous_application = 0;
        for (subject, amount) in &self.amounts {
            let application = subject.application.0;
            let name = subject.instance_type.as_ref();
            let ids = [
                (HAS_TYPE, name.and_then(|name| names.get(name)).copied()),
                (HAS_VERSION, subject.version.map(|version| version.0)),
                (HAS_INSTANCE, subject.instance.map(|instance| instance.0)),
            ];
            write_metrics(bytes, application.saturating_sub(previous_application), ids, amount);
            previous_application = application;
        }
    }

    /// Decodes a moment, and removes it from the beginning of `bytes`.
    ///
    /// # Errors
    /// If there is no moment.
    pub fn read(bytes: &mut &[u8]) -> Result<Self, DecodeError> {
        Self::read_within(bytes, SeriesGrouping::Instance, |_, _| true)
    }

    /// Decodes a moment with reduced detail, and only the amounts that are wanted. A month has millions of amounts, so they
    /// are added up while decoding.
    ///
    /// # Errors
    /// If there is no moment.
    pub fn read_within(
        bytes: &mut &[u8],
        series: SeriesGrouping,
        is_wanted: impl Fn(ApplicationId, &PeriodMetrics) -> bool,
    ) -> Result<Self, DecodeError> {
        let (names, machine) = read_header(bytes)?;
        let mut moment = Self { machine, amounts: BTreeMap::new() };

        let mut application = 0_u64;
        for _ in 0..read(bytes)? {
            let flags = read(bytes)?;
            application = application.saturating_add(read(bytes)?);

            let mut optional = |flag: u64| if flags & flag == 0 { Ok(None) } else { read(bytes).map(Some) };
            let name_at =
                |index: u64| usize::try_from(index).ok().and_then(|index| names.get(index)).ok_or(DecodeError);
            let name = optional(HAS_TYPE)?.map(name_at).transpose()?;
            let version = optional(HAS_VERSION)?.map(VersionNumber);
            let instance = optional(HAS_INSTANCE)?.map(InstanceId);
            let amount = read_metrics(bytes, flags)?;

            let application = ApplicationId(application);
            if is_wanted(application, &amount) {
                let subject = Subject { application, instance_type: name.cloned(), version, instance };
                moment.add(subject.grouped_by(series), amount);
            }
        }

        Ok(moment)
    }

    /// Decodes only the machine's metrics of the moment at the beginning of `bytes`.
    ///
    /// # Errors
    /// If there is no moment.
    pub fn read_machine(mut bytes: &[u8]) -> Result<Self, DecodeError> {
        let (_, machine) = read_header(&mut bytes)?;
        Ok(Self { machine, amounts: BTreeMap::new() })
    }
}

fn read_header(bytes: &mut &[u8]) -> Result<(Vec<InstanceTypeName>, Option<Machine>), DecodeError> {
    let mut names = Vec::new();
    for _ in 0..read(bytes)? {
        let length = usize::try_from(read(bytes)?).map_err(|_| DecodeError)?;
        let (name, rest) = bytes.split_at_checked(length).ok_or(DecodeError)?;
        *bytes = rest;
        let name = std::str::from_utf8(name).map_err(|_| DecodeError)?;
        names.push(InstanceTypeName::parse(name).map_err(|_| DecodeError)?);
    }

    let machine = match read(bytes)? {
        0 => None,
        _ => Some(Machine {
            measured_time: Span(read(bytes)?),
            cpu_ms: read(bytes)?,
            memory: bytes_of(read(bytes)?),
            disk_free: bytes_of(read(bytes)?),
        }),
    };

    Ok((names, machine))
}

/// `ids` has the subject's type, version and instance, each with the flag that marks its presence.
fn write_metrics(bytes: &mut Vec<u8>, distance: u64, ids: [(u64, Option<u64>); 3], metrics: &PeriodMetrics) {
    let counts = metrics.latency.counts();
    let has_requests = !counts.is_empty();
    let has_usage = metrics.memory > 0 || metrics.cpu_ms > 0;

    let mut flags = 0;
    for (flag, id) in ids {
        if id.is_some() {
            flags |= flag;
        }
    }
    if has_requests {
        flags |= HAS_REQUESTS;
    }
    if has_usage {
        flags |= HAS_USAGE;
    }

    write(bytes, flags);
    write(bytes, distance);
    for id in ids.into_iter().filter_map(|(_, id)| id) {
        write(bytes, id);
    }

    if has_requests {
        write(bytes, metrics.errors);
        write(bytes, metrics.bytes_in);
        write(bytes, metrics.bytes_out);

        let first_bucket = counts.iter().take_while(|count| **count == 0).count();
        write(bytes, length(first_bucket));
        write(bytes, length(counts.len().saturating_sub(first_bucket)));
        for count in counts.iter().skip(first_bucket) {
            write(bytes, *count);
        }
    }

    if has_usage {
        write(bytes, pages(metrics.memory));
        write(bytes, metrics.cpu_ms);
    }
}

fn read_metrics(bytes: &mut &[u8], flags: u64) -> Result<PeriodMetrics, DecodeError> {
    let mut amount = PeriodMetrics::default();
    if flags & HAS_REQUESTS != 0 {
        amount.errors = read(bytes)?;
        amount.bytes_in = read(bytes)?;
        amount.bytes_out = read(bytes)?;

        let first_bucket = read(bytes)?;
        let buckets = read(bytes)?;
        if first_bucket.saturating_add(buckets) > length(BUCKETS) {
            return Err(DecodeError);
        }

        let to_usize = |count: u64| usize::try_from(count).unwrap_or(0);
        let mut counts = Vec::with_capacity(to_usize(first_bucket.saturating_add(buckets)));
        counts.resize(to_usize(first_bucket), 0);
        for _ in 0..buckets {
            counts.push(read(bytes)?);
        }
        amount.latency = Latency::new(counts);
    }

    if flags & HAS_USAGE != 0 {
        amount.memory = bytes_of(read(bytes)?);
        amount.cpu_ms = read(bytes)?;
    }

    Ok(amount)
}

impl Record {
    /// Encodes the response of a node.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT];
        for size in [self.cores_milli, self.memory_size, self.disk_size] {
            write(&mut bytes, size);
        }

        write(&mut bytes, length(self.steps.len()));
        for (step, moment) in &self.steps {
            write(&mut bytes, *step);
            moment.write(&mut bytes);
        }

        bytes
    }

    /// Decodes the response of a node.
    ///
    /// # Errors
    /// If this release does not support the format.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (&format, mut bytes) = bytes.split_first().ok_or(DecodeError)?;
        if format != FORMAT {
            return Err(DecodeError);
        }

        let bytes = &mut bytes;
        let mut record = Self {
            cores_milli: read(bytes)?,
            memory_size: read(bytes)?,
            disk_size: read(bytes)?,
            steps: BTreeMap::new(),
        };

        for _ in 0..read(bytes)? {
            let step = read(bytes)?;
            record.steps.insert(step, Moment::read(bytes)?);
        }
        Ok(record)
    }
}

fn length(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}

fn pages(bytes: u64) -> u64 {
    bytes.div_ceil(1 << PAGE_POWER)
}

fn bytes_of(pages: u64) -> u64 {
    pages.saturating_mul(1 << PAGE_POWER)
}

fn write(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(u8::try_from(number & 0x7f).unwrap_or(0) | 0x80);
        number >>= 7;
    }
    bytes.push(u8::try_from(number).unwrap_or(0));
}

fn read(bytes: &mut &[u8]) -> Result<u64, DecodeError> {
    let mut number = 0;
    let mut shift = 0_u32;
    while let Some((&byte, rest)) = bytes.split_first() {
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
        shift = shift.saturating_add(7);
        if shift >= u64::BITS {
            break;
        }
    }
    Err(DecodeError)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::statistics::bucket;

    fn moment() -> Moment {
        let subject = |application, instance: Option<u64>| Subject {
            application: ApplicationId(application),
            instance_type: Some(InstanceTypeName::parse("web").unwrap()),
            version: instance.is_some().then_some(VersionNumber(3)),
            instance: instance.map(InstanceId),
        };

        let counts = [vec![0; bucket(2_000)], vec![300, 0, 0, 1]].concat();
        let busy = PeriodMetrics {
            latency: Latency::new(counts),
            errors: 1,
            bytes_in: 10,
            bytes_out: 1 << 40,
            memory: 100 << 20,
            cpu_ms: 450,
        };
        let idle = PeriodMetrics { memory: 20 << 20, ..PeriodMetrics::default() };
        let machine = Machine { measured_time: Span(1000), cpu_ms: 1500, memory: 3 << 30, disk_free: 1 << 40 };

        let amounts =
            [(subject(7, Some(70)), busy.clone()), (subject(7, None), busy), (subject(90_000, Some(71)), idle)];
        Moment { machine: Some(machine), amounts: amounts.into() }
    }

    #[test]
    fn record_round_trips_through_bytes() {
        let record = Record {
            cores_milli: 4000,
            memory_size: 8 << 30,
            disk_size: 1 << 41,
            steps: [(0, moment()), (59, Moment::default())].into(),
        };

        assert_eq!(Record::from_bytes(&record.to_bytes()), Ok(record));
    }

    #[test]
    fn an_idle_instance_takes_a_few_bytes() {
        let size = |moment: &Moment| {
            let mut bytes = Vec::new();
            moment.write(&mut bytes);
            bytes.len()
        };
        let with_idle = moment();
        let mut without_idle = with_idle.clone();
        without_idle.amounts.pop_last();

        assert!(size(&with_idle) - size(&without_idle) < 12);
    }

    #[test]
    fn truncated_data_fails_to_decode() {
        let mut bytes = Vec::new();
        moment().write(&mut bytes);

        while bytes.pop().is_some() {
            assert_eq!(Moment::read(&mut &*bytes), Err(DecodeError), "{}", bytes.len());
        }
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes: Vec<u8>) {
            let result = Record::from_bytes(&bytes);
            prop_assert!(result.is_ok() || result == Err(DecodeError));
        }

        #[test]
        fn any_number_round_trips(number: u64) {
            let mut bytes = Vec::new();
            write(&mut bytes, number);
            prop_assert_eq!(read(&mut &*bytes), Ok(number));
        }
    }
}
