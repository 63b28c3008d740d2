//! The short hostnames of previews, such as `p12.previews.example.com`.
//!
//! They have one level, so that one wildcard covers them all. They are numbered, so that a certificate can be ordered
//! before its previews exist. No number is used again, because browsers keep the cookies and service workers of a name.

/// The label between the name of a preview and the cluster's hostname.
const PARENT_LABEL: &str = "previews";

/// The hostname with a number.
pub fn hostname(number: u64, cluster: &str) -> String {
    format!("p{number}.{PARENT_LABEL}.{cluster}")
}

/// The wildcard that covers all these hostnames.
pub fn wildcard(cluster: &str) -> String {
    format!("*.{PARENT_LABEL}.{cluster}")
}

/// The number and the cluster's hostname in such a hostname.
pub fn parse(name: &str) -> Option<(u64, &str)> {
    let (label, parent) = name.split_once('.')?;
    let cluster = parent.strip_prefix(PARENT_LABEL)?.strip_prefix('.')?;
    let number = label.strip_prefix('p')?.parse().ok()?;
    (hostname(number, cluster) == name).then_some((number, cluster))
}

/// The number in such a hostname of this cluster.
pub fn number_in(name: &str, cluster: &str) -> Option<u64> {
    parse(name).filter(|(_, own)| *own == cluster).map(|(number, _)| number)
}
