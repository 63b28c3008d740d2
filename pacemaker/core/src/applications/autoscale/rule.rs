//! Decides the quantity of a type from its measured demand.
//!
//! It grows as soon as instances have 110 % of their load, and shrinks only if fewer would have had at most 80 % for a
//! whole cooldown. The gap between the two prevents oscillation. Latency says nothing about fewer instances, so the
//! rule remembers the rate at which they last became too slow.

use common::time::{Span, Timestamp};

use super::ScaledType;

/// The period of a measurement: short enough to react within seconds, and long enough to ignore single bursts.
pub const WINDOW: Span = Span::seconds(4);

/// The loads, in percent, above which a type grows, for which it is sized, and below which it shrinks.
const GROW_PERCENT: u64 = 110;
const FULL_PERCENT: u64 = 100;
const SHRINK_PERCENT: u64 = 80;

/// A step down removes at most one instance in this many.
const SHRINK_DIVISOR: u32 = 4;

/// The number of cooldowns for which an [`Overload`] counts at least.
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
    /// The number that its `url` has returned.
    pub backlog: u64,
    /// True if a node or the `url` has not answered, so the demand may be higher.
    pub is_partial: bool,
}

/// The leader's memory of one type. A new leader starts with a whole cooldown.
#[derive(Clone, Debug, Default)]
pub struct Scaler {
    /// The quantity and the sleeping instances, and since when nothing has been starting.
    steady: Option<((u32, usize), Timestamp)>,
    /// Since when fewer instances would have been enough, and the most that were needed since.
    low_demand: Option<(Timestamp, u32)>,
    /// The last time that its instances were too slow.
    overload: Option<Overload>,
}

/// A demand that was too much.
#[derive(Clone, Copy, Debug)]
struct Overload {
    /// The requests per second, and the instances that got them.
    requests: u64,
    instances: u32,
    /// From then on, it is forgotten as soon as the demand has halved. A slow database may have caused it.
    expires: Timestamp,
}

impl Scaler {
    /// The quantity that a type should have, and why; none to leave it as it is.
    pub fn decide(&mut self, scaled: &ScaledType, demand: Demand, now: Timestamp) -> Option<(u32, String)> {
        let (scale, quantity) = (&scaled.scale, scaled.quantity);
        if quantity == 0 && scale.min > 0 {
            // A user has stopped it.
            return None;
        }
        if scale.clamp_quantity(quantity) != quantity {
            return Some((scale.clamp_quantity(quantity), "it was outside of this range".to_owned()));
        }
        let since =
            self.steady.filter(|(known, _)| *known == (quantity, scaled.asleep)).map_or(now, |(_, since)| since);
        self.steady = (scaled.running >= quantity).then_some(((quantity, scaled.asleep), since));
        // Starting processes use the processor, and requests wait for them.
        let is_steady = self.steady.is_some() && now.since(since) > WINDOW;
        let needed_at = |percent| {
            needed_quantity(
                scaled,
                Demand { cpu_milli: if is_steady { demand.cpu_milli } else { 0 }, ..demand },
                percent,
            )
        };
        let is_slow = is_slow(scaled, demand);
        let (mut wanted, mut reason) = needed_at(FULL_PERCENT);
        if is_slow && is_steady {
            let expires = now.after(Span(scale.cooldown.0.saturating_mul(OVERLOAD_COOLDOWNS)));
            self.overload = Some(Overload { requests: demand.requests, instances: quantity, expires });
            let increased = quantity.saturating_add(quantity.div_ceil(2));
            if increased > wanted {
                (wanted, reason) = (increased, format!("5 % of its requests took {} or longer", demand.latency));
            }
        }
        if is_slow && is_steady || needed_at(GROW_PERCENT).0 > quantity {
            self.low_demand = None;
            return Some((wanted, reason));
        }
        self.overload.take_if(|last| now > last.expires && demand.requests < last.requests / 2);
        let for_latency = self.overload.map_or(0, |last| {
            instances_for(demand.requests.saturating_mul(last.instances.into()), last.requests, SHRINK_PERCENT)
        });
        let enough = needed_quantity(scaled, demand, SHRINK_PERCENT).0.max(for_latency).max(scale.min);
        self.shrink(scaled, (enough < quantity && !is_slow && !demand.is_partial).then_some(enough), now)
    }

    /// Takes a step down if fewer instances have been `enough` for a whole cooldown.
    fn shrink(&mut self, scaled: &ScaledType, enough: Option<u32>, now: Timestamp) -> Option<(u32, String)> {
        let (since, peak) = self.low_demand.take().unwrap_or((now, 0));
        let (peak, cooldown) = (peak.max(enough?), scaled.scale.cooldown);
        if now.since(since) < cooldown {
            self.low_demand = Some((since, peak));
            return None;
        }
        let step = scaled.quantity.div_ceil(SHRINK_DIVISOR);
        Some((peak.max(scaled.quantity.saturating_sub(step)), format!("{peak} would have been enough for {cooldown}")))
    }
}

/// True if requests are slow and overlap. More instances would not help a single slow request.
fn is_slow(scaled: &ScaledType, demand: Demand) -> bool {
    let overlap = demand.requests.saturating_mul(demand.latency.0) / 1000;
    scaled.scale.latency.is_some_and(|peak| demand.latency > peak) && overlap > u64::from(scaled.running)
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
    let needs =
        loads.into_iter().filter_map(|(load, total, reason)| Some((instances_for(total, load?, percent), reason)));
    needs.max().unwrap_or_default()
}

fn instances_for(total: u64, load: u64, percent: u64) -> u32 {
    u32::try_from(total.saturating_mul(100).div_ceil(load.max(1).saturating_mul(percent))).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
