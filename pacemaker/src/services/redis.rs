//! `paasmaker.service.redis`: an account on a Redis server that can only reach keys with its own prefix, or a whole
//! server that no other application uses.

mod beside;
mod transfer;
mod wire;

use std::io::{self, BufReader};

use async_trait::async_trait;
use common::manifest::service;
use redis::aio::MultiplexedConnection;
use redis::{
    Client, ConnectionAddr, IntoConnectionInfo as _, RedisConnectionInfo, RedisError, cmd,
};
use serde_json::{Map, Value, json};

use self::wire::Wire;
use super::account::{Account, object};
use super::beside::{DataBeside, Swap};
use super::transfer::{Content, ImportTarget, reading, writing};
use super::{Checked, Made, Provider, ServiceRequest, greeted};
use crate::thread::spawn_blocking;

pub(super) struct Redis;

/// What an account may do with its keys. It must not see the names of others' keys.
const RIGHTS: [&str; 6] = [
    "+@all",
    "-@admin",
    "-@dangerous",
    "-scan",
    "-randomkey",
    "+info",
];
/// The account that every Redis has from the start.
const DEFAULT: &str = "default";

#[async_trait]
impl Provider for Redis {
    fn name(&self) -> &'static str {
        service::REDIS
    }

    async fn make(&self, order: ServiceRequest) -> Made {
        let account = Account::of(&order)?;
        let mut connection = connect(&order).await?;
        if order.is_own {
            // Old clients also know this account, which may have several passwords.
            let password = format!(">{}", account.password.reveal());
            let mut add = cmd("ACL");
            add.arg("SETUSER").arg(DEFAULT).arg(password);
            ask::<()>(&mut connection, &add).await?;
            keep(&mut connection).await?;
            return Ok(credentials(&account, true));
        }
        let (name, password) = (&account.name, account.password.reveal());
        let mut make = cmd("ACL");
        make.arg("SETUSER")
            .arg(&account.login)
            .arg("reset")
            .arg("on");
        make.arg(format!(">{password}"))
            .arg(format!("~{name}:*"))
            .arg(format!("&{name}:*"));
        ask::<()>(&mut connection, make.arg(&RIGHTS)).await?;
        keep(&mut connection).await?;
        Ok(credentials(&account, false))
    }

    async fn remove(&self, order: ServiceRequest) -> io::Result<()> {
        let account = Account::of(&order)?;
        let mut connection = connect(&order).await?;
        let logins = account.logins();
        ask::<()>(&mut connection, cmd("ACL").arg("DELUSER").arg(&logins)).await?;
        keep(&mut connection).await?;
        let prefix = prefix(&order)?;
        waiting(order, move |wire, account| {
            transfer::empty(wire, &prefix)?;
            transfer::empty(wire, &beside::prefix(account))
        })
        .await
    }

    async fn retire(&self, order: ServiceRequest) -> io::Result<()> {
        let account = Account::of(&order)?;
        let mut connection = connect(&order).await?;
        let mut end = cmd("ACL");
        if order.is_own {
            let kept = [order.administrators_password()?, account.password.clone()];
            let kept = kept.map(|password| format!(">{}", password.reveal()));
            end.arg("SETUSER").arg(DEFAULT).arg("resetpass").arg(&kept);
        } else {
            let former: Vec<String> = account.former().collect();
            end.arg("DELUSER").arg(&former);
        }
        ask::<()>(&mut connection, &end).await?;
        keep(&mut connection).await
    }

    async fn export(&self, order: ServiceRequest, data: Option<DataBeside>) -> io::Result<Content> {
        Ok(writing(move |out| {
            let account = Account::of(&order)?;
            let (prefix, hidden) = match data {
                Some(data) => (format!("{}:", beside::name(&account, data)), None),
                None => (prefix(&order)?, Some(beside::prefix(&account))),
            };
            transfer::export(&mut wire(&order)?, (&prefix, hidden.as_deref()), out)
        }))
    }

    async fn swap(&self, order: ServiceRequest, swap: Swap) -> io::Result<Option<u64>> {
        let prefix = prefix(&order)?;
        waiting(order, move |wire, account| {
            beside::swap(wire, account, &prefix, swap)
        })
        .await?;
        // The size is known after the export.
        Ok(Some(0))
    }

    async fn discard(&self, order: ServiceRequest, data: DataBeside) -> io::Result<()> {
        waiting(order, move |wire, account| {
            beside::discard(wire, account, data)
        })
        .await
    }

    async fn import(
        &self,
        order: ServiceRequest,
        content: Content,
        taking: ImportTarget,
    ) -> io::Result<()> {
        reading(content, move |input| {
            let (prefix, mut wire) = (prefix(&order)?, wire(&order)?);
            let mut input = BufReader::new(input);
            if !order.is_own && !matches!(taking, ImportTarget::Loaded(_)) {
                has_values_checked(&mut wire)?;
            }
            let imported = match taking {
                ImportTarget::Loaded(number) | ImportTarget::Uploaded(number) => {
                    let account = Account::of(&order)?;
                    beside::load(&mut wire, &account, number, &mut input)
                }
                ImportTarget::Live => transfer::import(&mut wire, &prefix, &mut input),
            };
            if imported.is_err() {
                // If the input were not read to its end, the sender would not receive the error.
                io::copy(&mut input, &mut io::sink()).unwrap_or_default();
            }
            imported
        })
        .await
    }

    async fn check(&self, order: ServiceRequest) -> Checked {
        let mut connection = connect(&order).await?;
        keep(&mut connection).await?;
        let told: String = ask(&mut connection, cmd("INFO").arg("server")).await?;
        let mut lines = told.lines();
        let version = lines.find_map(|line| line.strip_prefix("redis_version:"));
        Ok(format!("Redis {}", version.unwrap_or_default()))
    }
}

