//! Automatic certificates: from `pm domain add` to a page that a browser opens without complaint.

pub(crate) mod authority;
mod browser;
pub(crate) mod dns;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result, ensure};
use common::api::certificates::CertificatesView;
use common::time::Timestamp;
use integration::{DevOptions, DevProcess, eventually};
use reqwest::{Certificate, Client, Url};
use testing::{need, require};
use tokio_util::sync::CancellationToken;

use self::authority::Authority;

const SHOP: &str = "shop.example.test";
const ANY: &str = "*.shops.example.test";
/// How long the authority's certificates live, in seconds. Each is renewed while the test runs.
const LIFE_SECONDS: u64 = 30;

/// A client that checks hostnames as a browser does, and trusts only this root.
fn client(root: &str, address: SocketAddr) -> Result<Client> {
    let root = Certificate::from_pem(root.as_bytes())?;
    Ok(Client::builder()
        .no_proxy()
        .resolve(SHOP, address)
        .resolve("one.shops.example.test", address)
        .pool_max_idle_per_host(0)
        .tls_certs_only([root])
        .build()?)
}

/// When the certificate for this name expires, if the cluster has one.
async fn certificate_expiry(cluster: &DevProcess, name: &str) -> Result<Option<Timestamp>> {
    let view: CertificatesView = cluster.pm(&["cert", "list", "--format", "json"]).await?.success()?.json()?;
    let certificate = view.certificates.into_iter().find(|certificate| certificate.names.contains(name));
    Ok(certificate.map(|certificate| certificate.until))
}

#[tokio::test]
async fn acme_client_follows_redirects_and_renewal_and_retry_hints() -> Result<()> {
    const LIMITED: &str = "limited.example.test";
    require(&[need::ROOT, need::PEBBLE]);
    let options = DevOptions {
        https: true,
        hosts: vec![SHOP.to_owned(), LIMITED.to_owned()],
        deploy: Some(Path::new(env!("CARGO_MANIFEST_DIR")).join("../manifests/hello")),
        ..DevOptions::default()
    };
    let cluster = DevProcess::start_with(options).await?;
    let authority = Authority::start_with_proxies(&cluster).await?;
    eventually("the sample runs", || async { cluster.application("hello").await.ok()?.current }).await?;
    authority.is_used_by(&cluster).await?;

    for domain in [SHOP, LIMITED] {
        cluster.pm(&["domain", "add", "hello", domain]).await?.success()?;
    }

    eventually("a certificate for 90 days is replaced", || async { authority.saw_replacement().then_some(()) }).await?;
    let next_attempt = eventually("the limit is recorded", || async {
        let view: CertificatesView = cluster.pm(&["cert", "list", "--format", "json"]).await.ok()?.json().ok()?;
        view.missing
            .into_iter()
            .find(|missing| missing.name == LIMITED && missing.why.contains("too many"))
            .filter(|missing| missing.limited_since.is_some())?
            .again
    });
    let delay = next_attempt.await?.since(node::tls::wall_clock());
    assert!((500_000..=600_000).contains(&delay.0), "{delay:?}");
    cluster.mark_passed();
    Ok(())
}

/// People who open the page again and again, each time with a new connection.
struct Visitors {
    answered: Arc<AtomicU64>,
    stop: CancellationToken,
    visiting: tokio::task::JoinHandle<Result<()>>,
}

impl Visitors {
    fn start(client: Client, url: Url) -> Self {
        let answered = Arc::new(AtomicU64::new(0));
        let stop = CancellationToken::new();
        let count = Arc::clone(&answered);
        let is_done = stop.clone();
        let visiting = tokio::spawn(async move {
            while !is_done.is_cancelled() {
                let page = client.get(url.clone()).send().await?;
                ensure!(page.status() == 200, "{page:?}");
                count.fetch_add(1, Ordering::Relaxed);
            }
            Ok(())
        });
        Self { answered, stop, visiting }
    }

    fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    async fn stop(self) -> Result<()> {
        self.stop.cancel();
        self.visiting.await?
    }
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn domains_get_trusted_certificates_that_are_renewed_before_expiry() -> Result<()> {
        let hosts = vec![SHOP.to_owned(), "any.shops.example.test".to_owned()];
        require(&[need::ROOT, need::PEBBLE, need::CHROMIUM, need::CERTUTIL]);
        let hello = Path::new(env!("CARGO_MANIFEST_DIR")).join("../manifests/hello");
        let options = DevOptions { https: true, hosts, deploy: Some(hello), ..DevOptions::default() };
        let cluster = DevProcess::start_with(options).await?;
        let authority = Authority::start(&cluster, LIFE_SECONDS).await?;
        eventually("the sample is there", || async { cluster.application("hello").await.ok() }).await?;

        // Set the authority first, or the cluster itself would sign the certificates of the new domains.
        authority.is_used_by(&cluster).await?;
        for domain in [SHOP, ANY] {
            cluster.pm(&["domain", "add", "hello", domain]).await?.success()?;
        }
        for name in [SHOP, ANY] {
            let is_issued = || async { certificate_expiry(&cluster, name).await.ok().flatten() };
            eventually("a domain has a certificate", is_issued).await?;
        }

        let https = cluster.https()?;
        let client = client(&authority.root().await?, https)?;
        let url = |name: &str| Url::parse(&format!("https://{name}:{}/", https.port()));
        let page = client.get(url("one.shops.example.test")?).send().await?;
        ensure!(page.status() == 200, "{page:?}");
        browser::opens(&authority.root().await?, url(SHOP)?, "Hello.").await?;

        let first_expiry = certificate_expiry(&cluster, SHOP).await?.context("it has one")?;
        let load = Visitors::start(client, url(SHOP)?);
        let is_renewed = || async {
            let current_expiry = certificate_expiry(&cluster, SHOP).await.ok()??;
            (current_expiry > first_expiry).then_some(())
        };
        eventually("the certificate is renewed", is_renewed).await?;

        let so_far = load.answered();
        let progresses = || async { (load.answered() > so_far + 20).then_some(()) };
        eventually("visitors are served with the new one", progresses).await?;
        load.stop().await?;
        cluster.mark_passed();
        Ok(())
    }
}
