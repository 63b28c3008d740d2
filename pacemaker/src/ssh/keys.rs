//! The server's own key, the public keys of users, and the tokens that belong to them.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::secret::Secret;
use common::time::Timestamp;
use pacemaker_core::limits::NAME_MAX_CHARACTERS;
use russh::keys::ssh_key::private::Ed25519Keypair;
use russh::keys::ssh_key::public::KeyData;
use russh::keys::{HashAlg, PrivateKey, PublicKey};

use crate::auth::sealing::Sealer;

/// The shortest RSA key that is still considered safe.
const RSA_MIN_BITS: u32 = 2048;

/// A public key that a user has provided.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UserKey {
    /// The key's comment, or else its type.
    pub(crate) name: String,
    pub(crate) fingerprint: String,
}

/// The server's key. It is the same on every pacemaker and after a restore, so clients never see it change.
pub(super) fn host_key(sealer: &Sealer) -> PrivateKey {
    let secret = sealer.password("the SSH server");
    let mut seed = [0; 32];
    seed.copy_from_slice(digest(&SHA256, secret.reveal().as_bytes()).as_ref());
    Ed25519Keypair::from_seed(&seed).into()
}

/// The token for the sessions of a key that was added at this time.
pub(crate) fn token(sealer: &Sealer, fingerprint: &str, created: Timestamp) -> Secret {
    sealer.password(&format!("the SSH key {fingerprint} of {}", created.0))
}

pub(super) fn fingerprint(key: &PublicKey) -> String {
    key.fingerprint(HashAlg::Sha256).to_string()
}

/// Reads a public key as OpenSSH or PuTTY saves it. An error never quotes the text, which may be a private key.
pub(crate) fn read(text: &str) -> Result<UserKey, String> {
    if text.contains("PRIVATE KEY") || text.contains("PuTTY-User-Key-File") {
        return Err("this is a private key: add the public one, whose file ends with `.pub`".to_owned());
    }

    // A key that was pasted from a file may begin with a byte order mark.
    let text = common::text::decode_lossy(text.as_bytes());
    let lines: Vec<&str> =
        text.split(['\r', '\n']).map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let EncodedKey { base64, comment } = match lines[..] {
        [first, ref rest @ .., _] if first.starts_with("---- BEGIN") => from_rfc_4716(rest),
        [line] => {
            let mut fields = line.split_whitespace().skip(1);
            let base64 = fields.next().unwrap_or_default().to_owned();
            let comment = fields.collect::<Vec<_>>().join(" ");
            EncodedKey { base64, comment }
        }
        _ => return Err("expected one key on one line, as in `id_ed25519.pub`".to_owned()),
    };

    let key = STANDARD
        .decode(base64)
        .ok()
        .and_then(|bytes| PublicKey::from_bytes(&bytes).ok())
        .ok_or("this is not a public SSH key, such as `ssh-ed25519 AAAA… laura@laptop`")?;
    match key.key_data() {
        KeyData::Ed25519(_) | KeyData::Ecdsa(_) | KeyData::SkEd25519(_) | KeyData::SkEcdsaSha2NistP256(_) => {}
        KeyData::Rsa(rsa) if rsa.key_size() >= RSA_MIN_BITS => {}
        _ => {
            return Err(format!(
                "only Ed25519, ECDSA, and RSA with at least {RSA_MIN_BITS} bits are accepted: \
                 create a key with `ssh-keygen`"
            ));
        }
    }

    let name: String = comment.chars().filter(|character| !character.is_control()).take(NAME_MAX_CHARACTERS).collect();
    Ok(UserKey {
        name: if name.is_empty() { key.algorithm().to_string() } else { name },
        fingerprint: fingerprint(&key),
    })
}

/// The parts of a file with a public key.
struct EncodedKey {
    base64: String,
    comment: String,
}

/// Reads the lines between the markers of RFC 4716.
fn from_rfc_4716(lines: &[&str]) -> EncodedKey {
    let unfolded = lines.join("\n").replace("\\\n", "");
    let data = unfolded.lines().filter(|line| !line.contains(':'));
    let comment =
        unfolded.lines().find_map(|line| line.strip_prefix("Comment:")).unwrap_or_default().trim().trim_matches('"');
    EncodedKey { base64: data.collect(), comment: comment.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_however_it_was_saved() {
        let key = host_key(&Sealer::new("any")).public_key().clone();
        let data = STANDARD.encode(key.to_bytes().unwrap());
        let (front, back) = data.split_at(30);
        let expected = UserKey { name: "laura at home".to_owned(), fingerprint: fingerprint(&key) };

        for text in [
            format!("ssh-ed25519 {data} laura at home\n"),
            format!("\u{feff}# mine\r\n\r\n ssh-ed25519\t{data}  laura at home\r\n"),
            format!(
                "---- BEGIN SSH2 PUBLIC KEY ----\r\nComment: \"laura at ho\\\r\nme\"\r\n{front}\r\n{back}\r\n\
                 ---- END SSH2 PUBLIC KEY ----\r\n"
            ),
        ] {
            assert_eq!(read(&text).as_ref(), Ok(&expected), "{text}");
        }
        assert_eq!(read(&format!("ssh-ed25519 {data}")).unwrap().name, "ssh-ed25519");

        for (text, reason) in [
            ("-----BEGIN OPENSSH PRIVATE KEY-----\nabc", "private key"),
            (&format!("ssh-ed25519 {data}\nssh-ed25519 {data}"), "one key"),
            (&format!("ssh-ed25519 {front}"), "not a public SSH key"),
            // The key's restrictions would be lost.
            (&format!("restrict ssh-ed25519 {data}"), "not a public SSH key"),
        ] {
            assert!(read(text).unwrap_err().contains(reason), "{text}");
        }
    }
}
