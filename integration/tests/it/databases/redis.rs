//! Copying the keys of a Redis to another Redis, between managed and external servers.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, TestApp, eventually};
use serde_json::Value;
use testing::need;
use tokio::process::Command;

use super::addresses::managed_url;
use super::{piped, servers};
use crate::support::deploy;

const OFFERED: &str = "paasmaker.service.redis";
const MANAGED: &str = "paasmaker.service.managedredis";
/// Creates keys of several types whose names begin with `ARGV[1]`. One key expires after a day.
const FILL: &str = r"
    local key = function(name) return ARGV[1] .. name end
    redis.call('set', key('bytes'), '\0\r\n\255$5\r\n*1')
    redis.call('set', key('day'), string.rep('x', 3000000), 'EX', 86400)
    redis.call('rpush', key('list'), 'a', '', 'b')
    redis.call('zadd', key('set\n'), 1.5, 'a')
    redis.call('xadd', key('stream'), '1-1', 'field', 'value')
    redis.call('xgroup', 'create', key('stream'), 'group', 0)
    redis.call('xreadgroup', 'GROUP', 'group', 'me', 'STREAMS', key('stream'), '>')
    for number = 1, 3000 do redis.call('set', key(number), number) end
    redis.call('select', 3)
    redis.call('hset', key('hash'), 'a', '1')
    return 1";
