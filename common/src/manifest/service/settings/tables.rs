//! The settings of each kind of managed server: those that users can change, and those that are refused with a reason.

use super::{
    DEFAULT_CONNECTIONS, EVICTION_POLICY, Engine, MAX_CONNECTIONS, MAX_MEMORY, SHARED_BUFFERS, Setting, UNLIMITED,
    ValueFormat,
};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;
const DAY_MS: u64 = 86_400_000;

/// The lower bound leaves room for the platform's own sessions. The upper bound is half of what the gate of a
/// PostgreSQL accepts, and a pool serves more clients better.
const CONNECTIONS: ValueFormat = ValueFormat::Count(20..=1_000);
/// The main cache of a server. The lower bound is the default on the smallest machines.
const CACHE: ValueFormat = ValueFormat::Bytes(32 * MIB..=TIB);
/// The memory for one operation.
const WORKING_MEMORY: ValueFormat = ValueFormat::Bytes(MIB..=64 * GIB);
const TIMEOUT: ValueFormat = ValueFormat::Milliseconds(1_000..=DAY_MS);
/// An idle connection may belong to a backup that waits for its upload.
const IDLE_TIMEOUT: ValueFormat = ValueFormat::Milliseconds(60_000..=DAY_MS);

const fn live(name: &'static str, format: ValueFormat, default: Option<&'static str>) -> Setting {
    Setting { name, needs_restart: false, default, format }
}

const fn at_start(name: &'static str, format: ValueFormat, default: Option<&'static str>) -> Setting {
    Setting { name, needs_restart: true, default, format }
}

pub(super) const POSTGRES: &[Setting] = &[
    at_start(MAX_CONNECTIONS, CONNECTIONS, Some(DEFAULT_CONNECTIONS)),
    at_start(SHARED_BUFFERS, CACHE, None),
    at_start("huge_pages", ValueFormat::Word(&["try", "on", "off"]), Some("try")),
    live("effective_cache_size", CACHE, None),
    live("work_mem", WORKING_MEMORY, Some("4MB")),
    live("maintenance_work_mem", WORKING_MEMORY, Some("64MB")),
    live("max_wal_size", ValueFormat::Bytes(128 * MIB..=TIB), Some("1GB")),
    live("statement_timeout", TIMEOUT, Some(UNLIMITED)),
    live("lock_timeout", ValueFormat::Milliseconds(100..=DAY_MS), Some(UNLIMITED)),
    live("idle_in_transaction_session_timeout", TIMEOUT, Some(UNLIMITED)),
    live("jit", ValueFormat::Word(&["on", "off"]), Some("on")),
];

pub(super) const MARIADB: &[Setting] = &[
    // This comes first, because the server may refuse it.
    live("innodb_buffer_pool_size", CACHE, None),
    live(MAX_CONNECTIONS, CONNECTIONS, Some(DEFAULT_CONNECTIONS)),
    live("tmp_table_size", WORKING_MEMORY, Some("16777216")),
    live("max_heap_table_size", WORKING_MEMORY, Some("16777216")),
    live("max_statement_time", TIMEOUT, Some(UNLIMITED)),
    live("innodb_lock_wait_timeout", TIMEOUT, Some("50")),
    live("wait_timeout", IDLE_TIMEOUT, Some("28800")),
];

const EVICTION_POLICIES: &[&str] = &[
    "noeviction",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
];

pub(super) const REDIS: &[Setting] = &[
    // This comes first, so that the old policy evicts no keys for the new limit.
    live(EVICTION_POLICY, ValueFormat::Word(EVICTION_POLICIES), Some("noeviction")),
    live(MAX_MEMORY, ValueFormat::Bytes(8 * MIB..=TIB), Some(UNLIMITED)),
    live("notify-keyspace-events", ValueFormat::Flags("KEAg$lshztxem"), Some("")),
    live("timeout", IDLE_TIMEOUT, Some(UNLIMITED)),
];

const DURABILITY: &str = "acknowledged writes must survive a power cut";
const ACCESS: &str = "the cluster decides how clients reach the server";

/// The names of the settings that the platform depends on, separated by spaces, with the reason for each group.
pub(super) const fn fixed(engine: Engine) -> &'static [(&'static str, &'static str)] {
    match engine {
        Engine::Postgres => &[
            ("fsync full_page_writes wal_sync_method synchronous_commit", DURABILITY),
            (
                "wal_level archive_mode archive_command max_wal_senders synchronous_standby_names hot_standby",
                "the archive and the standby depend on it",
            ),
            ("port listen_addresses ssl", ACCESS),
        ],
        Engine::MariaDb => &[
            ("innodb_flush_log_at_trx_commit innodb_doublewrite innodb_flush_method", DURABILITY),
            ("max_allowed_packet", "every row of a backup must fit when it is restored"),
            ("port bind_address skip_grant_tables", ACCESS),
        ],
        Engine::Redis => &[
            ("appendonly appendfsync save", "a power cut must lose no more than a second of writes"),
            ("port bind requirepass", ACCESS),
        ],
    }
}
