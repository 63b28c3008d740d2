//! The latency of requests, as a histogram. The width of each bucket is at most a fifth of its upper bound.

/// All requests faster than `1 << 6` microseconds share the first bucket.
const FIRST_POWER: u32 = 6;
/// All requests slower than `1 << 26` microseconds, or 67 seconds, share the last bucket.
const LAST_POWER: u32 = 26;
/// The number of buckets between two powers of two: `1 << 2`.
const PARTS_POWER: u32 = 2;

/// The total number of buckets.
pub const BUCKETS: usize = 82;

/// The bucket for a latency in microseconds; less than [`BUCKETS`].
pub fn bucket(us: u64) -> usize {
    let Some(power) = us.checked_ilog2().filter(|power| *power >= FIRST_POWER) else {
        return 0;
    };
    if power >= LAST_POWER {
        return BUCKETS.saturating_sub(1);
    }

    let parts = 1_u64 << PARTS_POWER;
    let part = (us >> power.saturating_sub(PARTS_POWER)).saturating_sub(parts);
    let base = u64::from(power.saturating_sub(FIRST_POWER)) << PARTS_POWER;
    let index = base.saturating_add(part).saturating_add(1);
    usize::try_from(index).unwrap_or(0)
}

/// The lower bound of a bucket in microseconds.
fn lower_bound(bucket: usize) -> u64 {
    let Some(index) = bucket.checked_sub(1) else {
        return 0;
    };

    let parts = 1_usize << PARTS_POWER;
    let power = u32::try_from(index >> PARTS_POWER).unwrap_or(u32::MAX).saturating_add(FIRST_POWER);
    let part = u64::try_from((index & parts.saturating_sub(1)).saturating_add(parts)).unwrap_or(0);
    part.checked_shl(power.saturating_sub(PARTS_POWER)).unwrap_or(u64::MAX)
}

/// The number of requests by latency.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The counts by bucket, without empty buckets at the end.
    counts: Vec<u64>,
}

impl Latency {
    /// Creates a histogram from counts by bucket.
    pub fn new(mut counts: Vec<u64>) -> Self {
        counts.truncate(BUCKETS);
        let last_used = counts.iter().rposition(|count| *count > 0);
        counts.truncate(last_used.map_or(0, |last| last.saturating_add(1)));
        Self { counts }
    }

    /// The counts by bucket, without empty buckets at the end.
    pub fn counts(&self) -> &[u64] {
        &self.counts
    }

    /// The total number of requests.
    pub fn requests(&self) -> u64 {
        self.counts.iter().fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Adds the counts of another histogram.
    pub fn add(&mut self, other: &Self) {
        if self.counts.len() < other.counts.len() {
            self.counts.resize(other.counts.len(), 0);
        }
        for (sum, count) in self.counts.iter_mut().zip(&other.counts) {
            *sum = sum.saturating_add(*count);
        }
    }

    /// A percentile of the latency in microseconds; none without requests.
    pub fn percentile(&self, percent: u64) -> Option<u64> {
        let requests = self.requests();
        let rank = requests.saturating_mul(percent).div_ceil(100).max(1);

        let mut faster_requests = 0_u64;
        for (bucket, count) in self.counts.iter().enumerate() {
            let rank_in_bucket = rank.saturating_sub(faster_requests);
            if *count > 0 && rank_in_bucket <= *count {
                let from = lower_bound(bucket);
                let next = bucket.saturating_add(1);
                let width = if next == BUCKETS { 0 } else { lower_bound(next).saturating_sub(from) };

                // Assumes that the requests are spread evenly over the bucket.
                let offset = u128::from(width)
                    .saturating_mul(u128::from(rank_in_bucket))
                    .checked_div(u128::from(*count))
                    .unwrap_or(0);
                return Some(from.saturating_add(u64::try_from(offset).unwrap_or(0)));
            }
            faster_requests = faster_requests.saturating_add(*count);
        }

        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(durations: impl IntoIterator<Item = u64>) -> Latency {
        let mut latency = Latency::default();
        for us in durations {
            let empty_buckets = vec![0; bucket(us)];
            latency.add(&Latency::new([empty_buckets, vec![1]].concat()));
        }
        latency
    }

    #[test]
    fn each_bucket_begins_where_the_one_before_ends() {
        for index in 1..BUCKETS {
            assert_eq!(bucket(lower_bound(index)), index);
            assert_eq!(bucket(lower_bound(index) - 1), index - 1);
        }
        assert_eq!(bucket(0), 0);
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn percentiles_are_about_right() {
        let latency = histogram((1..=10_000).map(|number| number * 100));

        for (percent, exact) in [(50, 500_000_u64), (95, 950_000), (99, 990_000)] {
            let estimate = latency.percentile(percent).unwrap();
            assert!(estimate.abs_diff(exact) < exact / 10, "{percent}: {estimate} is not {exact}");
        }
        assert_eq!(Latency::default().percentile(50), None);
        assert_eq!(histogram([u64::MAX]).percentile(99), Some(1 << LAST_POWER));
    }

    #[test]
    fn histograms_of_two_nodes_give_the_percentiles_of_all_their_requests() {
        let fast = histogram([1_000; 90]);
        let slow = histogram([1_000_000; 10]);
        let mut both = fast;
        both.add(&slow);

        assert_eq!(both.requests(), 100);
        assert!(both.percentile(50).unwrap() < 1_300);
        assert!(both.percentile(95).unwrap() > 900_000);
    }
}
