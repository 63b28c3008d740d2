//! DNS records at a name server that accepts signed updates (RFC 2136, with TSIG), such as BIND, Knot or PowerDNS.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hickory_proto::op::update_message::{append, delete_by_rdata};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::TXT;
use hickory_proto::rr::rdata::tsig::TsigAlgorithm;
use hickory_proto::rr::{self, RData, RecordSet, TSigner};
use node::tls::wall_clock;

use super::name_servers::{address_of, exchange, name};
use super::{Change, RECORD_TTL_SECONDS, Record, Zone};

/// How far the server's clock may differ, in seconds, as RFC 8945 recommends.
const FUDGE_SECONDS: u16 = 300;

/// A name server, and the key that it expects.
#[derive(Clone, Copy)]
pub(super) struct NameServer<'a> {
    pub(super) server: &'a str,
    pub(super) key_id: &'a str,
    pub(super) algorithm: &'a str,
}

pub(super) async fn change(
    zone: &Zone,
    NameServer { server, key_id, algorithm }: NameServer<'_>,
    change: Change,
    record: &Record,
) -> io::Result<()> {
    let data = match record.value.parse::<std::net::IpAddr>() {
        Ok(address) => address.into(),
        Err(_) => RData::TXT(TXT::try_new(std::iter::once(record.value.as_bytes())).map_err(io::Error::other)?),
    };
    let set = RecordSet::from(rr::Record::from_rdata(name(&record.name)?, RECORD_TTL_SECONDS, data));
    let mut update = match change {
        Change::Add => append(set, name(&zone.name)?, false, false),
        Change::Remove => delete_by_rdata(set, name(&zone.name)?, false),
    };

    let signer = signer(zone, key_id, algorithm)?;
    let verifier = update.finalize(&signer, wall_clock().0 / 1000).map_err(io::Error::other)?;
    let response = exchange(address_of(server).await?, &update).await?;

    let message = Message::from_vec(&response).map_err(io::Error::other)?;
    let reason = match message.metadata.response_code {
        ResponseCode::NoError => match verifier.map(|mut verifier| verifier.verify(&response)) {
            Some(Ok(_)) => return Ok(()),
            Some(Err(_)) | None => "its response is not signed with the key".to_owned(),
        },
        ResponseCode::NotAuth => format!(
            "check the key, its name and its algorithm, the clocks, and that the key may update `{}` there",
            zone.name
        ),
        code => code.to_string(),
    };
    Err(io::Error::other(format!("{server} refused the update: {reason}")))
}

fn signer(zone: &Zone, key_id: &str, algorithm: &str) -> io::Result<TSigner> {
    let algorithm = match algorithm.to_ascii_lowercase().trim_end_matches('.') {
        "hmac-sha256" => TsigAlgorithm::HmacSha256,
        "hmac-sha384" => TsigAlgorithm::HmacSha384,
        "hmac-sha512" => TsigAlgorithm::HmacSha512,
        other => {
            let reason = format!("`{other}` is not one of hmac-sha256, hmac-sha384 and hmac-sha512");
            return Err(io::Error::other(reason));
        }
    };

    let key = STANDARD.decode(zone.secret.reveal()).map_err(|_| io::Error::other("the key is not valid base64"))?;
    TSigner::new(key, algorithm, name(key_id)?, FUDGE_SECONDS).map_err(io::Error::other)
}
