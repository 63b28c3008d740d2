//! The core's tests: stories, properties and the simulation, in one binary.

#[cfg(test)]
mod crons;
#[cfg(test)]
mod definitions;
#[cfg(test)]
mod gate;
#[cfg(test)]
mod generators;
#[cfg(test)]
mod golden;
#[cfg(test)]
mod health;
#[cfg(test)]
mod machine;
#[cfg(test)]
mod random;
#[cfg(test)]
mod stories;
#[cfg(test)]
mod world;
