//! `paasmaker.service.redis`: an account on a Redis server that can only reach keys with its own prefix, or a whole
//! server that no other application uses.

mod beside;
mod export;
mod functions;
mod rdb;
mod stream;
mod transfer;
mod wire;

use std::io::{self, BufReader};

use async_trait::async_trait;
use common::manifest::service;
use common::manifest::service::settings::{AssignedSettings, Engine, SettingsProgress};
use pacemaker_raft::thread::spawn_blocking;
use serde_json::{Map, Value, json};

use self::wire::RespClient;
use super::account::{Account, object};
use super::beside::{SideDatabase, Swap};
use super::tls::TlsPolicy;
use super::transfer::{Content, Export, ImportTarget, spawn_reader, spawn_writer};
use super::{CheckResult, CreateResult, Provider, ServiceError, ServiceRequest};

pub(super) struct Redis;

/// The commands that an account may run on its keys. An account must not see the key names of other accounts.
const ACL_RULES: [&str; 6] = ["+@all", "-@admin", "-@dangerous", "-scan", "-randomkey", "+info"];
/// The account that every Redis has from the start.
const DEFAULT_ACCOUNT: &str = "default";

#[async_trait]
impl Provider for Redis {
    fn name(&self) -> &'static str {
        service::REDIS
    }

    async fn create(&self, request: ServiceRequest) -> CreateResult {
        let is_managed = request.is_managed;
        run_blocking(request, move |client, account| {
            let password = format!(">{}", account.password.reveal());
            if is_managed {
                // Old clients also know this account, which may have several passwords.
                change_accounts(client, &["SETUSER", DEFAULT_ACCOUNT, &password])?;
            } else {
                let [keys, channels] = ['~', '&'].map(|sign| format!("{sign}{}:*", account.name));
                let user = ["SETUSER", &account.login, "reset", "on", &password];
                change_accounts(client, &[&user[..], &[&keys, &channels], &ACL_RULES].concat())?;
            }
            Ok(credentials(&Account { uses_tls: client.is_encrypted(), ..account.clone() }, is_managed))
        })
        .await
    }

    async fn admit(&self, request: ServiceRequest) -> io::Result<()> {
        self.create(request).await.map(drop)
    }

    async fn configure(&self, request: ServiceRequest, assigned: AssignedSettings) -> io::Result<SettingsProgress> {
        run_blocking(request, move |client, _| {
            // The keys that a restore has replaced are freed in the background, and would count against a limit.
            if client.statistic(b"memory", "lazyfree_pending_objects")? > 0 {
                return Ok(SettingsProgress::Pending);
            }

            for (name, value) in Engine::Redis.with_defaults(&assigned.values) {
                let command: [&[u8]; 4] = [b"CONFIG", b"SET", name.as_bytes(), value.as_bytes()];
                match client.execute(&command).map_err(ServiceError::from) {
                    Ok(()) => {}
                    // Other replies, such as `LOADING` and `BUSY`, only need time.
                    Err(ServiceError::RedisReply(reply)) if reply.starts_with("ERR") => {
                        return Ok(SettingsProgress::Refused(reply));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(SettingsProgress::Applied)
        })
        .await
    }

    async fn remove(&self, request: ServiceRequest) -> io::Result<()> {
        let prefix = prefix(&request)?;
        run_blocking(request, move |client, account| {
            delete_accounts(client, account.logins())?;
            transfer::empty(client, &prefix)?;
            transfer::empty(client, &beside::prefix(account))
        })
        .await
    }

    async fn retire(&self, request: ServiceRequest) -> io::Result<()> {
        let is_managed = request.is_managed;
        let administrator_password = request.administrators_password()?;
        run_blocking(request, move |client, account| {
            if !is_managed {
                return delete_accounts(client, account.stale_logins());
            }
            let [first, second] =
                [&administrator_password, &account.password].map(|password| format!(">{}", password.reveal()));
            change_accounts(client, &["SETUSER", DEFAULT_ACCOUNT, "resetpass", &first, &second])
        })
        .await
    }

    async fn export(&self, request: ServiceRequest) -> io::Result<Export> {
        export::export(request).await
    }

    fn export_replaced(&self, request: ServiceRequest, number: u64) -> Content {
        spawn_writer(move |out| {
            let account = Account::for_request(&request)?;
            beside::export(&mut open_client(&request)?, &account, SideDatabase::Kept(number), out)
        })
    }

    async fn swap(&self, request: ServiceRequest, swap: Swap) -> Result<Option<u64>, ServiceError> {
        let prefix = prefix(&request)?;
        run_blocking(request, move |client, account| beside::swap(client, account, &prefix, swap)).await?;
        // The size is known after the export.
        Ok(Some(0))
    }

    async fn memory_of(&self, request: ServiceRequest, data: SideDatabase) -> io::Result<Option<u64>> {
        run_blocking(request, move |client, account| beside::memory(client, account, data).map(Some)).await
    }

    async fn discard(&self, request: ServiceRequest, data: SideDatabase) -> io::Result<()> {
        run_blocking(request, move |client, account| beside::discard(client, account, data)).await
    }

    async fn import(&self, request: ServiceRequest, content: Content, target: ImportTarget) -> io::Result<()> {
        spawn_reader(content, move |input| {
            let prefix = prefix(&request)?;
            let mut client = open_client(&request)?;
            let mut input = BufReader::new(input);
            if !request.is_managed && !matches!(target, ImportTarget::Loaded(_)) {
                enable_value_checks(&mut client)?;
            }

            let evicted_before = evicted_keys(&mut client)?;
            let imported = match target {
                ImportTarget::Loaded(number) | ImportTarget::Uploaded(number) => {
                    beside::load(&mut client, &request, number, &mut input)
                }
                ImportTarget::Live => {
                    transfer::import(&mut client, &prefix, &mut input).and_then(|payload| match payload {
                        Some(payload) if request.is_managed => functions::add(&mut client, &payload),
                        _ => Ok(()),
                    })
                }
            };
            if imported.is_err() {
                // If the input were not read to its end, the sender would not receive the error. The import's
                // error is the one to report, even if reading fails too.
                io::copy(&mut input, &mut io::sink()).unwrap_or_default();
            }
            imported?;

            // On a shared server, the count includes the keys of other applications.
            if request.is_managed { check_no_eviction(&mut client, evicted_before) } else { Ok(()) }
        })
        .await
    }

    async fn has_tls(&self, request: ServiceRequest) -> io::Result<bool> {
        let password = request.administrators_password()?;
        let offer = request.offer()?.clone();
        // This policy recognizes a port without TLS immediately.
        let client =
            spawn_blocking(move || RespClient::open(&offer, password.reveal(), TlsPolicy::Preferred)).await??;
        Ok(client.is_encrypted())
    }

    async fn check(&self, request: ServiceRequest) -> CheckResult {
        let info = spawn_blocking(move || {
            let mut client = open_client(&request)?;
            save_accounts(&mut client)?;
            client.info(b"server")
        })
        .await??;
        let version = |name: &str| info.lines().find_map(|line| line.strip_prefix(name));
        // Every Valkey also claims to be Redis 7.2.
        Ok(match version("valkey_version:") {
            Some(version) => format!("{} {version}", service::VALKEY),
            None => format!("Redis {}", version("redis_version:").unwrap_or_default()),
        })
    }
}

/// The prefix of an application's keys; empty if the whole server belongs to it.
fn prefix(request: &ServiceRequest) -> io::Result<String> {
    let account = Account::for_request(request)?;
    Ok(if request.is_managed { String::new() } else { format!("{}:", account.name) })
}

fn open_client(request: &ServiceRequest) -> io::Result<RespClient> {
    RespClient::open(request.offer()?, request.administrators_password()?.reveal(), request.tls_policy())
}

/// Talks to the server on a thread that may block.
async fn run_blocking<T: Send + 'static>(
    request: ServiceRequest,
    work: impl FnOnce(&mut RespClient, &Account) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(move || {
        let account = Account::for_request(&request)?;
        work(&mut open_client(&request)?, &account)
    })
    .await
    .map_err(io::Error::other)?
}

/// The number of keys that the server has evicted since its start.
fn evicted_keys(client: &mut RespClient) -> io::Result<i64> {
    client.statistic(b"stats", "evicted_keys")
}

/// Fails if the server has evicted keys during an import. A restore only lifts a limit that is in the settings.
fn check_no_eviction(client: &mut RespClient, evicted_before: i64) -> io::Result<()> {
    let count = evicted_keys(client)? - evicted_before;
    if count <= 0 {
        return Ok(());
    }

    let reason = format!(
        "the Redis server reached its `maxmemory` and evicted {count} keys, which may include loaded keys: \
         raise the limit with `pm service set`, and try again"
    );
    Err(ServiceError::NoSpace(reason).into())
}

/// Makes the server check values: a forged value could crash the server for all applications.
fn enable_value_checks(client: &mut RespClient) -> io::Result<()> {
    client.execute(&[b"CONFIG", b"SET", b"sanitize-dump-payload", b"clients"]).map_err(|error| {
        io::Error::other(format!("the server cannot check imported values, which needs Redis 6.2 or later ({error})"))
    })
}

/// Sends an `ACL` command, and stores its result.
fn change_accounts(client: &mut RespClient, arguments: &[&str]) -> io::Result<()> {
    let command = ["ACL"].iter().chain(arguments).map(|word| word.as_bytes());
    client.execute(&command.collect::<Vec<_>>())?;
    save_accounts(client)
}

fn delete_accounts(client: &mut RespClient, logins: impl IntoIterator<Item = String>) -> io::Result<()> {
    for login in logins {
        client.execute(&[b"ACL", b"DELUSER", login.as_bytes()])?;
    }
    save_accounts(client)
}

/// Makes the server store its accounts for its next start.
fn save_accounts(client: &mut RespClient) -> io::Result<()> {
    client.execute(&[b"ACL", b"SAVE"]).or_else(|_| client.execute(&[b"CONFIG", b"REWRITE"])).map_err(|error| {
        io::Error::other(format!(
            "the server would lose its accounts at its next start ({error}): \
             start it with an `aclfile`, or with a configuration file that it can write"
        ))
    })
}

/// The credentials for an application: with the prefix of its keys, unless the whole server belongs to it.
fn credentials(account: &Account, is_managed: bool) -> Map<String, Value> {
    let Account { name, login, password, hostname, port, .. } = account;
    let password = password.reveal();
    let address = account.address();
    let username = if is_managed { DEFAULT_ACCOUNT } else { login };
    let scheme = if account.uses_tls { "rediss" } else { "redis" };
    let mut credentials = object(json!({
        "protocol": "redis",
        "hostname": hostname,
        "port": port,
        "username": username,
        "password": password,
        "url": format!("{scheme}://{username}:{password}@{address}"),
    }));
    if !is_managed {
        credentials.insert("prefix".to_owned(), format!("{name}:").into());
    }
    account.add_tls(credentials)
}