/// Returns the number of keys with the prefix `ARGV[1]`, and a hash of their names, values and whether they expire.
const DUMP_KEYS: &str = r"
    local said = {}
    for _, database in ipairs({0, 3}) do
        redis.call('select', database)
        for _, key in ipairs(redis.call('keys', ARGV[1] .. '*')) do
            local value = redis.sha1hex(redis.call('dump', key))
            local ends = redis.call('pttl', key) > 80000000
            table.insert(said, database .. key:sub(#ARGV[1] + 1) .. value .. tostring(ends))
        end
    end
    table.sort(said)
    return #said .. redis.sha1hex(table.concat(said))";

/// Adds the types that each server stores in its own way.
const FILL_MORE: &str = r"
    local key = function(name) return ARGV[1] .. name end
    redis.call('sadd', key('small'), 'a', -5, 70000)
    redis.call('zadd', key('scores'), '-inf', 'a', 'inf', 'b')
    for _, size in ipairs({1, 100}) do
        redis.call('hset', key('fields' .. size), 'a', string.rep('x', size), 'b', 2)
        redis.call('hpexpireat', key('fields' .. size), '4000000000000', 'FIELDS', 1, 'a')
    end
    return 1";
/// Prints what `FILL` and `FILL_MORE` have created, in the same way on every server.
const READ_KEYS: &str = r"
    local read = function(command, name, ...) return redis.call(command, ARGV[1] .. name, ...) end
    local small = read('smembers', 'small')
    table.sort(small)
    return {
        read('strlen', 'day'), read('pttl', 'day') > 80000000, read('lrange', 'list', 0, -1), small,
        read('zrange', 'scores', 0, -1, 'WITHSCORES'), read('xrange', 'stream', '-', '+'),
        read('xpending', 'stream', 'group'), read('hmget', 'fields1', 'a', 'b'), read('hmget', 'fields100', 'a', 'b'),
    }";

/// The Redis of an application, accessed with an account that may do everything there.
struct Keys {
    url: String,
    prefix: String,
}

impl Keys {
    /// The keys of an application. On a shared server, whose port is given, the test connects as the administrator.
    async fn for_app(dev: &DevProcess, application: &str, port: Option<u16>) -> Result<Self> {
        let run = ["run", application, "--", "printenv", "PM_SERVICES"];
        let services: Value = serde_json::from_str(&dev.pm(&run).await?.success()?.stdout)?;
        let cache = &services["cache"];
        let app_url = cache["url"].as_str().context("it has a URL")?;

        let password = servers::PASSWORD.replace('\'', "%27").replace(' ', "%20");
        let url = match port {
            Some(port) => format!("redis://default:{password}@127.0.0.1:{port}/0"),
            None => managed_url(dev, &format!("cache.{application}"), app_url).await?,
        };
        // The keys on a managed server have no prefix.
        let prefix = cache["prefix"].as_str().unwrap_or_default().to_owned();
        Ok(Self { url, prefix })
    }

    async fn redis_cli(&self, words: &[&str]) -> Result<String> {
        let result = Command::new("redis-cli").args(["-u", &self.url]).args(words).output().await?;
        let output = String::from_utf8_lossy(&result.stdout).trim().to_owned();
        ensure!(!output.starts_with("ERR"), "{output}");
        Ok(output)
    }

    async fn fill(&self) -> Result<()> {
        let output = self.redis_cli(&["eval", FILL, "0", &self.prefix]).await?;
        ensure!(output == "1", "{output}");
        Ok(())
    }

    async fn dump(&self) -> Result<String> {
        self.redis_cli(&["eval", DUMP_KEYS, "0", &self.prefix]).await
    }
}

/// Deploys an application, and gives it a Redis.
async fn with_redis(dev: &DevProcess, name: &str, plugin: &str) -> Result<()> {
    deploy(dev, &TestApp::site(name, "ready")?).await?;
    let create = ["service", "create", name, "cache", "--plugin", plugin];
    dev.pm(&create).await?.success()?;
    Ok(())
}

#[tokio::test]
async fn keys_move_between_managed_and_external_redis_servers() -> Result<()> {
    let server = servers::redis().await?;
    let dev = DevProcess::start_isolated().await?;
    server.offer(&dev, OFFERED, "default").await?;
    with_redis(&dev, "shop", OFFERED).await?;
    with_redis(&dev, "blog", MANAGED).await?;
    let shop = Keys::for_app(&dev, "shop", Some(server.port)).await?;
    let blog = Keys::for_app(&dev, "blog", None).await?;
    assert!(!shop.prefix.is_empty() && blog.prefix.is_empty());

    shop.fill().await?;
    let filled = shop.dump().await?;
    assert!(filled.starts_with("3006"), "{filled}");
    blog.redis_cli(&["set", "bytes", "old"]).await?;
    blog.redis_cli(&["set", "other", "stays"]).await?;

    piped(&dev, &["service", "export", "shop"], None, "keys").await?;
    piped(&dev, &["service", "import", "blog"], Some("keys"), "said").await?;

    assert_eq!(blog.redis_cli(&["getdel", "other"]).await?, "stays");
    assert_eq!(blog.dump().await?, filled);

    shop.redis_cli(&["flushall"]).await?;
    shop.redis_cli(&["set", "neighbour", "1"]).await?;
    piped(&dev, &["service", "export", "blog", "cache"], None, "keys").await?;
    let gzip = Command::new("gzip").arg(dev.directory().join("keys")).status().await?;
    ensure!(gzip.success(), "gzip packs it");
    piped(&dev, &["service", "import", "shop", "cache"], Some("keys.gz"), "said").await?;
    assert_eq!(shop.dump().await?, filled);
    let audit = dev.pm(&["audit"]).await?.success()?.stdout;
    assert!(audit.contains("began an import into `cache`"), "{audit}");

    for (name, keys) in [("shop", &shop), ("blog", &blog)] {
        backups_are_exact(&dev, name, keys).await?;
    }
    assert_eq!(shop.redis_cli(&["get", "neighbour"]).await?, "1");
    wrong_files_are_refused(&dev, &server, &shop).await?;

    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    assert_eq!(shop.dump().await?.split_at(1).0, "0");
    dev.pm(&["delete", "blog", "--yes"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}

/// Y1
#[tokio::test]
async fn backups_of_redis_8_and_valkey_restore_on_the_other_servers() -> Result<()> {
    let programs = [need::REDIS_8.path(), need::VALKEY.path()];
    let dev = DevProcess::start_isolated().await?;
    with_redis(&dev, "old", MANAGED).await?;
    let old = Keys::for_app(&dev, "old", None).await?;
    let has_field_expiry = !old.redis_cli(&["command", "info", "hpexpireat"]).await?.is_empty();
    let file = dev.directory().join("keys").display().to_string();
    let mut expected: Option<String> = None;

    // The keys go from Redis 8 to Valkey and back, and each time also to the system's Redis.
    for (name, program) in [("first", &programs[0]), ("second", &programs[1]), ("third", &programs[0])] {
        let server = servers::redis_from(program).await?;
        server.offer(&dev, OFFERED, "default").await?;
        with_redis(&dev, name, OFFERED).await?;
        let keys = Keys::for_app(&dev, name, Some(server.port)).await?;
        if expected.is_none() {
            keys.fill().await?;
            keys.redis_cli(&["eval", FILL_MORE, "0", &keys.prefix]).await?;
        } else {
            dev.pm(&["service", "restore", name, "cache", "--file", &file, "--yes"]).await?.success()?;
        }

        let content = keys.redis_cli(&["eval", READ_KEYS, "0", &keys.prefix]).await?;
        assert!(content.starts_with("3000000"), "{content}");
        assert_eq!(content, *expected.get_or_insert_with(|| content.clone()), "{name}");
        piped(&dev, &["service", "export", name], None, "keys").await?;
        let refused = piped(&dev, &["service", "import", "old", "cache"], Some("keys"), "said").await;
        assert!(has_field_expiry || format!("{refused:?}").contains("has fields that expire"), "{refused:?}");

        for hash in ["fields1", "fields100"].map(|hash| format!("{}{hash}", keys.prefix)) {
            let expiries = keys.redis_cli(&["hpexpiretime", &hash, "FIELDS", "2", "a", "b"]).await?;
            assert_eq!(expiries, "4000000000000\n-1", "{hash}");
            keys.redis_cli(&["hpersist", &hash, "FIELDS", "1", "a"]).await?;
        }
        piped(&dev, &["service", "export", name], None, "lasting").await?;
        old.redis_cli(&["flushall"]).await?;
        piped(&dev, &["service", "import", "old", "cache"], Some("lasting"), "said").await?;
        assert_eq!(old.redis_cli(&["eval", READ_KEYS, "0", ""]).await?, content, "{name}");

        dev.pm(&["delete", name, "--yes", "--no-backup"]).await?.success()?;
        eventually("the offer is removed", || async {
            dev.pm(&["offer", "remove", OFFERED]).await.ok()?.success().ok()
        })
        .await?;
    }

    dev.pm(&["delete", "old", "--yes"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}

async fn backups_are_exact(dev: &DevProcess, name: &str, keys: &Keys) -> Result<()> {
    let before = keys.dump().await?;
    let backup = ["service", "backup", name, "--format", "json"];
    let number = dev.pm(&backup).await?.success()?.json::<Value>()?["number"].to_string();
    let list_key = format!("{}list", keys.prefix);
    let new_key = format!("{}new", keys.prefix);
    keys.redis_cli(&["del", &list_key]).await?;
    keys.redis_cli(&["set", &new_key, "1"]).await?;

    let restore = ["service", "restore", name, "cache", "--yes"];
    dev.pm(&restore).await?.success()?;

    // On a server of its own, the replaced keys are there until they are stored as a backup.
    eventually("the keys are what they were", || async { (keys.dump().await.ok()? == before).then_some(()) }).await?;

    let show = ["service", "show", name, "cache", "--format", "json"];
    let details: Value = dev.pm(&show).await?.success()?.json()?;
    let replaced = details["backups"][1]["number"].to_string();
    let restore = [&restore[..], &["--backup", &replaced]].concat();
    dev.pm(&restore).await?.success()?;
    assert_eq!(keys.redis_cli(&["get", &new_key]).await?, "1");

    dev.pm(&["service", "restore", name, "cache", "--yes", "--backup", &number]).await?.success()?;
    eventually("the keys are what they were again", || async { (keys.dump().await.ok()? == before).then_some(()) })
        .await
}

/// An RDB file and other unsuitable input are refused with a reason. An append-only file of commands is accepted.
async fn wrong_files_are_refused(dev: &DevProcess, server: &servers::Server, keys: &Keys) -> Result<()> {
    let before = keys.dump().await?;
    let file = |name: &str| dev.directory().join(name);
    keys.redis_cli(&["save"]).await?;
    fs::copy(server.directory().join("dump.rdb"), file("dump.rdb"))?;
    fs::write(file("text"), "SET a b\n")?;
    fs::write(file("empty"), "")?;
    fs::write(file("command"), "*1\r\n$8\r\nFLUSHALL\r\n")?;
    fs::write(file("half"), "*3\r\n$3\r\nSET\r\n$4\r\nhalf\r\n$9\r\nval")?;
    let full_dump = fs::read(file("keys.gz"))?;
    fs::write(file("half.gz"), &full_dump[..full_dump.len() - 9])?;

    let refusals = [
        ("dump.rdb", "it is an RDB file"),
        ("text", "it is neither an export of a Redis"),
        ("empty", "the input is empty"),
        ("command", "`FLUSHALL`, which cannot be imported"),
        ("half", "it ends too early"),
        ("half.gz", "cache"),
    ];
    let import = ["service", "import", "shop", "cache"];
    for (name, reason) in refusals {
        let output = piped(dev, &import, Some(name), "said").await;
        assert!(format!("{output:?}").contains(reason), "{name}: {output:?}");
    }
    assert_eq!(keys.dump().await?, before);

    // Import an append-only file, as the manual describes.
    keys.redis_cli(&["flushall"]).await?;
    keys.redis_cli(&["eval", FILL, "0", ""]).await?;
    keys.redis_cli(&["config", "set", "aof-use-rdb-preamble", "no"]).await?;
    keys.redis_cli(&["config", "set", "appendonly", "yes"]).await?;
    let append_only_file = server.directory().join("appendonlydir/appendonly.aof.1.base.aof");
    eventually("the server has written its keys", || async { append_only_file.exists().then_some(()) }).await?;

    keys.redis_cli(&["flushall"]).await?;
    fs::copy(&append_only_file, file("commands"))?;
    piped(dev, &import, Some("commands"), "said").await?;
    assert!(keys.dump().await?.starts_with("3006"));
    Ok(())
}
