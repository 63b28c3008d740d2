//! Changing the number of instances: at a user's request (`scale`), or automatically (`autoscale`).

pub mod autoscale;
pub mod scale;
