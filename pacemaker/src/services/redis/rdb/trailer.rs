//! The end of a value in `DUMP` and `RESTORE`: the number of its format, and a checksum.
//!
//! A server writes its own format there, and refuses every format that it does not know, even for a kind of value that
//! has not changed in years. So an import writes the oldest format that has the kind.

use std::io::{self, BufRead, Write};

use crate::services::redis::wire::{copy_exact, read_content};

const TRAILER_BYTES: usize = 10;

/// The remainders of all bytes for Redis' checksum, CRC-64 with the polynomial of Jones.
static CRC_TABLE: [u64; 256] = {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let mut remainder = byte as u64;
        let mut bit = 0;
        while bit < 8 {
            remainder = (remainder >> 1) ^ ((remainder & 1) * 0x95ac_9329_ac4b_c9b5);
            bit += 1;
        }
        table[byte] = remainder;
        byte += 1;
    }
    table
};

/// The checksum of the bytes so far.
#[derive(Clone, Copy, Default)]
struct Checksum(u64);

impl Checksum {
    fn with(self, bytes: &[u8]) -> Self {
        Self(bytes.iter().fold(self.0, |sum, byte| CRC_TABLE[usize::from(sum.to_le_bytes()[0] ^ byte)] ^ (sum >> 8)))
    }

    /// The trailer that follows these bytes in a format.
    fn trailer(self, format: u16) -> Vec<u8> {
        let format = format.to_le_bytes();
        [&format[..], &self.with(&format).0.to_le_bytes()[..]].concat()
    }

    /// The format in a trailer. None if the trailer does not belong to these bytes.
    fn verified_format(self, trailer: &[u8]) -> Option<u16> {
        let format = u16::from_le_bytes(*trailer.first_chunk()?);
        (self.trailer(format) == trailer).then_some(format)
    }

    /// The trailer with at most this format. A damaged value keeps its trailer, so that the server refuses it.
    fn lowered(self, trailer: &[u8], format: u16) -> Vec<u8> {
        self.verified_format(trailer).map_or_else(|| trailer.to_vec(), |original| self.trailer(original.min(format)))
    }
}

/// Computes the checksum of the bytes that it passes on.
struct ChecksumWriter<W> {
    out: W,
    checksum: Checksum,
}

impl<W: Write> Write for ChecksumWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.checksum = self.checksum.with(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Adds the trailer to a value.
pub(in crate::services::redis) fn seal(mut value: Vec<u8>, format: u16) -> Vec<u8> {
    let trailer = Checksum::default().with(&value).trailer(format);
    value.extend(trailer);
    value
}

/// A value without its trailer, and its format. None if it is damaged.
pub(in crate::services::redis) fn unseal(payload: &[u8]) -> Option<(&[u8], u16)> {
    let (value, trailer) = payload.split_at(payload.len().checked_sub(TRAILER_BYTES)?);
    Some((value, Checksum::default().with(value).verified_format(trailer)?))
}

/// Copies a payload of this length and the end of its line in pieces, and gives it at most this format.
pub(in crate::services::redis) fn copy_with_format(
    input: &mut impl BufRead,
    length: u64,
    format: u16,
    out: &mut impl Write,
) -> io::Result<()> {
    let trailer_length = length.min(TRAILER_BYTES as u64);
    let mut writer = ChecksumWriter { out, checksum: Checksum::default() };
    copy_exact(input, length - trailer_length, &mut writer)?;

    let trailer = read_content(input, trailer_length, trailer_length)?;
    writer.out.write_all(&writer.checksum.lowered(&trailer, format))?;
    writer.out.write_all(b"\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A set, as Valkey 9.1 and Redis 8.8 dump it.
    const OF_VALKEY: &[u8] = b"\x14\n\n\0\0\0\x01\0\x81a\x02\xffP\0Q*\x0b9\xfa\"\xf5\t";
    const OF_REDIS: &[u8] = b"\x14\n\n\0\0\0\x01\0\x81a\x02\xff\x0e\0\xec[\x1a\xd77C\x86\x8c";

    fn copied(payload: &[u8], format: u16) -> Vec<u8> {
        let line = [payload, &b"\r\n"[..]].concat();
        let mut out = Vec::new();
        copy_with_format(&mut line.as_slice(), payload.len() as u64, format, &mut out).unwrap();
        out.strip_suffix(b"\r\n").unwrap().to_vec()
    }

    #[test]
    fn format_of_a_value_is_lowered_but_never_raised() {
        assert_eq!(copied(OF_VALKEY, 14), OF_REDIS);
        assert_eq!(copied(OF_REDIS, 80), OF_REDIS);
    }

    #[test]
    fn damaged_value_gets_no_valid_checksum() {
        let mut damaged = OF_VALKEY.to_vec();
        damaged[9] = b'b';

        assert_eq!(copied(&damaged, 11), damaged);
        assert_eq!(copied(b"bad", 11), b"bad");
        assert_eq!(unseal(&damaged), None);
    }
}
