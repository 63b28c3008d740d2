//! The random tests of the whole core, which take too long for the smoke tier.

mod properties;
mod simulation;
