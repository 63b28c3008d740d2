//! The rule against a model of instances that each manage 50 requests per second.

use common::application::ScaleSpec;
use common::id::{ApplicationId, InstanceTypeName, VersionNumber};
use common::time::{Span, Timestamp};

use super::{Demand, ScaledType, Scaler, ScalingDecision};

fn scaled(requests: Option<u32>, latency: Option<Span>) -> ScaledType {
    ScaledType {
        application: ApplicationId(1),
        version: VersionNumber(1),
        name: InstanceTypeName::parse("web").unwrap(),
        scale: ScaleSpec {
            min: 1,
            max: 20,
            requests,
            latency,
            cpu: None,
            url: None,
            backlog: 1,
            cooldown: Span::seconds(300),
        },
        quantity: 1,
        running: 1,
        asleep: 0,
        cpu_milli: 1000,
        memory: None,
        nodes: Vec::new(),
        site: None,
    }
}

/// The changes of the quantity in two and a half hours, with their seconds. The rate varies by up to 10 % in both
/// directions.
fn changes(mut scaled: ScaledType, rate: impl Fn(u64) -> u64, is_partial: bool) -> Vec<(u64, u32)> {
    let mut scaler = Scaler::default();
    let mut changes = Vec::new();
    for second in (0..9000_u64).step_by(2) {
        let noise = (second.saturating_mul(37) % 21).saturating_add(90);
        let offered = rate(second).saturating_mul(noise) / 100;
        let capacity = u64::from(scaled.running).saturating_mul(50);
        let latency = Span(if offered > capacity { 2000 } else { 30 });
        let demand = Demand { requests: offered.min(capacity), latency, is_partial, ..Demand::default() };

        scaled.running = scaled.quantity;
        if let Some(ScalingDecision { quantity, .. }) =
            scaler.decide(&scaled, demand, Timestamp(second.saturating_mul(1000)))
        {
            scaled.quantity = scaled.scale.clamp_quantity(quantity);
            changes.push((second, scaled.quantity));
        }
    }

    changes
}

#[test]
fn noisy_constant_demand_is_met_within_a_minute_and_never_oscillates() {
    for rate in (10..500).step_by(7) {
        for scaled in [scaled(Some(30), None), scaled(None, Some(Span(500)))] {
            let changes = changes(scaled, |_| rate, false);

            let last_growth = changes
                .windows(2)
                .filter_map(|pair| pair.first().zip(pair.last()))
                .rfind(|(before, after)| after.1 > before.1);
            assert!(last_growth.is_none_or(|(_, (second, _))| *second < 90), "{rate}: {changes:?}");
            assert!(
                u64::from(changes.last().map_or(1, |last| last.1)).saturating_mul(50) >= rate,
                "{rate}: {changes:?}"
            );
        }
    }
}

#[test]
fn a_type_shrinks_by_a_quarter_per_cooldown() {
    let start = ScaledType { quantity: 8, running: 8, ..scaled(Some(30), None) };

    let changes = changes(start, |_| 0, false);

    assert_eq!(changes, [(300, 6), (602, 4), (904, 3), (1206, 2), (1508, 1)]);
}

#[test]
fn a_type_does_not_shrink_while_a_node_is_silent() {
    let start = ScaledType { quantity: 8, running: 8, ..scaled(Some(30), None) };

    assert_eq!(changes(start, |_| 0, true), []);
}

#[test]
fn last_worker_stays_until_its_running_task_has_ended() {
    let mut worker = scaled(None, None);
    let mut scaler = Scaler::default();
    worker.scale.min = 0;
    worker.scale.backlog = 100;
    worker.scale.url = Some("/tasks".to_owned());

    let decisions = [(0, 1), (900_000, 1), (902_000, 0), (1_202_000, 0)].map(|(ms, backlog)| {
        let demand = Demand { backlog, ..Demand::default() };
        scaler.decide(&worker, demand, Timestamp(ms)).map(|decision| decision.quantity)
    });

    assert_eq!(decisions, [None, None, None, Some(0)]);
}
