//! The gate's checks of the whole repository: its structure, its test scripts, and what it has released.

mod architecture;
mod interfaces;
mod test_parts;
mod test_runner;
mod upgrade;
