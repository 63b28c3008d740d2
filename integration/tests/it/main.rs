//! End-to-end stories: what a user types, sends and sees, against a whole cluster on this machine.
//!
//! Tests in a module named `gate` or `soak` belong to that tier. All others run with `scripts/test --all`.

#[cfg(test)]
mod background_work;
#[cfg(test)]
mod bad_deployments;
#[cfg(test)]
mod builds;
#[cfg(test)]
mod catalog;
#[cfg(test)]
mod certificates;
#[cfg(test)]
mod chaos;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod cluster_admin;
#[cfg(test)]
mod cluster_up;
#[cfg(test)]
mod console;
#[cfg(test)]
mod contract;
#[cfg(test)]
mod crash_output;
#[cfg(test)]
mod crons;
#[cfg(test)]
mod current_project;
#[cfg(test)]
mod customer_domains;
#[cfg(test)]
mod databases;
#[cfg(test)]
mod death;
#[cfg(test)]
mod definitions;
#[cfg(test)]
mod deletion;
#[cfg(test)]
mod demand;
#[cfg(test)]
mod deploy;
#[cfg(test)]
mod deployment_results;
#[cfg(test)]
mod disk_space;
#[cfg(test)]
mod failures;
#[cfg(test)]
mod full_disk;
#[cfg(test)]
mod gate;
#[cfg(test)]
mod generated_client;
#[cfg(test)]
mod guides;
#[cfg(test)]
mod health;
#[cfg(test)]
mod hostile_packages;
#[cfg(test)]
mod images;
#[cfg(test)]
mod incidents;
#[cfg(test)]
mod isolation;
#[cfg(test)]
mod keep;
#[cfg(test)]
mod kinds;
#[cfg(test)]
mod languages;
#[cfg(test)]
mod leaks;
#[cfg(test)]
mod log_drains;
#[cfg(test)]
mod login;
#[cfg(test)]
mod logs;
#[cfg(test)]
mod metrics;
#[cfg(test)]
mod needs;
#[cfg(test)]
mod network;
#[cfg(test)]
mod no_data_loss;
#[cfg(test)]
mod notifications;
#[cfg(test)]
mod old_platforms;
#[cfg(test)]
mod openid;
#[cfg(test)]
mod own_networks;
#[cfg(test)]
mod packaging;
#[cfg(test)]
mod parts;
#[cfg(test)]
mod projects;
#[cfg(test)]
mod protection;
#[cfg(test)]
mod readme;
#[cfg(test)]
mod rehearsals;
#[cfg(test)]
mod released_backups;
#[cfg(test)]
mod releases;
#[cfg(test)]
mod repositories;
#[cfg(test)]
mod rollout;
#[cfg(test)]
mod runs;
#[cfg(test)]
mod second_week;
#[cfg(test)]
mod settings;
#[cfg(test)]
mod sources;
#[cfg(test)]
mod ssh;
#[cfg(test)]
mod stability;
#[cfg(test)]
mod statistics;
#[cfg(test)]
mod support;
#[cfg(test)]
mod systemd;
#[cfg(test)]
mod templates;
#[cfg(test)]
mod toolchains;
#[cfg(test)]
mod transfers;
#[cfg(test)]
mod typing;
#[cfg(test)]
mod virtual_server;
#[cfg(test)]
mod visitor_health;
#[cfg(test)]
mod visitors;
#[cfg(test)]
mod workers;
#[cfg(test)]
mod workspaces;
