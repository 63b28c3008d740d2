//! The manifests that are concluded from the files of projects.

#[cfg(test)]
mod compose;
#[cfg(test)]
mod containers;
#[cfg(test)]
mod databases;
#[cfg(test)]
mod keep;
#[cfg(test)]
mod languages;
#[cfg(test)]
mod needs;
#[cfg(test)]
mod pins;
#[cfg(test)]
mod projects;
#[cfg(test)]
mod snapshots;
#[cfg(test)]
mod toolchains;
