//! What a user would tell of crons, one story per test.

mod added;
mod by_hand;
mod concurrency;
mod leaders;
mod lost;
mod overlap;
mod retries;
mod slots;
mod versions;
