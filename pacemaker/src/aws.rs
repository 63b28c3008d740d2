//! Signed requests to Amazon's APIs and compatible ones, and the XML of their responses.

use std::io;

use common::secret::Secret;
use http::{Method, Request};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequestBody;
use quick_xml::Reader;
use quick_xml::events::Event;

/// A request that is not signed yet.
pub(crate) struct AwsRequest<'a> {
    /// `s3`, `iam` or `route53`.
    pub(crate) service: &'a str,
    pub(crate) region: &'a str,
    pub(crate) method: Method,
    pub(crate) url: String,
    pub(crate) body: String,
    /// The error code that means that nothing needs to be done.
    pub(crate) ignored_code: &'a str,
}

impl AwsRequest<'_> {
    /// Returns the response's body, which is empty if the server refuses with the expected code.
    pub(crate) async fn send(self, client: &reqwest::Client, key_id: &str, secret: &Secret) -> io::Result<String> {
        let credential =
            AwsCredential { key_id: key_id.to_owned(), secret_key: secret.reveal().to_owned(), token: None };
        let mut request = Request::builder().method(self.method.clone()).uri(&self.url);
        if self.service == "iam" {
            request = request.header(http::header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        }

        let body = HttpRequestBody::from(self.body.clone());
        let mut signed = request.body(body).map_err(io::Error::other)?;
        AwsAuthorizer::new(&credential, self.service, self.region)
            .try_authorize(&mut signed, None)
            .map_err(io::Error::other)?;

        let request =
            || client.request(self.method.clone(), &self.url).headers(signed.headers().clone()).body(self.body.clone());
        let to_io_error = |error: reqwest::Error| io::Error::other(host::error_chain(&error.without_url()));
        // Only Route 53 is retried. Not all other requests are safe to repeat: IAM would create a second access key.
        let result = if self.service == "route53" { node::retry::send(request).await } else { request().send().await };
        let response = result.map_err(to_io_error)?;
        let status = response.status();
        let response_text = response.text().await.map_err(to_io_error)?;

        if status.is_success() {
            return Ok(response_text);
        }

        let text = |element| texts(&response_text, element).pop().unwrap_or_default();
        let code = text("Code");
        let reason = text("Message");
        match code.as_str() {
            "" => Err(io::Error::other(format!("the server answered {status}"))),
            code if code == self.ignored_code => Ok(String::new()),
            code => Err(io::Error::other(format!("{code}: {reason}"))),
        }
    }
}

/// The content of all elements of this name in an XML document.
pub(crate) fn texts(document: &str, element: &str) -> Vec<String> {
    let mut reader = Reader::from_str(document);
    let mut contents = Vec::new();

    // Stops at the first error in the document.
    while let Ok(event) = reader.read_event() {
        match event {
            Event::Start(start) if start.local_name().as_ref() == element => {
                let Ok(text) = reader.read_text(start.name()) else {
                    break;
                };
                let text = text.xml10_content();
                let text = quick_xml::escape::unescape(&text).map(|text| text.into_owned());
                contents.extend(text);
            }
            Event::Eof => break,
            _ => {}
        }
    }

    contents
}