/// The prefix of an application's keys; empty if the whole server belongs to it.
fn prefix(order: &ServiceRequest) -> io::Result<String> {
    let account = Account::of(order)?;
    Ok(match order.is_own {
        true => String::new(),
        false => format!("{}:", account.name),
    })
}

fn wire(order: &ServiceRequest) -> io::Result<Wire> {
    Wire::open(order.offer()?, order.administrators_password()?.reveal())
}

/// Talks to the server on a thread that may block.
async fn waiting(
    order: ServiceRequest,
    talk: impl FnOnce(&mut Wire, &Account) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let talking = spawn_blocking(move || {
        let account = Account::of(&order)?;
        talk(&mut wire(&order)?, &account)
    });
    talking.await.map_err(io::Error::other)?
}

/// Makes the server check values: a forged one could crash the server for all applications.
fn has_values_checked(wire: &mut Wire) -> io::Result<()> {
    let checked = wire.ask(&[b"CONFIG", b"SET", b"sanitize-dump-payload", b"clients"]);
    checked.map_err(|error| {
        io::Error::other(format!(
            "the server cannot check imported values, which needs Redis 6.2 or later ({error})"
        ))
    })
}

/// Makes the server store its accounts for its next start.
async fn keep(connection: &mut MultiplexedConnection) -> io::Result<()> {
    if ask::<()>(connection, cmd("ACL").arg("SAVE")).await.is_ok() {
        return Ok(());
    }
    ask::<()>(connection, cmd("CONFIG").arg("REWRITE")).await.map_err(|error| {
        io::Error::other(format!(
            "the server would lose its accounts at its next start ({error}): start it with an `aclfile`, or with a configuration file that it can write"
        ))
    })
}

async fn connect(order: &ServiceRequest) -> io::Result<MultiplexedConnection> {
    let offer = order.offer()?;
    let login = RedisConnectionInfo::default()
        .set_username(&offer.username)
        .set_password(order.administrators_password()?.reveal());
    let address = ConnectionAddr::Tcp(offer.hostname.clone(), offer.port);
    let info = address
        .into_connection_info()
        .map_err(|error| said(&error))?;
    let client = Client::open(info.set_redis_settings(login)).map_err(|error| said(&error))?;
    let connected = greeted(offer, client.get_multiplexed_async_connection()).await?;
    connected.map_err(|error| said(&error))
}

async fn ask<T: redis::FromRedisValue>(
    connection: &mut MultiplexedConnection,
    command: &redis::Cmd,
) -> io::Result<T> {
    command
        .query_async(connection)
        .await
        .map_err(|error| said(&error))
}

/// The credentials for an application: with the prefix of its keys, unless the whole server belongs to it.
fn credentials(account: &Account, is_own: bool) -> Map<String, Value> {
    let Account {
        name,
        login,
        password,
        hostname,
        port,
        ..
    } = account;
    let (password, address) = (password.reveal(), account.address());
    let username = if is_own { DEFAULT } else { login };
    let mut credentials = object(json!({
        "protocol": "redis",
        "hostname": hostname,
        "port": port,
        "username": username,
        "password": password,
        "url": format!("redis://{username}:{password}@{address}"),
    }));
    if !is_own {
        credentials.insert("prefix".to_owned(), format!("{name}:").into());
    }
    credentials
}

fn said(error: &RedisError) -> io::Error {
    let words = match error.detail() {
        Some(detail) => detail.to_owned(),
        None => host::error_chain(error),
    };
    io::Error::other(words)
}
