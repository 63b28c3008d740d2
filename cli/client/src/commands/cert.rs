//! `pm domain cert`: the certificates of hostnames, and the authority that signs them.

mod dns;

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueHint};
use common::api::certificates::{
    ADD, AuthorityRequest, AuthorityView, CertificatesView, LIST, NewAuthority, NewCertificate, NewExternalAccount,
    REMOVE, SET_AUTHORITY,
};
use common::id::HostPattern;
use common::secret::Secret;

use super::login::Secrets;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::system::now;
use crate::terminal::output::{in_future, table, until};
use crate::terminal::text_file::read_pem;
use crate::terminal::value;

#[derive(Debug, Subcommand)]
pub(crate) enum CertVerb {
    /// List the certificates, and why some hostnames have none.
    List,
    /// Choose the authority that signs certificates automatically, for all hostnames.
    Authority(AuthorityArguments),
    /// Let the cluster create DNS records at a provider, for wildcard certificates; or list the zones.
    Dns(dns::DnsArguments),
    /// Use your own certificate for the hostnames that it names.
    Add {
        /// A PEM file with the certificate and its intermediate certificates; `-` is standard input.
        #[arg(value_parser = value::path(), value_hint = ValueHint::FilePath)]
        chain: PathBuf,
        /// A file with the private key [default: the file with the certificate].
        #[arg(long, value_name = "FILE", value_parser = value::path(), value_hint = ValueHint::FilePath)]
        key: Option<PathBuf>,
    },
    /// Stop using a certificate.
    Remove {
        /// One of the certificate's hostnames.
        #[arg(value_parser = value::hostname)]
        hostname: HostPattern,
    },
    /// Print the root certificate that browsers must trust if the cluster signs certificates itself.
    Root,
}

/// Arguments of `pm domain cert authority`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm domain cert authority letsencrypt --email ops@example.com
  pm domain cert authority https://ca.internal/acme/acme/directory --roots ca.pem
  pm domain cert authority cluster      the cluster signs them; browsers must trust `pm domain cert root`
  pm domain cert authority none
By naming an authority, you agree to its terms of service.")]
pub(crate) struct AuthorityArguments {
    /// `letsencrypt`, the URL of another ACME directory, `cluster`, or `none`.
    authority: String,
    /// The contact of the account, which some authorities require. Only `pm notify` warns of certificates that expire.
    #[arg(long, value_name = "ADDRESS")]
    email: Option<String>,
    /// A file with the root certificates of the authority's own server, if they are not publicly trusted.
    #[arg(long, value_name = "FILE", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    roots: Option<PathBuf>,
    /// The port on which your own authority checks hostnames [default: 80].
    #[arg(long, value_name = "PORT", value_parser = value::port)]
    port: Option<u16>,
    /// The ID of your key (EAB) at an authority that signs only for its customers, such as ZeroSSL.
    ///
    /// The key itself is asked for, or read from a line of standard input.
    #[arg(long, value_name = "ID")]
    key_id: Option<String>,
}

/// The ACME directory of Let's Encrypt.
pub(crate) const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

pub(crate) async fn run(connection: &Connection, verb: &CertVerb) -> CommandResult {
    match verb {
        CertVerb::List => {
            let view = fetch_certificates(connection).await?;
            connection.print(&view, describe)
        }
        CertVerb::Root => print_root_certificate(connection, &fetch_certificates(connection).await?),
        CertVerb::Authority(arguments) => set_authority(connection, arguments).await,
        CertVerb::Dns(arguments) => dns::run(connection, arguments).await,
        CertVerb::Add { chain, key } => {
            let text = read_pem(chain)?;
            let certificate = NewCertificate {
                key: Secret::new(key.as_deref().map_or_else(|| Ok(text.clone()), read_pem)?),
                chain: text,
            };
            let action = format!("use the certificate in {}", chain.display());
            let added = connection.change(&ADD, (), &certificate, &action).await?;

            connection.print(&added, |added| {
                format!(
                    "Routers use it for {}. It {}: add the next one before then.",
                    names(added.names.iter()),
                    in_future(added.until)
                )
            })
        }
        CertVerb::Remove { hostname } => {
            connection
                .change(&REMOVE, hostname.clone(), &(), &format!("remove the certificate of `{hostname}`"))
                .await?;
            let empty = serde_json::json!({});
            connection.print(&empty, |_| format!("Removed the certificate of `{hostname}`."))
        }
    }
}

