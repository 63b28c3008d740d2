//! Logs on a real disk: searches, limits and copies.

#[cfg(test)]
mod retention;
#[cfg(test)]
mod search;
#[cfg(test)]
mod support;
