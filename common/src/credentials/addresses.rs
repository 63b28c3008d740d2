//! Recognizes the variables that have the address of a database or a queue.

use crate::pattern::{capture, pattern};

/// The host of the database or queue that a variable leads to. It is empty if the address names none.
///
/// None for other variables, for files such as SQLite's, and for a host that another variable or a service fills in.
pub fn database_host<'a>(name: &str, value: &'a str) -> Option<&'a str> {
    let value = value.trim();
    let host = match url_of_database(value) {
        Some(url) => host_of_url(url),
        None if is_address_name(name) => host_of_address(value)?,
        None => return None,
    };

    (!host.starts_with('$')).then_some(host)
}

/// The text after the scheme, if a value contains a URL that only a database or a queue has.
fn url_of_database(value: &str) -> Option<&str> {
    let url = pattern!(concat!(
        r"\b(?:postgres|postgresql|postgis|pgsql|cockroachdb|mysql2?|mariadb|trilogy|mssql|sqlserver|oracle|libsql",
        r"|prisma|ecto|mongodb|clickhouse|cassandra|neo4j|bolt|rediss?|valkeys?|sentinel|(?:py)?amqps?|kafka|nats|sqs",
        r"|mqtts?|stomp|beanstalkd?)(?:\+\w+)?://(\S*)|https://(sqs\.\S+)"
    ));
    capture(url, value)
}

/// True for names such as `DB_HOST`, `PGHOST` and `CELERY_BROKER_URL`.
fn is_address_name(name: &str) -> bool {
    let address_name = pattern!(concat!(
        r"(^|_)(DATABASE|DATASOURCE|DB|SQL|RDS|POSTGRES(QL)?|PG|MYSQL|MARIADB|MONGO(DB)?|REDIS|VALKEY|KV|SUPABASE",
        r"|CLICKHOUSE|ELASTICSEARCH|OPENSEARCH|AMQP|RABBIT(MQ)?|BROKER|QUEUE|KAFKA|NATS|SQS)(_\w*)?",
        r"(URL|URI|DSN|HOST(S|NAME|ADDR)?|ADDR(ESS)?|SERVERS?|BROKERS|ENDPOINT)(_(READ|WRITE|REPLICA|RO|RW|\d+))?$",
        r"|CONNECTION_?STRING"
    ));
    address_name.is_match(&name.to_ascii_uppercase())
}

/// The host in a URL, in a connection string such as `Host=db;Port=5432`, or in `HOST:PORT`.
fn host_of_address(value: &str) -> Option<&str> {
    let is_local = pattern!(r"(?i)sqlite|^(file|memory|locmem):|:memory:|^\.|\.db($|[;?])").is_match(value);
    let is_placeholder = pattern!(r"(?i)^(|null|none|true|false|\d+)$").is_match(value);
    if is_local || is_placeholder {
        return None;
    }

    let in_connection_string = capture(pattern!(r"(?i)\b(?:host|server|data source)=([^;,\s]+)"), value);
    let in_url = value.split_once("://").map(|(_, rest)| rest);
    Some(host_of_url(in_url.or(in_connection_string).unwrap_or(value)))
}

/// The host in a URL without its scheme.
fn host_of_url(url: &str) -> &str {
    let address = url.rsplit_once('@').map_or(url, |(_, address)| address);
    address.split([':', '/', '?', ';']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_recognized_by_its_scheme_or_by_the_name_of_its_variable() {
        for (name, value) in [
            ("STORE", "postgres://shop:a/b@c@far.example:5432/shop?sslmode=require"),
            ("STORE", "postgresql+psycopg://far.example/shop"),
            ("SPRING_DATASOURCE_URL", "jdbc:mysql://far.example:3306/shop"),
            ("STORE", "mongodb+srv://shop:secret@far.example"),
            ("CACHE", "rediss://:secret@far.example:6380/0"),
            ("CLOUDAMQP_URL", "amqps://shop:secret@far.example/shop"),
            ("DB_HOST", "far.example"),
            ("PGHOST", "far.example"),
            ("KAFKA_BOOTSTRAP_SERVERS", "far.example:9092,other.example:9092"),
            ("UPSTASH_REDIS_REST_URL", "https://far.example"),
            ("ConnectionStrings__Default", "Host=far.example;Username=shop"),
        ] {
            assert_eq!(database_host(name, value), Some("far.example"), "{name}={value}");
        }
    }

    #[test]
    fn files_references_and_other_variables_have_no_host() {
        for (name, value) in [
            ("DATABASE_URL", "sqlite:///data/shop.sqlite3"),
            ("DATABASE_URL", "file:./dev.db"),
            ("DATABASE_URL", ""),
            ("DATABASE_URL", "${{services.db.url}}"),
            ("DATABASE_URL", "postgres://shop:${PASSWORD}@${DB_HOST}/shop"),
            ("ConnectionStrings__Default", "Data Source=shop.db"),
            ("DB_PASSWORD", "secret"),
            ("DB_SERVER_VERSION", "8.0.32"),
            ("QUEUE_CONNECTION", "redis"),
            ("APP_URL", "https://shop.example"),
            ("FEEDBACK_URL", "https://shop.example"),
        ] {
            assert_eq!(database_host(name, value), None, "{name}={value}");
        }
    }
}
