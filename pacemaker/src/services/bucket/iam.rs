//! A server that speaks S3, and creates accounts through the interface that Amazon calls IAM. Amazon has a separate
//! address for IAM; Ceph and SeaweedFS use the address of their buckets.

use std::io;
use std::time::Duration;

use common::secret::Secret;
use http::Method;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::{ClientOptions, RetryConfig};
use reqwest::Url;

use crate::aws::{AwsRequest, texts};

/// The region for servers that have none.
pub(crate) const REGION: &str = "us-east-1";
/// Amazon's clouds, which are separate from each other. The last is the standard cloud.
const AMAZON_CLOUDS: [Cloud; 3] = [
    Cloud {
        regions: "cn-",
        domain: ".amazonaws.com.cn",
        resources: "aws-cn",
        accounts: "https://iam.cn-north-1.amazonaws.com.cn",
        accounts_region: "cn-north-1",
    },
    Cloud {
        regions: "us-gov-",
        domain: ".amazonaws.com",
        resources: "aws-us-gov",
        accounts: "https://iam.us-gov.amazonaws.com",
        accounts_region: "us-gov-west-1",
    },
    Cloud {
        regions: "",
        domain: ".amazonaws.com",
        resources: "aws",
        accounts: "https://iam.amazonaws.com",
        accounts_region: REGION,
    },
];
const HTTPS_PORT: u16 = 443;
/// The XML namespace of S3's documents.
const XML_NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
/// The version of the IAM interface.
const IAM_API_VERSION: &str = "2010-05-08";
/// How long a server may be silent before it is considered gone.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// One of Amazon's clouds ("partitions").
#[derive(Debug)]
struct Cloud {
    /// The beginning of the names of its regions.
    regions: &'static str,
    /// The end of its servers' hostnames.
    domain: &'static str,
    /// The cloud's name in policies, as in `arn:aws:s3:::bucket`.
    resources: &'static str,
    /// The address that creates accounts, and the region for which such requests are signed.
    accounts: &'static str,
    accounts_region: &'static str,
}

/// A key of an account.
#[derive(Clone, Debug)]
pub(crate) struct Key {
    pub(crate) id: String,
    secret: Secret,
}

/// The server, and the key of the account that creates other accounts there.
#[derive(Debug)]
pub(crate) struct Server {
    /// `https://s3.example.com`.
    pub(crate) endpoint: String,
    pub(crate) region: String,
    /// The Amazon cloud that the server belongs to, or `None` for other providers.
    cloud: Option<&'static Cloud>,
    key: Key,
    client: reqwest::Client,
}

impl Key {
    pub(crate) fn new(id: String, secret: String) -> Self {
        let secret = Secret::new(secret);
        Self { id, secret }
    }

    pub(crate) fn secret(&self) -> &str {
        self.secret.reveal()
    }
}

impl Server {
    /// The server at a host. The host begins with `http://` if the connection is not encrypted.
    pub(crate) fn new(host: &str, port: u16, key: Key) -> io::Result<Self> {
        let (scheme, host) = host.split_once("://").unwrap_or(("https", host));
        let host = host.trim_end_matches('/');
        let endpoint = match port {
            HTTPS_PORT => format!("{scheme}://{host}"),
            port => format!("{scheme}://{host}:{port}"),
        };
        crate::storage::s3_endpoint::parse_endpoint(&endpoint).map_err(io::Error::other)?;

        let (cloud, region) = region(host);
        Ok(Self {
            endpoint,
            region: region.to_owned(),
            cloud,
            key,
            client: node::http::builder().timeout(READ_TIMEOUT).build().map_err(io::Error::other)?,
        })
    }

    /// The name of a bucket in policies.
    pub(crate) fn resource(&self, bucket: &str) -> String {
        let cloud = self.cloud.map_or("aws", |cloud| cloud.resources);
        format!("arn:{cloud}:s3:::{bucket}")
    }

    /// The key of the account that creates other accounts.
    pub(crate) fn key(&self) -> &Key {
        &self.key
    }

    /// Opens a bucket with this key.
    pub(crate) fn open(&self, bucket: &str, key: &Key) -> io::Result<AmazonS3> {
        let options =
            ClientOptions::new().with_timeout(READ_TIMEOUT).with_allow_http(self.endpoint.starts_with("http://"));
        let builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_endpoint(&self.endpoint)
            .with_region(&self.region)
            .with_access_key_id(&key.id)
            .with_secret_access_key(key.secret())
            .with_client_options(options)
            .with_retry(RetryConfig { retry_timeout: READ_TIMEOUT, ..RetryConfig::default() });
        builder.build().map_err(io::Error::other)
    }

    /// Checks whether the server creates accounts.
    pub(crate) async fn check(&self) -> io::Result<()> {
        self.send_bucket_request(Method::GET, "", String::new(), "").await?;
        self.send_account_request("ListUsers", &[("MaxItems", "1")], "").await.map_err(|error| {
            io::Error::other(format!("the server has buckets, but cannot create accounts: {error}"))
        })?;
        Ok(())
    }

    /// Creates a bucket unless it exists: in us-east-1, creating it again would reset its access control list.
    pub(crate) async fn create_bucket(&self, name: &str) -> io::Result<()> {
        let exists = self.send_bucket_request(Method::HEAD, name, String::new(), "").await.is_ok();
        if exists {
            return Ok(());
        }

        let body = match self.region.as_str() {
            REGION => String::new(),
            region => format!(
                "<CreateBucketConfiguration \
                 xmlns=\"{XML_NAMESPACE}\"><LocationConstraint>{region}</LocationConstraint></CreateBucketConfiguration>"
            ),
        };
        self.send_bucket_request(Method::PUT, name, body, "BucketAlreadyOwnedByYou").await.map(drop)
    }

