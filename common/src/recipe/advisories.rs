//! The facts about versions that earlier catalogs have installed. Clusters warn about those applications.

/// Holes through which strangers get in: the recipe, its first version without the hole, and the effect.
pub(super) const HOLES: [(&str, &str, &str); 3] = [
    ("mediawiki", "1.43", "visitors may be able to read the pages of a private wiki (CVE-2026-132736)"),
    ("gitea", "1.27.1", "anyone who can see a repository can read its passwords and run code (CVE-2026-59774)"),
    ("wordpress", "6.8", "unless it was built after 2026-12-19, visitors may be able to run code (CVE-2026-87902)"),
];

/// The ends of support for the recipes that had no `supported_until`: the recipe, its version, and the day.
pub(super) const ENDED: [(&str, &str, &str); 3] = [
    ("changedetection", "0.60.10", "2026-12-11"),
    ("mediawiki", "1.39", "2025-12-31"),
    ("redmine", "5.0", "2025-09-21"),
];

/// The version of each recipe in `manifests/catalog`. A test of `pm install` keeps the two equal.
pub(super) const CURRENT: [(&str, &str); 10] = [
    ("bugsink", "2.6.2"),
    ("changedetection", "0.71.3"),
    ("gitea", "28.4.0"),
    ("mediawiki", "1.43"),
    ("node-red", "5.0.7"),
    ("radicale", "3.9.4"),
    ("redmine", "6.1"),
    ("synapse", "1.163.2"),
    ("verdaccio", "6.10.4"),
    ("wordpress", "6.8"),
];
