//! `paasmaker.service.redis`: an account on a Redis server that can only reach keys with its own prefix, or a whole
//! server that no other application uses.

mod beside;
mod transfer;
mod wire;

use std::io::{self, BufReader};

use async_trait::async_trait;
use common::manifest::service;
use serde_json::{Map, Value, json};

use self::wire::Wire;
use super::account::{Account, object};
use super::beside::{DataBeside, Swap};
use super::transfer::{Content, ImportTarget, reading, writing};
use super::{Checked, Made, Provider, ServiceRequest, greeted};
use crate::consensus::thread::spawn_blocking;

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
        let is_own = order.is_own;
        waiting(order, move |wire, account| {
            let password = format!(">{}", account.password.reveal());
            if is_own {
                // Old clients also know this account, which may have several passwords.
                change_accounts(wire, &["SETUSER", DEFAULT, &password])?;
            } else {
                let [keys, channels] = ['~', '&'].map(|sign| format!("{sign}{}:*", account.name));
                let user = ["SETUSER", &account.login, "reset", "on", &password];
                change_accounts(wire, &[&user[..], &[&keys, &channels], &RIGHTS].concat())?;
            }
            Ok(credentials(account, is_own))
        })
        .await
    }

    async fn remove(&self, order: ServiceRequest) -> io::Result<()> {
        let prefix = prefix(&order)?;
        waiting(order, move |wire, account| {
            delete_accounts(wire, account.logins())?;
            transfer::empty(wire, &prefix)?;
            transfer::empty(wire, &beside::prefix(account))
        })
        .await
    }

    async fn retire(&self, order: ServiceRequest) -> io::Result<()> {
        let (is_own, administrator) = (order.is_own, order.administrators_password()?);
        waiting(order, move |wire, account| {
            if !is_own {
                return delete_accounts(wire, account.former());
            }
            let [first, second] =
                [&administrator, &account.password].map(|one| format!(">{}", one.reveal()));
            change_accounts(wire, &["SETUSER", DEFAULT, "resetpass", &first, &second])
        })
        .await
    }

    async fn export(&self, order: ServiceRequest, data: Option<DataBeside>) -> io::Result<Content> {
        Ok(writing(move |out| {
            let account = Account::of(&order)?;
            let (prefix, hidden) = match data {
                Some(data) => (format!("{}:", beside::name(&account, data)), None),
                None => (prefix(&order)?, Some(beside::prefix(&account))),
            };
            transfer::export(&mut wire(&order)?, &prefix, hidden.as_deref(), out)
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
        let offer = order.offer()?.clone();
        let checking = spawn_blocking(move || {
            let mut wire = wire(&order)?;
            save_accounts(&mut wire)?;
            wire.info(b"server")
        });
        let told = greeted(&offer, checking).await???;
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
async fn waiting<T: Send + 'static>(
    order: ServiceRequest,
    talk: impl FnOnce(&mut Wire, &Account) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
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

/// Sends an `ACL` command, and stores its result.
fn change_accounts(wire: &mut Wire, arguments: &[&str]) -> io::Result<()> {
    let command = ["ACL"].iter().chain(arguments).map(|word| word.as_bytes());
    wire.ask(&command.collect::<Vec<_>>())?;
    save_accounts(wire)
}

fn delete_accounts(wire: &mut Wire, logins: impl IntoIterator<Item = String>) -> io::Result<()> {
    for login in logins {
        wire.ask(&[b"ACL", b"DELUSER", login.as_bytes()])?;
    }
    save_accounts(wire)
}

/// Makes the server store its accounts for its next start.
fn save_accounts(wire: &mut Wire) -> io::Result<()> {
    let saved = wire.ask(&[b"ACL", b"SAVE"]);
    saved.or_else(|_| wire.ask(&[b"CONFIG", b"REWRITE"])).map_err(|error| {
        io::Error::other(format!(
            "the server would lose its accounts at its next start ({error}): start it with an `aclfile`, or with a configuration file that it can write"
        ))
    })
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
