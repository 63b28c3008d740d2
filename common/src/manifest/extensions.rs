//! The extensions of PostgreSQL that a manifest may request.

/// No extension in this list gives an application the server's files, its network or a superuser's rights. That rules
/// out `adminpack`, `dblink`, `file_fdw`, `postgres_fdw`, `xml2` and untrusted languages.
pub const EXTENSIONS: &[&str] = &[
    "autoinc",
    "bloom",
    "btree_gin",
    "btree_gist",
    "citext",
    "cube",
    "dict_int",
    "earthdistance",
    "fuzzystrmatch",
    "hstore",
    "insert_username",
    "intarray",
    "isn",
    "lo",
    "ltree",
    "moddatetime",
    "pg_trgm",
    "pgcrypto",
    "pgrouting",
    "postgis",
    "postgis_raster",
    "seg",
    "tablefunc",
    "tcn",
    "tsm_system_rows",
    "tsm_system_time",
    "unaccent",
    "uuid-ossp",
    "vector",
];

/// The Debian package with an extension for a major version of PostgreSQL. None if it is not one of [`EXTENSIONS`].
pub fn package(extension: &str, major: u32) -> Option<String> {
    let suffix = match extension {
        "pgrouting" => "-pgrouting",
        "postgis" | "postgis_raster" => "-postgis-3",
        "vector" => "-pgvector",
        _ if EXTENSIONS.contains(&extension) => "",
        _ => return None,
    };
    Some(format!("postgresql-{major}{suffix}"))
}
