//! The facts about versions that earlier catalogs have installed. Clusters warn about those applications.

/// A security hole through which strangers get in.
pub(super) struct SecurityHole {
    pub(super) recipe: &'static str,
    /// The first version without the hole.
    pub(super) fixed_in: &'static str,
    pub(super) effect: &'static str,
}

/// The day on which the security fixes for a version of a recipe end.
pub(super) struct EndOfSupport {
    pub(super) recipe: &'static str,
    pub(super) version: &'static str,
    pub(super) day: &'static str,
}

pub(super) const SECURITY_HOLES: [SecurityHole; 3] = [
    SecurityHole {
        recipe: "mediawiki",
        fixed_in: "1.43",
        effect: "visitors may be able to read the pages of a private wiki (CVE-2026-132736)",
    },
    SecurityHole {
        recipe: "gitea",
        fixed_in: "1.27.1",
        effect: "anyone who can see a repository can read its passwords and run code (CVE-2026-59774)",
    },
    SecurityHole {
        recipe: "wordpress",
        fixed_in: "6.8",
        effect: "unless it was built after 2026-12-19, visitors may be able to run code (CVE-2026-87902)",
    },
];

/// The ends of support for the recipes that had no `supported_until`.
pub(super) const ENDS_OF_SUPPORT: [EndOfSupport; 3] = [
    EndOfSupport { recipe: "changedetection", version: "0.60.10", day: "2026-12-11" },
    EndOfSupport { recipe: "mediawiki", version: "1.39", day: "2025-12-31" },
    EndOfSupport { recipe: "redmine", version: "5.0", day: "2025-09-21" },
];

/// The version of each recipe in `manifests/catalog`. A test of `pm install` checks that this list matches.
pub(super) const CURRENT_VERSIONS: [(&str, &str); 10] = [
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