    pub(crate) async fn remove_bucket(&self, name: &str) -> io::Result<()> {
        self.send_bucket_request(Method::DELETE, name, String::new(), "NoSuchBucket").await.map(drop)
    }

    pub(crate) async fn create_account(&self, name: &str) -> io::Result<()> {
        self.send_account_request("CreateUser", &[("UserName", name)], "EntityAlreadyExists").await.map(drop)
    }

    /// Gives an account the rights in a policy, and no others.
    pub(crate) async fn allow(&self, name: &str, policy: &str, document: &str) -> io::Result<()> {
        let params = [("UserName", name), ("PolicyName", policy), ("PolicyDocument", document)];
        self.send_account_request("PutUserPolicy", &params, "").await.map(drop)
    }

    /// The IDs of an account's keys; empty if the account does not exist.
    pub(crate) async fn keys(&self, name: &str) -> io::Result<Vec<String>> {
        let response = self.send_account_request("ListAccessKeys", &[("UserName", name)], "NoSuchEntity").await?;
        Ok(texts(&response, "AccessKeyId"))
    }

    pub(crate) async fn create_key(&self, name: &str) -> io::Result<Key> {
        let response = self.send_account_request("CreateAccessKey", &[("UserName", name)], "").await?;
        let text = |element| texts(&response, element).pop();
        let (id, secret) = text("AccessKeyId")
            .zip(text("SecretAccessKey"))
            .ok_or_else(|| io::Error::other("the server returned an empty key"))?;
        Ok(Key::new(id, secret))
    }

    pub(crate) async fn remove_key(&self, name: &str, id: &str) -> io::Result<()> {
        let params = [("UserName", name), ("AccessKeyId", id)];
        self.send_account_request("DeleteAccessKey", &params, "NoSuchEntity").await.map(drop)
    }

    /// Deletes an account, if it exists, with its keys and this policy.
    pub(crate) async fn remove_account(&self, name: &str, policy: &str) -> io::Result<()> {
        for id in self.keys(name).await? {
            self.remove_key(name, &id).await?;
        }

        let params = [("UserName", name), ("PolicyName", policy)];
        self.send_account_request("DeleteUserPolicy", &params, "NoSuchEntity").await?;
        self.send_account_request("DeleteUser", &[("UserName", name)], "NoSuchEntity").await.map(drop)
    }

    async fn send_bucket_request(
        &self,
        method: Method,
        name: &str,
        body: String,
        ignored_code: &str,
    ) -> io::Result<String> {
        let request = AwsRequest {
            service: "s3",
            region: &self.region,
            method,
            url: format!("{}/{name}", self.endpoint),
            body,
            ignored_code,
        };
        self.send(request).await
    }

    async fn send_account_request(
        &self,
        action: &str,
        parameters: &[(&str, &str)],
        ignored_code: &str,
    ) -> io::Result<String> {
        let (url, region) = match self.cloud {
            Some(cloud) => (cloud.accounts, cloud.accounts_region),
            None => (&*self.endpoint, &*self.region),
        };
        let common_params = [("Action", action), ("Version", IAM_API_VERSION)];
        let form = Url::parse_with_params(url, common_params.iter().chain(parameters)).map_err(io::Error::other)?;

        let request = AwsRequest {
            service: "iam",
            region,
            method: Method::POST,
            url: format!("{url}/"),
            body: form.query().unwrap_or_default().to_owned(),
            ignored_code,
        };
        self.send(request).await
    }

    async fn send(&self, request: AwsRequest<'_>) -> io::Result<String> {
        request.send(&self.client, &self.key.id, &self.key.secret).await
    }
}

/// The region in a hostname and its cloud: `eu-central-1` for `s3.eu-central-1.amazonaws.com`.
fn region(host: &str) -> (Option<&'static Cloud>, &str) {
    let cloud_and_region = AMAZON_CLOUDS.iter().find_map(|cloud| {
        let host = host.strip_suffix(cloud.domain)?;
        let region = host.strip_prefix("s3").unwrap_or_default().trim_start_matches(['.', '-']);
        region.starts_with(cloud.regions).then_some((cloud, region))
    });

    match cloud_and_region {
        Some((cloud, "")) => (Some(cloud), REGION),
        Some((cloud, region)) => (Some(cloud), region),
        None => (None, REGION),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn region_is_parsed_from_amazon_hostnames() {
        for (host, expected_region, expected_cloud) in [
            ("s3.eu-central-1.amazonaws.com", "eu-central-1", Some("aws")),
            ("s3-eu-west-1.amazonaws.com", "eu-west-1", Some("aws")),
            ("s3.amazonaws.com", REGION, Some("aws")),
            ("s3.cn-north-1.amazonaws.com.cn", "cn-north-1", Some("aws-cn")),
            ("s3.us-gov-east-1.amazonaws.com", "us-gov-east-1", Some("aws-us-gov")),
            ("s3.example.com", REGION, None),
        ] {
            let (cloud, region) = region(host);
            let cloud = cloud.map(|cloud| cloud.resources);
            assert_eq!((region, cloud), (expected_region, expected_cloud), "{host}");
        }
    }

    #[test]
    fn response_values_are_found_by_element_name() {
        let response =
            "<?xml version=\"1.0\"?><A xmlns=\"urn:a\"><Key><Id>one</Id></Key><Key><Id>t&amp;wo</Id></Key></A>";
        assert_eq!(texts(response, "Id"), ["one", "t&wo"]);
        assert_eq!(texts("no <XML", "Id"), Vec::<String>::new());
    }
}
