//! Metrics that every node has, whatever its roles are: running roles, disk space, and the expiry of its certificate.

use std::path::Path;

use node::tls::Tls;

use super::readers::MetricsAccess;

/// The text for a scrape, without unreadable values.
pub(super) fn metrics(data: &Path, tls: Option<&Tls>) -> String {
    let mut text = String::new();
    if let Ok(disk) = rustix::fs::statvfs(data) {
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        text += &gauge("pm_disk_free_bytes", "Free space on the disk of the data directory", bytes(disk.f_bavail));
        text += &gauge("pm_disk_size_bytes", "Size of the disk of the data directory", bytes(disk.f_blocks));
    }

    if let Some(tls) = tls {
        text += &gauge(
            "pm_certificate_end_timestamp_seconds",
            "When the certificate of the node expires",
            tls.expires().0 / 1000,
        );
    }
    text
}

/// Which of the node's roles are running.
pub(super) fn roles<'a>(roles: impl Iterator<Item = (&'a str, bool)>) -> String {
    let mut text = "# HELP pm_role_running 1 while the role runs.\n# TYPE pm_role_running gauge\n".to_owned();
    for (role, is_running) in roles {
        text += &format!("pm_role_running{{role=\"{role}\"}} {}\n", u8::from(is_running));
    }
    text
}

/// Whether the token of this scrape was refused.
pub(super) fn token(access: MetricsAccess) -> String {
    gauge(
        "pm_scrape_token_refused",
        "1 if the token of this scrape was refused, so that it has only totals",
        u64::from(access == MetricsAccess::TokenRefused),
    )
}

fn gauge(name: &str, help: &str, value: u64) -> String {
    format!("# HELP {name} {help}.\n# TYPE {name} gauge\n{name} {value}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_without_certificates_still_reports_disk_metrics() {
        let text = metrics(Path::new("/"), None);

        let value_of = |name: &str| -> u64 {
            text.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().parse().unwrap()
        };
        assert!(value_of("pm_disk_free_bytes ") <= value_of("pm_disk_size_bytes "), "{text}");
        assert!(!text.contains("certificate"), "{text}");
        assert_eq!(metrics(Path::new("/nowhere/at/all"), None), "");
    }
}