async fn fetch_certificates(connection: &Connection) -> CommandResult<CertificatesView> {
    connection.get(&LIST, (), "list the certificates").await
}

fn print_root_certificate(connection: &Connection, view: &CertificatesView) -> CommandResult {
    let Some(certificate) = view.authority.as_ref().and_then(|authority| authority.certificate.clone()) else {
        let reason = "the cluster does not sign certificates itself";
        let error = CommandError::new(code::NOT_FOUND, "print the root certificate", reason);
        return Err(error.next("`pm domain cert authority cluster` changes that"));
    };
    connection.print(&certificate, String::clone)
}

async fn set_authority(connection: &Connection, arguments: &AuthorityArguments) -> CommandResult {
    let action = "choose the certificate authority";
    let account = |key_id: &String| -> CommandResult<NewExternalAccount> {
        Ok(NewExternalAccount { key_id: key_id.clone(), key: Secrets::new(action).ask(&format!("Key of {key_id}"))? })
    };
    let acme = |directory: &str| -> CommandResult<NewAuthority> {
        Ok(NewAuthority::Acme {
            directory: directory.to_owned(),
            email: arguments.email.clone(),
            roots: arguments.roots.as_deref().map(read_pem).transpose()?,
            port: arguments.port,
            customer: arguments.key_id.as_ref().map(account).transpose()?,
        })
    };

    let authority = match arguments.authority.trim() {
        "none" => None,
        "cluster" => Some(NewAuthority::Cluster {}),
        "letsencrypt" => Some(acme(LETS_ENCRYPT)?),
        url if url.starts_with("https://") => Some(acme(url)?),
        unknown => {
            let reason = format!("`{unknown}` is not an authority");
            let next = "choose letsencrypt, cluster, none, or a URL that begins with https://";
            return Err(CommandError::usage(action, reason).next(next));
        }
    };

    let message = match &authority {
        None => "Certificates are no longer issued automatically. Existing ones work until they expire.",
        Some(NewAuthority::Cluster {}) => {
            "The cluster signs certificates for all hostnames. Browsers must trust the root certificate that \
             `pm domain cert root` prints."
        }
        Some(NewAuthority::Acme { .. }) => {
            "Hostnames that lead to the routers get certificates now, which are renewed in time. \
             `pm domain cert list` shows them."
        }
    };

    let request = AuthorityRequest { authority };
    connection.change(&SET_AUTHORITY, (), &request, action).await?;
    let empty = serde_json::json!({});
    connection.print(&empty, |_| message.to_owned())
}

fn names<'view>(names: impl Iterator<Item = &'view String>) -> String {
    names.map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn describe(view: &CertificatesView) -> String {
    let mut text = match &view.authority {
        None => "Certificates are not issued automatically: choose an authority with `pm domain cert authority`.\n"
            .to_owned(),
        Some(AuthorityView { directory: Some(directory), .. }) => format!("Signed by {directory}\n"),
        Some(_) => "Signed by the cluster itself: browsers must trust the root certificate that \
             `pm domain cert root` prints.\n"
            .to_owned(),
    };

    if !view.certificates.is_empty() {
        let rows = view.certificates.iter().map(|certificate| {
            let next = if certificate.is_renewed { "automatic" } else { "`pm domain cert add`" };
            vec![names(certificate.names.iter()), in_future(certificate.until), next.to_owned()]
        });
        text.push('\n');
        text.push_str(&table(&["HOSTNAMES", "CERTIFICATE", "NEXT"], rows));
    }

    if !view.missing.is_empty() {
        let rows = view.missing.iter().map(|missing| {
            let next = match missing.again {
                Some(again) if now() < again => until(again),
                Some(_) => "soon".to_owned(),
                None => "-".to_owned(),
            };
            vec![missing.name.clone(), next, missing.why.clone()]
        });
        text.push('\n');
        text.push_str(&table(&["WITHOUT", "NEXT ATTEMPT", "WHY"], rows));
    }
    text
}
