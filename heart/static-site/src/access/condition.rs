//! The conditions of `Require`, `Allow from` and `Deny from`.

use std::net::{IpAddr, Ipv4Addr};

use common::network::Network;

use super::super::visitor::Visitor;
use super::variables::{self, Variable};

/// The request to evaluate.
#[derive(Debug)]
pub(super) struct AccessRequest<'a> {
    pub(super) visitor: Visitor<'a>,
    /// The variables that the site's files set, in order.
    pub(super) variables: Vec<&'a Variable>,
}

/// A condition on the visitor.
#[derive(Debug)]
pub(super) enum Condition {
    Everyone,
    Nobody,
    From(Vec<Network>),
    SameMachine,
    Method(Vec<String>),
    /// One of these variables is set.
    Variable(Vec<String>),
    /// Needs a feature that this server lacks: users, hostnames of clients, or expressions.
    Unknown,
}

impl Condition {
    /// Parses the words after `Require` or `Require not`.
    pub(super) fn parse_require(args: &[String]) -> Self {
        let Some((kind, args)) = args.split_first() else {
            return Self::Unknown;
        };
        match (kind.to_ascii_lowercase().as_str(), args) {
            ("all", [all]) if all.eq_ignore_ascii_case("granted") => Self::Everyone,
            ("all", [all]) if all.eq_ignore_ascii_case("denied") => Self::Nobody,
            ("ip", [_, ..]) => {
                let networks: Option<_> = args.iter().map(|arg| network(arg)).collect();
                networks.map_or(Self::Unknown, Self::From)
            }
            ("local", []) => Self::SameMachine,
            ("method", [_, ..]) => Self::Method(args.to_vec()),
            ("env", [_, ..]) => Self::Variable(args.to_vec()),
            _ => Self::Unknown,
        }
    }

    /// Parses a word after `Allow from` or `Deny from`.
    pub(super) fn parse_client(arg: &str) -> Self {
        if arg.eq_ignore_ascii_case("all") {
            return Self::Everyone;
        }
        match (arg.split_once('='), network(arg)) {
            (Some((env, name)), _) if env.eq_ignore_ascii_case("env") && !name.starts_with('!') => {
                Self::Variable(vec![name.to_owned()])
            }
            (None, Some(network)) => Self::From(vec![network]),
            _ => Self::Unknown,
        }
    }

    pub(super) fn is_unknown(&self) -> bool {
        matches!(self, Self::Unknown)
    }

    /// Whether the visitor meets the condition; none if unknown.
    pub(super) fn is_met(&self, request: &AccessRequest<'_>) -> Option<bool> {
        let Visitor { address, method, .. } = request.visitor;
        match self {
            Self::Everyone => Some(true),
            Self::Nobody => Some(false),
            Self::From(networks) => Some(networks.iter().any(|network| network.contains(address))),
            Self::SameMachine => Some(address.to_canonical().is_loopback()),
            Self::Method(names) => Some(names.iter().any(|name| name == method.as_str())),
            Self::Variable(names) => names
                .iter()
                .map(|name| variables::is_set(&request.variables, name, &request.visitor))
                .try_fold(false, |any, is_set| Some(any || is_set?)),
            Self::Unknown => None,
        }
    }
}

/// One or several combined `Require` lines.
#[derive(Debug)]
pub(super) enum Requirement {
    Is(Condition),
    Group(Combinator, Vec<Self>),
}

/// How the requirements of a group are combined.
#[derive(Clone, Copy, Debug)]
pub(super) enum Combinator {
    All,
    Any,
    None,
}

/// The result of a requirement for a visitor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Granted,
    Denied,
    /// It neither allows nor denies access.
    Neutral,
    Unknown,
}

impl Requirement {
    pub(super) fn verdict(&self, request: &AccessRequest<'_>) -> Verdict {
        match self {
            Self::Is(condition) => match condition.is_met(request) {
                Some(true) => Verdict::Granted,
                Some(false) => Verdict::Denied,
                None => Verdict::Unknown,
            },
            Self::Group(combinator, requirements) => combinator.verdict(requirements.iter(), request),
        }
    }
}

impl Combinator {
    /// Combines the results like Apache. An unknown result never grants access.
    pub(super) fn verdict<'a>(
        self,
        requirements: impl Iterator<Item = &'a Requirement>,
        request: &AccessRequest<'_>,
    ) -> Verdict {
        let verdicts: Vec<Verdict> = requirements.map(|requirement| requirement.verdict(request)).collect();
        let first_of = |order: [Verdict; 3]| {
            order.into_iter().find(|verdict| verdicts.contains(verdict)).unwrap_or(Verdict::Neutral)
        };

        match self {
            Self::All => first_of([Verdict::Denied, Verdict::Unknown, Verdict::Granted]),
            Self::Any => first_of([Verdict::Granted, Verdict::Unknown, Verdict::Denied]),
            Self::None => match first_of([Verdict::Granted, Verdict::Unknown, Verdict::Denied]) {
                Verdict::Granted | Verdict::Unknown => Verdict::Denied,
                Verdict::Denied | Verdict::Neutral => Verdict::Neutral,
            },
        }
    }
}

/// Parses an address or a range in any form that Apache supports: `10.1`, `10.1.0.0/16`, `10.1.0.0/255.255.0.0`,
/// `fd00::/8`.
fn network(text: &str) -> Option<Network> {
    if text.contains(':') {
        return text.parse().ok();
    }

    let (address, mask) = match text.split_once('/') {
        Some((address, mask)) => (address, Some(mask)),
        None => (text, None),
    };
    let parts: Vec<u8> =
        address.trim_end_matches('.').split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let mut bytes = [0; 4];
    bytes.get_mut(..parts.len())?.copy_from_slice(&parts);

    let length = match mask {
        None => parts.len() * 8,
        Some(mask) => match mask.parse::<Ipv4Addr>() {
            Ok(mask) => {
                let bits = mask.to_bits();
                let length = bits.leading_ones();
                if length != bits.count_ones() {
                    return None;
                }
                length as usize
            }
            Err(_) => mask.parse().ok()?,
        },
    };
    format!("{}/{length}", IpAddr::from(bytes)).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_apache_address_format_is_parsed() {
        for text in ["10.1", "10.1.", "10.1.0.0/16", "10.1.0.0/255.255.0.0", "::ffff:10.1.0.0/112"] {
            assert_eq!(network(text).unwrap().to_string(), "10.1.0.0/16", "{text}");
        }
        for text in ["example.com", "10.1.0.0/255.0.255.0", "1.2.3.4.5", "", "300"] {
            assert_eq!(network(text), None, "{text}");
        }
    }
}
