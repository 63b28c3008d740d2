//! Decides the quantity of a type from its measured demand.
//!
//! A type grows as soon as its instances have 110 % of their load, and shrinks only if fewer instances would have had
//! at most 80 % for a whole cooldown. The gap between the two prevents oscillation. Latency says nothing about fewer
//! instances, so the rule remembers the rate at which the instances last became too slow.

use common::time::{Span, Timestamp};

use crate::scaling::autoscale::ScaledType;

/// The period of a measurement: short enough to react within seconds, and long enough to ignore single bursts.
pub const WINDOW: Span = Span::seconds(4);

/// The loads, in percent, above which a type grows, for which it is sized, and below which it shrinks.
const GROW_PERCENT: u64 = 110;
const FULL_PERCENT: u64 = 100;
const SHRINK_PERCENT: u64 = 80;

/// A step down removes at most one instance in this many.
const SHRINK_DIVISOR: u32 = 4;

/// The number of cooldowns for which an `Overload` counts at least.
const OVERLOAD_COOLDOWNS: u64 = 12;

/// The demand on all instances of a type in the last [`WINDOW`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    /// Completed requests per second.
    pub requests: u64,
    /// The 95th percentile of their latency.
    pub latency: Span,
    /// Processor use in thousandths of a core.
    pub cpu_milli: u64,
    /// The number that the type's `url` has returned.
    pub backlog: u64,
    /// True if a node or the `url` has not answered, so the demand may be higher.
    pub is_partial: bool,
}

/// The leader's memory of one type. A new leader starts with a whole cooldown.
#[derive(Clone, Debug, Default)]
pub struct Scaler {
    /// The current period in which no instance has been starting.
    steady: Option<SteadyPeriod>,
    /// The current period in which fewer instances would have been enough.
    low_demand: Option<LowDemandPeriod>,
    /// The last time that the type's instances were too slow.
    overload: Option<Overload>,
}

/// A period in which the quantity and the number of sleeping instances have not changed.
#[derive(Clone, Copy, Debug)]
struct SteadyPeriod {
    quantity: u32,
    asleep: usize,
    since: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct LowDemandPeriod {
    since: Timestamp,
    /// The most instances that were needed in this period.
    peak: u32,
}

/// A demand that was too much.
#[derive(Clone, Copy, Debug)]
struct Overload {
    /// The requests per second, and the instances that got them.
    requests_per_second: u64,
    instance_count: u32,
    /// From then on, the overload is forgotten as soon as the demand has halved. A slow database may have caused it.
    expires: Timestamp,
}

/// A change of the quantity of a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScalingDecision {
    /// The quantity that the type should have.
    pub quantity: u32,
    /// The reason for the change.
    pub reason: String,
}

impl Scaler {
    /// Returns the quantity that a type should have, with the reason. None if the quantity should not change.
    pub fn decide(&mut self, scaled: &ScaledType, demand: Demand, now: Timestamp) -> Option<ScalingDecision> {
        let scale = &scaled.scale;
        let quantity = scaled.quantity;
        if quantity == 0 && scale.min > 0 {
            // A user has stopped the type.
            return None;
        }
        if scale.clamp_quantity(quantity) != quantity {
            let reason = "it was outside of this range".to_owned();
            return Some(ScalingDecision { quantity: scale.clamp_quantity(quantity), reason });
        }

        let since = self
            .steady
            .filter(|period| period.quantity == quantity && period.asleep == scaled.asleep)
            .map_or(now, |period| period.since);
        self.steady = (scaled.running >= quantity).then_some(SteadyPeriod { quantity, asleep: scaled.asleep, since });
        // Starting processes use the processor, and requests wait for them.
        let is_steady = self.steady.is_some() && now.since(since) > WINDOW;
        let steady_demand = Demand { cpu_milli: if is_steady { demand.cpu_milli } else { 0 }, ..demand };
        let is_slow = is_slow(scaled, demand);
        let is_overloaded = is_slow && is_steady;

        let (mut wanted, mut reason) = needed_quantity(scaled, steady_demand, FULL_PERCENT);
        if is_overloaded {
            let expires = now.after(Span(scale.cooldown.0.saturating_mul(OVERLOAD_COOLDOWNS)));
            self.overload = Some(Overload { requests_per_second: demand.requests, instance_count: quantity, expires });
            let increased = quantity.saturating_add(quantity.div_ceil(2));
            if increased > wanted {
                wanted = increased;
                reason = format!("5 % of its requests took {} or longer", demand.latency);
            }
        }
        if is_overloaded || needed_quantity(scaled, steady_demand, GROW_PERCENT).0 > quantity {
            self.low_demand = None;
            return Some(ScalingDecision { quantity: wanted, reason });
        }

        self.overload.take_if(|last| now > last.expires && demand.requests < last.requests_per_second / 2);
        let for_latency = self.overload.map_or(0, |last| {
            instances_for(
                demand.requests.saturating_mul(last.instance_count.into()),
                last.requests_per_second,
                SHRINK_PERCENT,
            )
        });
        let enough = needed_quantity(scaled, demand, SHRINK_PERCENT).0.max(for_latency).max(scale.min);
        let may_shrink = enough < quantity && !is_slow && !demand.is_partial;
        self.shrink(scaled, may_shrink.then_some(enough), now)
    }

    /// Takes a step down if fewer instances have been `enough` for a whole cooldown.
    fn shrink(&mut self, scaled: &ScaledType, enough: Option<u32>, now: Timestamp) -> Option<ScalingDecision> {
        let LowDemandPeriod { since, peak } = self.low_demand.take().unwrap_or(LowDemandPeriod { since: now, peak: 0 });
        let peak = peak.max(enough?);
        let cooldown = scaled.scale.cooldown;
        if now.since(since) < cooldown {
            self.low_demand = Some(LowDemandPeriod { since, peak });
            return None;
        }

        let step = scaled.quantity.div_ceil(SHRINK_DIVISOR);
        Some(ScalingDecision {
            quantity: peak.max(scaled.quantity.saturating_sub(step)),
            reason: format!("{peak} would have been enough for {cooldown}"),
        })
    }
}

/// True if requests are slow and overlap. More instances would not help a single slow request.
fn is_slow(scaled: &ScaledType, demand: Demand) -> bool {
    let overlap = demand.requests.saturating_mul(demand.latency.0) / 1000;
    scaled.scale.latency.is_some_and(|limit| demand.latency > limit) && overlap > u64::from(scaled.running)
}

/// The instances for a demand if each gets this share of its load, and the measurement that decides.
fn needed_quantity(scaled: &ScaledType, demand: Demand, percent: u64) -> (u32, String) {
    let scale = &scaled.scale;
    let cpu = scale.cpu.map(|share| u64::from(share).saturating_mul(scaled.cpu_milli.into()) / 100);
    let loads = [
        (scale.requests.map(u64::from), demand.requests, format!("it got {} requests per second", demand.requests)),
        (cpu, demand.cpu_milli, format!("it used {} % of a core", demand.cpu_milli / 10)),
        (
            scale.url.as_ref().map(|_| scale.backlog.into()),
            demand.backlog,
            format!("{} tasks were waiting", demand.backlog),
        ),
    ];

    loads
        .into_iter()
        .filter_map(|(load, total, reason)| Some((instances_for(total, load?, percent), reason)))
        .max()
        .unwrap_or_default()
}

fn instances_for(total: u64, load: u64, percent: u64) -> u32 {
    u32::try_from(total.saturating_mul(100).div_ceil(load.max(1).saturating_mul(percent))).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
