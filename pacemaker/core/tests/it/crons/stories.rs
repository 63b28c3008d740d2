//! How crons behave from a user's point of view, with one scenario in each test.

mod added;
mod by_hand;
mod commands;
mod concurrency;
mod leaders;
mod lost;
mod overlap;
mod retries;
mod slots;
mod versions;
