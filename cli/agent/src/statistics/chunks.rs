//! Encodes a second in chunks of applications, so that a question about one of them decodes hardly any others.

use std::ops::RangeInclusive;

use common::api::statistics::Question;
use common::id::ApplicationId;
use common::statistics::Moment;

/// The subjects from which the next application begins a new chunk. Each chunk repeats the names of its types.
const CHUNK_SUBJECTS: usize = 32;

/// The encoded metrics of the machine, or of some applications.
#[derive(Debug)]
pub(super) struct Chunk {
    /// None for the machine.
    applications: Option<RangeInclusive<ApplicationId>>,
    has_requests: bool,
    pub(super) bytes: Box<[u8]>,
}

impl Chunk {
    fn of(moment: &Moment) -> Self {
        let ends = moment.amounts.keys().next().zip(moment.amounts.keys().next_back());
        let mut bytes = Vec::new();
        moment.write(&mut bytes);
        Self {
            applications: ends.map(|(first, last)| first.application..=last.application),
            has_requests: moment.amounts.values().any(super::answer::has_requests),
            bytes: bytes.into(),
        }
    }

    /// False if the chunk has nothing that a question asks for.
    pub(super) fn may_answer(&self, question: &Question) -> bool {
        let Some(applications) = &self.applications else { return true };
        question.by.is_some()
            && question.application.is_none_or(|only| applications.contains(&only))
            && (self.has_requests || !question.needs_requests)
    }
}

/// The chunks of a second. All subjects of an application are in one chunk, because they are added up as parts.
pub(super) fn split(second: &Moment) -> Vec<Chunk> {
    let mut chunks = vec![Chunk::of(&Moment { machine: second.machine, ..Moment::default() })];

    let mut part = Moment::default();
    for (subject, amount) in &second.amounts {
        let is_next_application =
            part.amounts.keys().next_back().is_some_and(|last| last.application != subject.application);
        if is_next_application && part.amounts.len() >= CHUNK_SUBJECTS {
            chunks.push(Chunk::of(&std::mem::take(&mut part)));
        }
        part.amounts.insert(subject.clone(), amount.clone());
    }

    if !part.amounts.is_empty() {
        chunks.push(Chunk::of(&part));
    }
    chunks
}

#[cfg(test)]
mod tests {
    use common::api::statistics::SeriesGrouping;
    use common::id::InstanceId;
    use common::statistics::{PeriodMetrics, Subject};
    use common::time::Timestamp;

    use super::*;

    #[test]
    fn question_about_one_application_reads_one_chunk_with_all_its_instances() {
        let mut second = Moment::default();
        for instance in 0..3_000 {
            let subject = Subject { instance: Some(InstanceId(instance)), ..Subject::of(ApplicationId(instance / 3)) };
            second.add(subject, PeriodMetrics { cpu_ms: 1, ..PeriodMetrics::default() });
        }
        let chunks = split(&second);

        for application in (0..1_000).map(ApplicationId) {
            let by = Some(SeriesGrouping::Application);
            let question = Question {
                from: 0,
                step: 1,
                count: 1,
                by,
                application: Some(application),
                needs_requests: false,
                now: Timestamp(0),
            };
            let read = Vec::from_iter(chunks.iter().skip(1).filter(|chunk| chunk.may_answer(&question)));

            assert_eq!(read.len(), 1);
            let amounts = Moment::read(&mut &*read[0].bytes).unwrap().amounts;
            assert_eq!(amounts.keys().filter(|subject| subject.application == application).count(), 3);
        }
    }
}
