//! The packages that pacemakers store. `stored` commits and forgets them, and `old` makes room on a crowded disk.

pub mod old;
pub mod stored;
