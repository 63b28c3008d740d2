//! Certificates and domains as the API shows them.

use common::api::certificates::{AuthorityView, CertificateView, CertificatesView, MissingCertificate};
use common::api::domains::{DomainSource, DomainView};
use common::id::ApplicationId;
use common::time::{Span, Timestamp};

use crate::records::certificates::{Authority, KnownCertificate, Origin};
use crate::state::State;

impl State {
    /// All certificates, without their keys.
    pub fn certificates_view(&self, now: Timestamp) -> CertificatesView {
        let certificates = &self.certificates;
        let mut known: Vec<CertificateView> = certificates.known.values().map(KnownCertificate::view).collect();
        known.sort_by_key(|one| one.until);
        CertificatesView {
            authority: certificates.authority.as_ref().map(|authority| match authority {
                Authority::Acme(acme) => AuthorityView { directory: Some(acme.directory.clone()), certificate: None },
                Authority::Own(own) => AuthorityView { directory: None, certificate: Some(own.certificate.clone()) },
            }),
            certificates: known,
            missing: self.missing_certificates(now),
        }
    }

    /// Hostnames that wait for a certificate, and the authority if the cluster has no account there.
    fn missing_certificates(&self, now: Timestamp) -> Vec<MissingCertificate> {
        let certificates = &self.certificates;
        let authority = certificates.authority.as_ref().map(Authority::name);
        let wanted = self.certified_hostnames();
        let failures = certificates.failures.iter();
        let failures = failures.filter(|(name, _)| wanted.contains(*name) || authority.as_ref() == Some(*name));
        let failed = failures.map(|(name, failure)| MissingCertificate {
            name: name.clone(),
            why: failure.why.clone(),
            again: Some(failure.again),
            limited_since: failure.limited_since,
        });
        let waiting = self.waiting_certificates(now).into_iter();
        let waiting = waiting.filter(|one| !certificates.failures.contains_key(&one.name));
        let waiting = waiting.map(|one| MissingCertificate {
            name: one.name,
            why: one.reason.to_owned(),
            again: one.until,
            limited_since: None,
        });
        failed.chain(waiting).collect()
    }

    /// What people must do before certificates expire, one sentence each.
    pub fn problems_of_certificates(&self, now: Timestamp) -> Vec<String> {
        let expiring = self.expiring_certificates(now).into_iter();
        expiring.map(|(_, sentence)| sentence).collect()
    }

    /// The same sentences, each after the hostnames of its certificate.
    pub(crate) fn expiring_certificates(&self, now: Timestamp) -> Vec<(String, String)> {
        let wanted = self.certified_hostnames();
        let is_needed = |known: &KnownCertificate| wanted.iter().any(|name| known.covers(name));
        let used = self.certificates.in_use();
        let expiring = used.iter().filter(|(_, known)| known.is_overdue(now) && is_needed(known));
        let sentences = expiring.map(|(names, known)| {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            let mut failures = names.iter().filter_map(|name| self.certificates.failures.get(*name));
            let next = match (failures.next(), known.origin) {
                (Some(failure), _) => format!("there is no new one: {}", failure.why),
                (None, Origin::Administrator) => "`pm domain cert add` adds a new one".to_owned(),
                (None, Origin::Authority) => "`pm domain cert authority` chooses who signs the next one".to_owned(),
            };
            let (names, until) = (names.join(", "), known.until);
            let sentence = format!("The certificate of {names} expires at {until}, and {next}.");
            (names, sentence)
        });
        sentences.collect()
    }

    /// The domains of an application's current version, or of its newest if none is current.
    pub fn domains_view(&self, application: ApplicationId) -> Option<Vec<DomainView>> {
        let application = self.applications.get(&application)?;
        let Some(version) = application.current_or_newest() else {
            return Some(Vec::new());
        };
        let known = self.certificates.by_name();
        let types = version.types();
        let routed = types.filter(|instance_type| instance_type.is_public());
        let views = routed.flat_map(|one| {
            let names = self.current_hostnames(application, version, one);
            names.into_iter().enumerate().map(|(location, name)| {
                let mut written = one.hostnames.iter();
                let is_written = written.any(|other| other.as_str() == name);
                let certificate = known.of(&name);
                let failure = self.certificates.failures.get(&name);
                DomainView {
                    instance_type: one.name.clone(),
                    source: match (is_written, location < self.cluster_hostnames().count()) {
                        (true, _) => DomainSource::Manifest,
                        (false, true) => DomainSource::Cluster,
                        (false, false) => DomainSource::Added,
                    },
                    certified_until: certificate.map(|best| best.known.until),
                    failure: failure.map(|failure| failure.why.clone()),
                    is_unanswered: false,
                    redirect_to: application.redirect_of(&name),
                    name,
                }
            })
        });
        let unserved = application.unserved_domains(version);
        let unserved = unserved.map(|(name, wanted)| DomainView {
            name: name.to_string(),
            instance_type: wanted.clone(),
            source: DomainSource::Added,
            certified_until: None,
            failure: Some(format!("no instance type answers: release {} has no type `{wanted}`", version.number)),
            is_unanswered: true,
            redirect_to: application.redirect_of(name.as_str()),
        });
        Some(views.chain(unserved).collect())
    }
}

/// How long before the expiry of a certificate people are reminded to replace it.
const WARN_BEFORE: Span = Span::seconds(14 * 24 * 3600);

impl KnownCertificate {
    /// True if a newer certificate is overdue: the authority's are replaced after two thirds of their life.
    fn is_overdue(&self, now: Timestamp) -> bool {
        let lifetime = self.until.since(self.from);
        let before = match self.origin {
            Origin::Administrator => WARN_BEFORE,
            Origin::Authority => Span(lifetime.0 / 6),
        };
        now.after(before) >= self.until
    }

    /// The certificate without its key.
    pub fn view(&self) -> CertificateView {
        CertificateView { names: self.names.clone(), until: self.until, is_renewed: self.origin == Origin::Authority }
    }
}
