//! The logs of instances on a disk. Shims write them, hearts search and limit them, and pacemakers keep copies in the
//! same format.
//!
//! ```text
//! owner.json                          the application, instance, type and version
//! output-00000000000000000000.log     the output, unchanged
//! output-00000000000000000000.times   when it was written
//! ```
//! To read how a search works, read `search.rs`, then `lines.rs`, `times.rs` and `segments.rs`.

mod copy;
mod filter;
mod lines;
mod retention;
mod search;
mod segments;
mod stored;
mod stream;
mod times;

pub use copy::{append_to_copy, times_of_lines};
pub use filter::{LastLines, Pattern};
pub use lines::{Line, Lines, read_lines, read_rest};
pub use retention::{disk_share, enforce_retention, is_disk_low};
pub use search::search;
pub use segments::{Chunk, Segment, length, line_start, offset_of_last_lines, read, segment_path, segments};
pub use stored::{StoredLog, list, write_owner};
pub use stream::{FoundLines, json_lines};
pub use times::{SEGMENT_BYTES, SEGMENT_SPAN, TimeWriter, offset_since};
