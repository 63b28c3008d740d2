//! The packages that pacemakers store. `stored` commits and forgets them, `parts` combines several into one, and `old`
//! makes room on a crowded disk.

pub mod old;
pub mod parts;
pub mod stored;
