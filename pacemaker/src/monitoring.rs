//! The metrics of this pacemaker, and the statistics of the cluster.

pub(crate) mod metrics;
pub(crate) mod scraper;
pub(crate) mod statistics;
