//! The printed table: a line for each measure, with the ratio of the last system to each other system.

/// The columns.
pub(crate) struct Table {
    has_baseline: bool,
}

impl Table {
    pub(crate) fn new(has_baseline: bool) -> Self {
        Self { has_baseline }
    }

    pub(crate) fn print_header(&self) {
        let baseline = if self.has_baseline { format!("{:>12} ", "former") } else { String::new() };
        println!("{:<28} {:>12} {baseline}{:>12}  ratio to each", "median of rounds", "etcd", "paasmaker");
    }

    /// One line: the values of each system, and for each the rounds' ratios of the last to it.
    pub(crate) fn row(&self, name: &str, systems: &[Vec<f64>]) {
        let Some(ours) = systems.last() else { return };
        let values = systems.iter().map(|values| format!("{:>12}", format_value(median(values.clone()))));
        let ratios = systems[..systems.len() - 1].iter().map(|theirs| {
            let ratios = theirs.iter().zip(ours).map(|(theirs, ours)| ours / theirs);
            format!("{:>6}", format_value(median(ratios.collect())))
        });
        let values = values.collect::<Vec<_>>().join(" ");
        let ratios = ratios.collect::<Vec<_>>().join(" ");
        println!("{name:<28} {values} {ratios}");
    }
}

/// Formats a value. A value that a system does not have (NaN) is shown as a dash.
fn format_value(value: f64) -> String {
    if value.is_nan() { "-".to_owned() } else { format!("{value:.2}") }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_unstable_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
