//! Certificates and domains as the API shows them.

use common::api::certificates::{AuthorityView, CertificateView, CertificatesView, MissingCertificate};
use common::api::domains::{DomainSource, DomainView};
use common::id::ApplicationId;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::records::certificates::{Authority, KnownCertificate, Origin};
use pacemaker_core::routes::domains;
use pacemaker_core::routes::hostnames::{cluster_hostnames, current_hostnames, short_hostnames};

use crate::certificates::due::{certified_hostnames, waiting_certificates};
use crate::routes;
use crate::routes::primary_domains::url_update;

/// A certificate that is needed, and overdue for renewal.
pub(crate) struct ExpiringCertificate {
    /// The certificate's hostnames, separated by commas.
    pub(crate) hostnames: String,
    /// The sentence that says when it expires, and what to do.
    pub(crate) sentence: String,
}

/// All certificates, without their keys.
pub fn certificates_view(state: &State, now: Timestamp) -> CertificatesView {
    let certificates = state.certificates();
    let mut views: Vec<CertificateView> = certificates.known.values().map(describe_certificate).collect();
    views.sort_by_key(|view| view.until);

    CertificatesView {
        authority: certificates.authority.as_ref().map(|authority| match authority {
            Authority::Acme(acme) => AuthorityView { directory: Some(acme.directory.clone()), certificate: None },
            Authority::Own(own_ca) => AuthorityView { directory: None, certificate: Some(own_ca.certificate.clone()) },
        }),
        certificates: views,
        missing: missing_certificates(state, now),
    }
}

/// Hostnames that wait for a certificate, and the authority if the cluster has no account there.
fn missing_certificates(state: &State, now: Timestamp) -> Vec<MissingCertificate> {
    let certificates = state.certificates();
    let authority = certificates.authority.as_ref().map(Authority::name);
    let hostnames = certified_hostnames(state);

    let failed = certificates
        .failures
        .iter()
        .filter(|(name, _)| hostnames.contains(*name) || authority.as_ref() == Some(*name))
        .map(|(name, failure)| MissingCertificate {
            name: name.clone(),
            why: failure.why.clone(),
            again: Some(failure.again),
            limited_since: failure.limited_since,
        });
    let waiting = waiting_certificates(state, now)
        .into_iter()
        .filter(|hostname| !certificates.failures.contains_key(&hostname.name))
        .map(|hostname| MissingCertificate {
            name: hostname.name,
            why: hostname.reason.to_owned(),
            again: hostname.until,
            limited_since: None,
        });

    failed.chain(waiting).collect()
}

/// What people must do before certificates expire, one sentence each.
pub fn problems_of_certificates(state: &State, now: Timestamp) -> Vec<String> {
    expiring_certificates(state, now).into_iter().map(|certificate| certificate.sentence).collect()
}

/// The sentences of `problems_of_certificates`, each paired with the hostnames of its certificate.
pub(crate) fn expiring_certificates(state: &State, now: Timestamp) -> Vec<ExpiringCertificate> {
    let hostnames = certified_hostnames(state);
    let is_needed = |certificate: &KnownCertificate| hostnames.iter().any(|name| certificate.covers(name));

    state
        .certificates()
        .in_use()
        .iter()
        .filter(|(.., certificate)| is_overdue(certificate, now) && is_needed(certificate))
        .map(|(_, names, certificate)| {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            let failure = names.iter().find_map(|name| state.certificates().failures.get(*name));
            let advice = match (failure, certificate.origin) {
                (Some(failure), _) => format!("there is no new one: {}", failure.why),
                (None, Origin::Administrator) => "`pm domain cert add` adds a new one".to_owned(),
                (None, Origin::Authority) => "`pm domain cert authority` chooses who signs the next one".to_owned(),
            };

            let names = names.join(", ");
            let until = certificate.until;
            let sentence = format!("The certificate of {names} expires at {until}, and {advice}.");
            ExpiringCertificate { hostnames: names, sentence }
        })
        .collect()
}

/// The domains of an application's current version, or of its newest if none is current.
pub fn domains_view(state: &State, application: ApplicationId) -> Option<Vec<DomainView>> {
    let application = state.applications().get(&application)?;
    let Some(version) = application.current_or_newest() else {
        return Some(Vec::new());
    };

    let by_name = state.certificates().by_name();
    let served = version.types().filter(|spec| spec.is_public()).flat_map(|spec| {
        // The generated hostnames come first, one for each hostname of the cluster, or two in a preview.
        let short = short_hostnames(state, application, &spec.name).count();
        let by_name = &by_name;
        current_hostnames(state, application, version, spec).into_iter().enumerate().map(move |(position, name)| {
            let source = if spec.hostnames.iter().any(|hostname| hostname.as_str() == name) {
                DomainSource::Manifest
            } else if position < cluster_hostnames(state).count().saturating_add(short) {
                DomainSource::Cluster
            } else {
                DomainSource::Added
            };
            let certificate = by_name.of(&name);
            let failure = state.certificates().failures.get(&name);
            let is_primary = application.rules.primary_domains.iter().any(|primary| primary.as_str() == name);

            DomainView {
                is_primary,
                needs: if is_primary { url_update(application, &name) } else { None },
                instance_type: spec.name.clone(),
                source,
                certified_until: certificate.map(|best| best.certificate.until),
                failure: failure.map(|failure| failure.why.clone()),
                is_unanswered: false,
                redirect_to: domains::redirect_of(application, &name),
                name,
            }
        })
    });

    let unserved = routes::unserved_domains(application, version).map(|(name, type_name)| DomainView {
        name: name.to_string(),
        instance_type: type_name.clone(),
        source: DomainSource::Added,
        certified_until: None,
        failure: Some(format!("no instance type answers: release {} has no type `{type_name}`", version.number)),
        is_unanswered: true,
        is_primary: false,
        needs: None,
        redirect_to: domains::redirect_of(application, name.as_str()),
    });

    Some(served.chain(unserved).collect())
}

/// How long before the expiry of a certificate people are reminded to replace it.
const WARN_BEFORE: Span = Span::seconds(14 * 24 * 3600);

/// True if a newer certificate is overdue: the authority's are replaced after two thirds of their life.
fn is_overdue(certificate: &KnownCertificate, now: Timestamp) -> bool {
    let lifetime = certificate.until.since(certificate.from);
    let before = match certificate.origin {
        Origin::Administrator => WARN_BEFORE,
        Origin::Authority => Span(lifetime.0 / 6),
    };
    now.after(before) >= certificate.until
}

/// The certificate without its key.
pub fn describe_certificate(certificate: &KnownCertificate) -> CertificateView {
    CertificateView {
        names: certificate.names.clone(),
        until: certificate.until,
        is_renewed: certificate.origin == Origin::Authority,
    }
}
