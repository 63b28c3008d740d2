//! Certificates in the state, with sealed keys, and for routers, with open keys.

use common::certificate::{Certificate, Certificates};
use common::id::Generation;
use common::secret::Secret;
use pacemaker_core::State;
use pacemaker_core::records::certificates::{Authority, ExternalAccount, KnownCertificate, Origin};
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::certificates::for_routers::missing_at_router;
use pacemaker_views::changes::Watcher;

use super::pem::ParsedCertificate;
use crate::auth::sealing::{OpenError, Sealer};

/// The name under which keys of certificates are sealed.
pub(super) const KEY_SEAL_NAME: &str = "PM_CERTIFICATE";
/// The name under which a customer's key is sealed.
const EAB_KEY: &str = "PM_ACME_CUSTOMER";

/// A certificate for the state. If there is no signer, it comes from an administrator.
pub(crate) fn seal_certificate(
    sealer: &Sealer,
    certificate: ParsedCertificate,
    signer: Option<String>,
) -> KnownCertificate {
    KnownCertificate {
        names: certificate.names,
        chain: certificate.chain,
        key: sealer.seal(KEY_SEAL_NAME, certificate.key.reveal()),
        from: certificate.from,
        until: certificate.until,
        origin: match signer {
            Some(_) => Origin::Authority,
            None => Origin::Administrator,
        },
        signer,
        is_due_early: false,
    }
}

/// Seals the key of the cluster's own authority.
pub(crate) fn seal_key(sealer: &Sealer, key: &Secret) -> Sealed {
    sealer.seal(KEY_SEAL_NAME, key.reveal())
}

/// Seals the key of an authority's customer.
pub(crate) fn seal_eab_key(sealer: &Sealer, key: &Secret) -> Sealed {
    sealer.seal(EAB_KEY, key.reveal())
}

/// Decrypts the external account binding (EAB) key, which identifies the customer to the certificate authority.
pub(super) fn open_eab_key(sealer: &Sealer, external: &ExternalAccount) -> Result<Secret, OpenError> {
    sealer.open(EAB_KEY, &external.key.0).map(Secret::new)
}

/// The generation of what routers get. It is never 0, so that a router has the key for passwords from its start, and
/// not only after the first rule that needs it. No certificate can have changed in the first entry of the log.
pub(crate) fn generation_for_routers(state: &State) -> Generation {
    let first = if state.cluster().is_some() { Generation(1) } else { Generation(0) };
    state.certificates().generation.max(first)
}

/// The certificates that a router lacks, with open keys.
pub(crate) fn for_routers(state: &State, sealer: &Sealer, router: Watcher) -> Certificates {
    let certificates = state.certificates();
    let account = match &certificates.authority {
        Some(Authority::Acme(acme)) => acme.account.as_ref(),
        Some(Authority::Own(_)) | None => None,
    };

    let open = |(number, names, certificate): (_, _, &KnownCertificate)| match sealer
        .open(KEY_SEAL_NAME, &certificate.key.0)
    {
        Ok(key) => Some(Certificate { number, names, chain: certificate.chain.clone(), key: Secret::new(key) }.into()),
        Err(error) => {
            tracing::error!(
                names = ?certificate.names,
                %error,
                "could not open the key of a certificate: routers do not get it"
            );
            None
        }
    };

    let missing = missing_at_router(state, router);
    Certificates {
        continuity: missing.continuity,
        checksum: missing.checksum,
        generation: generation_for_routers(state),
        tickets: sealer.router_secret(),
        thumbprint: account.map(|account| account.thumbprint.clone()),
        certificates: missing.certificates.into_iter().filter_map(open).collect(),
    }
}
