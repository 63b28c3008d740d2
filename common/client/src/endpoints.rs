//! Calls any endpoint of [`common::api`], which declares its path, types and action.
//!
//! Use these methods directly, unless an endpoint has many callers: then it has a method of its own in [`Client`].

use std::io;

use bytes::Bytes;
use common::api::comparison::{CONFIRMS_HEADER, Consent, DryRun, dry_run_path};
use common::api::{Endpoint, Form, IDEMPOTENCY_KEY, Json, Names, NoQuery, Watch, WatchQuery};
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use reqwest::{Body, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use crate::transport::{RetryPolicy, accept, method, read_json};
use crate::{Client, Error};

/// The type of the answer to a change.
pub trait ResponseForm: Form {
    /// Reads the answer to `action`.
    fn read(action: &'static str, response: Response) -> impl Future<Output = Result<Self::Value, Error>> + Send;
}

impl ResponseForm for () {
    async fn read(_: &'static str, _: Response) -> Result<(), Error> {
        Ok(())
    }
}

impl<T: DeserializeOwned> ResponseForm for Json<T> {
    async fn read(action: &'static str, response: Response) -> Result<T, Error> {
        read_json(action, response).await
    }
}

impl Client {
    /// Reads from an endpoint.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn get<P, Q, A>(&self, endpoint: &Endpoint<P, Q, (), Json<A>>, names: P, query: &Q) -> Result<A, Error>
    where
        P: Names + Send,
        Q: Serialize + Sync,
        A: DeserializeOwned,
    {
        let path = endpoint.path_to(&names);
        self.transport.get(endpoint.action, &path, query).await
    }

    /// Waits for something newer than the generation in the query; `None` if there is nothing in time.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn watch<P, A>(
        &self,
        endpoint: &Endpoint<P, WatchQuery, (), Watch<A>>,
        names: P,
        query: WatchQuery,
    ) -> Result<Option<A>, Error>
    where
        P: Names + Send,
        A: DeserializeOwned,
    {
        let path = endpoint.path_to(&names);
        self.transport.watch(endpoint.action, &path, &query).await
    }

    /// Asks what a change would do, without making it.
    ///
    /// # Errors
    /// See [`Error`]. Pacemakers without dry runs do not know the path.
    pub async fn dry_run<P, B: Form<Value: Serialize + Sync>, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        path: &str,
        body: &B::Value,
    ) -> Result<DryRun, Error> {
        let response = self.transport.change(endpoint, &dry_run_path(path), body, None).await?;
        read_json(endpoint.action, response).await
    }

    /// Sends a change. Repeating it with the same `key` has no further effect.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn change<P, B, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        body: &B::Value,
        key: Option<&str>,
    ) -> Result<A::Value, Error>
    where
        P: Names + Send,
        B: Form<Value: Serialize + Sync>,
        A: ResponseForm,
    {
        let response = self.transport.change(endpoint, &endpoint.path_to(&names), body, key).await?;
        A::read(endpoint.action, response).await
    }

    /// Like [`Self::change`], with the consent of the user to its warnings.
    ///
    /// # Errors
    /// See [`Error`]. The change is refused if the consent does not cover its effects.
    pub async fn change_with_consent<P, B, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        body: &B::Value,
        key: &str,
        consent: &Consent,
    ) -> Result<A::Value, Error>
    where
        P: Names + Send,
        B: Form<Value: Serialize + Sync>,
        A: ResponseForm,
    {
        let mut headers = vec![(IDEMPOTENCY_KEY, key)];
        headers.extend(consent.header().map(|value| (CONFIRMS_HEADER, value)));
        let response = self.transport.change_with_headers(endpoint, &endpoint.path_to(&names), body, &headers).await?;
        A::read(endpoint.action, response).await
    }
}

/// A body that is sent as it is produced.
pub type Input = BoxStream<'static, io::Result<Bytes>>;

impl Client {
    /// Sends a stream of bytes, and returns the stream that comes back.
    ///
    /// # Errors
    /// See [`Error`]; an error that occurs later ends the stream.
    pub async fn stream<P, B, A>(
        &self,
        endpoint: &Endpoint<P, NoQuery, B, A>,
        names: P,
        input: Option<Input>,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<P, B, A>, Error>
    where
        P: Names + Send,
    {
        self.stream_at(endpoint, endpoint.path_to(&names), input).await
    }

    /// Like [`Self::stream`], for a path that may end with a query.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn stream_at<P, Q, B, A>(
        &self,
        endpoint: &Endpoint<P, Q, B, A>,
        path: String,
        input: Option<Input>,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + use<P, Q, B, A>, Error> {
        let action = endpoint.action;
        let method = method(endpoint);
        let response = match input {
            Some(input) => {
                let (body, mut input_error) = body_of(input);
                let sent = self.transport.send_input(action, method, &path, body).await;
                sent.map_err(|error| input_error.try_recv().map_or(error, |source| Error::Input { action, source }))?
            }
            None => self.transport.send(action, method, &path, RetryPolicy::OneRound, |request| request).await?,
        };

        let response = accept(action, response).await?;
        Ok(response.bytes_stream().map(move |chunk| chunk.map_err(|source| Error::broken(action, source))))
    }
}

/// The body for a stream, and the stream's own error, which the request would report like a lost connection.
fn body_of(input: Input) -> (Body, mpsc::Receiver<io::Error>) {
    let (sender, errors) = mpsc::channel(1);
    let body = Body::wrap_stream(input.map_err(move |error| {
        let kind = error.kind();
        // This fails if the response has already begun.
        sender.try_send(error).unwrap_or_default();
        io::Error::from(kind)
    }));
    (body, errors)
}
