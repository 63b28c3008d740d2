//! Asks the nodes for their part of a search.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use common::api::logs::{HEART_SEARCH, LogEntry, LogSearch, NodeLogSearch, ROUTER_SEARCH};
use common::id::{ApplicationId, NodeId};
use common::instance::GONE_INSTANCES_KEPT;
use common::node::{Node, Role};
use common::time::Span;
use futures_util::future::ready;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt as _, TryStreamExt as _};
use pacemaker_client::{LogEntries, log_entries};
use reqwest::{Method, RequestBuilder, StatusCode};
use tokio::time::timeout;

use super::InstanceLogs;
use super::merge::{NodeAnswer, merge};
use crate::consensus::peer_requests::REPLICA_LOG_SEARCH;

/// The time in which a node must accept a search. It answers before it begins to read.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(3);
/// The nodes that are asked at the same time.
const CONCURRENCY: usize = 64;
/// The time before and after a request in which output may belong to it: clocks differ, and programs buffer.
const REQUEST_MARGIN: Span = Span::seconds(1);

/// A node's answer, or why there is none, phrased to follow its name.
type Reply = Result<LogEntries, &'static str>;

/// The answers to a search, and what is missing.
#[derive(Default)]
struct Answers {
    received: Vec<NodeAnswer>,
    warnings: Vec<String>,
}

impl InstanceLogs {
    /// The lines that match a search, oldest first.
    pub(crate) fn search(self, application: ApplicationId, search: LogSearch) -> BoxStream<'static, LogEntry> {
        let query = NodeLogSearch { application, search, except: BTreeSet::new() };
        let entries = async move {
            let tail = query.search.tail;
            let answers =
                if query.search.requests { self.query_routers(&query).await } else { self.query_hearts(query).await };
            merge(answers.received, answers.warnings, tail).await
        };
        stream::once(entries).flatten().boxed()
    }

    /// The output at the time of a request, and then the request. If the request reached no instance, this is the
    /// output of all instances of its type. If the request is not found, the error has the warnings, each after a
    /// semicolon.
    pub(crate) async fn around_request(
        self,
        application: ApplicationId,
        id: &str,
    ) -> Result<BoxStream<'static, LogEntry>, String> {
        let lookup = LogSearch { requests: true, grep: Some(format!(" id={id}")), ..LogSearch::default() };
        let mut matches = self.clone().search(application, lookup);
        let mut warnings = String::new();
        let line = loop {
            match matches.next().await {
                Some(LogEntry::Line(line)) => {
                    if line.request.as_ref().is_some_and(|request| request.request_id == id) {
                        break line;
                    }
                }
                Some(LogEntry::Warning { warning }) => warnings.extend(["; ", &warning]),
                None => return Err(warnings),
            }
        };

        let duration_us = line.request.as_ref().map_or(0, |request| request.duration_us);
        let output_search = LogSearch {
            since: Some(line.time.before(Span(duration_us / 1000)).before(REQUEST_MARGIN)),
            until: Some(line.time.after(REQUEST_MARGIN)),
            instance: line.instance,
            instance_type: line.instance_type.clone(),
            ..LogSearch::default()
        };
        let request = stream::once(ready(LogEntry::Line(line)));
        Ok(self.search(application, output_search).chain(request).boxed())
    }

    async fn query_routers(&self, query: &NodeLogSearch) -> Answers {
        let mut answers = Answers::default();
        for (node, reply) in self.query_all(Role::Router, ROUTER_SEARCH.path, query).await {
            let name = node.description.name;
            match reply {
                Ok(entries) => answers.received.push(NodeAnswer::new(name, entries)),
                Err(reason) => answers.warnings.push(format!("{name} {reason}: its requests are missing")),
            }
        }
        answers
    }

    /// Asks all hearts, because the state remembers only the last instances. Copies stand in for hearts that do not
    /// answer or have left the cluster.
    async fn query_hearts(&self, mut query: NodeLogSearch) -> Answers {
        let mut answers = Answers::default();
        for (node, reply) in self.query_all(Role::Heart, HEART_SEARCH.path, &query).await {
            let name = node.description.name;
            match reply {
                Ok(entries) => {
                    query.except.insert(node.id);
                    answers.received.push(NodeAnswer::new(name, entries));
                }
                Err(reason) if self.may_have_run(query.application, node.id) => {
                    let consequence = "only the lines that were copied to another machine are shown";
                    answers.warnings.push(format!("{name} {reason}: {consequence}"));
                }
                Err(_) => {}
            }
        }

        let peer_queries = self.pacemakers.group().others().into_iter().map(async |peer| {
            let request = self.pacemakers.request(&peer, Method::POST, REPLICA_LOG_SEARCH);
            (peer.member, send(request.ok(), &query).await)
        });
        for (member, reply) in futures_util::future::join_all(peer_queries).await {
            let name = format!("the copies on node {member}");
            match reply {
                Ok(entries) => answers.received.push(NodeAnswer::new(name, entries)),
                Err(reason) => answers
                    .warnings
                    .push(format!("node {member} {reason}: its copies of the logs of lost machines are missing")),
            }
        }

        let local_entries = log_entries(self.search_copies(query));
        answers.received.push(NodeAnswer::new("this pacemaker's copies".to_owned(), local_entries));
        answers
    }

    async fn query_all(&self, role: Role, path: &str, query: &NodeLogSearch) -> Vec<(Node, Reply)> {
        let query_node = |node: Node| async move {
            let request = self.nodes.request(&node, Method::POST, path);
            (node, send(request.ok(), query).await)
        };
        stream::iter(self.nodes_with(role)).map(query_node).buffered(CONCURRENCY).collect().await
    }

    /// False if the state shows that the application never had an instance on this node.
    fn may_have_run(&self, application: ApplicationId, node: NodeId) -> bool {
        self.replica.read(|state| {
            let may_have_had_instance = state.applications().get(&application).is_some_and(|application| {
                let gone = &application.gone;
                // The commands of crons leave logs too, and are not among the instances.
                let has_crons = !application.crons.is_empty();
                has_crons || gone.len() >= GONE_INSTANCES_KEPT || gone.iter().any(|instance| instance.node == node)
            });
            may_have_had_instance
                || state
                    .instances()
                    .values()
                    .any(|instance| instance.application == application && instance.node == node)
        })
    }
}

async fn send(request: Option<RequestBuilder>, query: &NodeLogSearch) -> Reply {
    const NO_RESPONSE: &str = "does not answer";
    let request = request.ok_or(NO_RESPONSE)?.json(query);
    let Ok(Ok(response)) = timeout(ACCEPT_TIMEOUT, request.send()).await else {
        return Err(NO_RESPONSE);
    };

    match response.status() {
        StatusCode::OK => Ok(log_entries(response.bytes_stream().map_err(io::Error::other))),
        StatusCode::NOT_FOUND => Err("is still starting"),
        _ => Err("refused the search"),
    }
}
