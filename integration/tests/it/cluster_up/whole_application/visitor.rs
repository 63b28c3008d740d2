//! Sends numbered orders at a steady pace, and remembers how each has ended.
//!
//! Like a browser that has several addresses for a name, it skips a server that does not accept the connection. It
//! never repeats an order.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use common::time::Timestamp;
use futures_util::future::join_all;
use integration::{Connection, HttpResponse, eventually, lasts};
use node::tls::wall_clock;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::timeout;

const HOST: &str = "shop.test";
/// Several orders fall into the pause of a switchover, and the load is still light.
const ORDER_INTERVAL: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than the shop waits for its services, so that their errors arrive.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval of a load balancer's health checks, and their timeout, as in `packaging/haproxy.cfg`.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The failed checks after which that balancer stops using a router.
const FAILED_CHECKS_MAX: u32 = 2;

#[derive(Clone, Debug)]
pub(super) struct Order {
    pub(super) number: u32,
    pub(super) sent_at: Timestamp,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    InProgress,
    Acknowledged(Timestamp),
    Refused { status: u16, text: String },
    Unanswered(String),
}

impl Order {
    pub(super) fn acknowledged_at(&self) -> Option<Timestamp> {
        match self.outcome {
            Outcome::Acknowledged(at) => Some(at),
            Outcome::InProgress | Outcome::Refused { .. } | Outcome::Unanswered(_) => None,
        }
    }
}

pub(super) struct Visitor {
    routers: watch::Sender<Vec<SocketAddr>>,
    /// The index of an order is its number.
    orders: Arc<watch::Sender<Vec<Order>>>,
}

impl Visitor {
    /// The orders begin with the first call of [`Self::use_routers`].
    pub(super) fn start() -> Self {
        let (routers, current_routers) = watch::channel(Vec::new());
        let orders = Arc::new(watch::Sender::new(Vec::new()));
        tokio::spawn(send_orders(current_routers, Arc::clone(&orders)));
        Self { routers, orders }
    }

    pub(super) fn use_routers(&self, routers: Vec<SocketAddr>) {
        self.routers.send_replace(routers);
    }

    /// Like a load balancer, uses only the routers that pass their health checks from now on.
    pub(super) fn use_healthy_routers(&self, routers: Vec<SocketAddr>) {
        tokio::spawn(check_health(routers, self.routers.clone()));
    }

    /// Waits until this many new orders were acknowledged, and all orders before them have ended. Returns the orders up
    /// to there.
    pub(super) async fn await_orders(&self, count: usize) -> Result<Vec<Order>> {
        let start = self.orders.borrow().len();
        let poll = || {
            let orders = self.orders.borrow();
            let end = (start..orders.len()).filter(|index| orders[*index].acknowledged_at().is_some()).nth(count - 1);
            let ended = end
                .map(|end| &orders[..=end])
                .filter(|orders| orders.iter().all(|order| order.outcome != Outcome::InProgress));
            ready(ended.map(<[Order]>::to_vec))
        };

        eventually("the shop takes orders", poll).await.with_context(|| {
            let orders = self.orders.borrow();
            format!("the last order was {:?}", orders.iter().rfind(|order| order.outcome != Outcome::InProgress))
        })
    }

    /// Reads a page of the shop.
    pub(super) async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let routers = self.routers.borrow().clone();
        let response = request(&routers, &format!("GET {path}")).await?;
        ensure!(response.status == 200, "{path}: {} {}", response.status, response.text());
        Ok(serde_json::from_slice(&response.body)?)
    }
}

async fn check_health(routers: Vec<SocketAddr>, healthy: watch::Sender<Vec<SocketAddr>>) {
    let mut failure_counts = vec![0; routers.len()];
    loop {
        let checks = join_all(routers.iter().map(|router| timeout(CHECK_INTERVAL, is_healthy(*router))));
        let (results, ()) = tokio::join!(checks, lasts(CHECK_INTERVAL));
        for (count, result) in failure_counts.iter_mut().zip(results) {
            *count = if result == Ok(true) { 0 } else { *count + 1 };
        }

        let passing = routers.iter().zip(&failure_counts).filter(|(_, count)| **count < FAILED_CHECKS_MAX);
        healthy.send_replace(passing.map(|(router, _)| *router).collect());
    }
}

async fn is_healthy(router: SocketAddr) -> bool {
    let response = async { Connection::open(router).await?.get("balancer.test", "/healthz").await };
    response.await.is_ok_and(|response| response.status == 200)
}

async fn send_orders(routers: watch::Receiver<Vec<SocketAddr>>, orders: Arc<watch::Sender<Vec<Order>>>) {
    for number in 0..u32::MAX {
        while routers.borrow().is_empty() {
            lasts(ORDER_INTERVAL).await;
        }
        let index = orders.borrow().len();
        let mut addresses = routers.borrow().clone();
        let first = index % addresses.len();
        addresses.rotate_left(first);

        orders.send_modify(|orders| orders.push(Order { number, sent_at: wall_clock(), outcome: Outcome::InProgress }));
        let orders = Arc::clone(&orders);
        tokio::spawn(async move {
            let outcome = match request(&addresses, &format!("POST /orders/{number}")).await {
                Ok(response) if response.status == 200 => Outcome::Acknowledged(wall_clock()),
                Ok(response) => Outcome::Refused { status: response.status, text: response.text() },
                Err(error) => Outcome::Unanswered(format!("{error:#}")),
            };
            orders.send_modify(|orders| orders[index].outcome = outcome);
        });
        lasts(ORDER_INTERVAL).await;
    }
}

/// Sends a request to the first router that accepts the connection. `target` is the method and the path.
async fn request(routers: &[SocketAddr], target: &str) -> Result<HttpResponse> {
    let text = format!("{target} HTTP/1.1\r\nhost: {HOST}\r\ncache-control: no-cache\r\ncontent-length: 0\r\n\r\n");
    for router in routers {
        if let Ok(Ok(mut connection)) = timeout(CONNECT_TIMEOUT, Connection::open(*router)).await {
            return timeout(RESPONSE_TIMEOUT, connection.send(&text)).await.context("no response in time")?;
        }
    }
    bail!("no server accepts connections")
}
