//! Converts the kinds of values that Redis 7.0 lacks into older kinds, which every server reads.
//!
//! Since Redis 7.4, Redis and Valkey each add their own kinds, and refuse those of the other.

use std::io;

use super::listpack::Listpack;
use super::trailer::{seal, unseal};
use super::{ID_BYTES, NUMBER_BYTES, VALKEY_VERSION, ValueReader, invalid};

/// The formats of the first servers whose hashes have fields that expire: Redis 7.4 and Valkey 9.
pub(in crate::services::redis) const FIELD_EXPIRY_FORMATS: [u16; 2] = [12, VALKEY_VERSION];

/// The kinds that conversions produce.
const SET: u8 = 2;
const HASH: u8 = 4;
const STREAM: u8 = 19;

/// A value of an older kind.
pub(in crate::services::redis) struct ConvertedValue {
    /// The value as `RESTORE` takes it.
    pub(in crate::services::redis) payload: Vec<u8>,
    /// The fields of a hash that expire, each with its time in milliseconds since 1970. The payload has no such times.
    pub(in crate::services::redis) expiries: Vec<(Vec<u8>, u64)>,
}

/// The oldest format that has a kind of value. None for an unknown kind.
pub(in crate::services::redis) const fn oldest_format(kind: u8) -> Option<u16> {
    match kind {
        0..=15 => Some(9),
        16..=19 => Some(10),
        20 | 21 => Some(11),
        22 => Some(VALKEY_VERSION),
        24 | 25 => Some(12),
        26 => Some(13),
        27 => Some(14),
        _ => None,
    }
}

/// Converts the payload of a `RESTORE`.
pub(in crate::services::redis) fn convert(payload: &[u8]) -> io::Result<ConvertedValue> {
    let (value, format) = unseal(payload).ok_or_else(|| invalid("a wrong checksum"))?;
    let mut reader = ValueReader { input: value, bytes: Vec::new() };
    let mut expiries = Vec::new();

    // The bytes that have been read become the new value, so a conversion mostly removes what older kinds lack.
    let kind = reader.byte()?;
    match kind {
        20 => reader.unpack_set()?,
        21 | 26 | 27 => reader.convert_stream(kind)?,
        22 if format >= VALKEY_VERSION => reader.convert_valkey_hash(&mut expiries)?,
        24 => reader.convert_redis_hash(&mut expiries)?,
        25 => reader.unpack_hash(&mut expiries)?,
        _ => return Err(io::Error::other("its value needs a newer server")),
    }

    let format = oldest_format(reader.bytes[0]).unwrap_or(format);
    Ok(ConvertedValue { payload: seal(reader.bytes, format), expiries })
}

impl ValueReader<&[u8]> {
    fn unpack_set(&mut self) -> io::Result<()> {
        let packed = self.string()?;
        let mut entries = Listpack::new(&packed);

        let mut members = Vec::new();
        let mut count = 0;
        while !entries.is_at_end() {
            push_string(&mut members, &entries.entry()?);
            count += 1;
        }

        self.bytes = collection(SET, count, &members);
        Ok(())
    }

    /// A small hash of Redis has the first expiry, and then each field with its value and its expiry, or 0.
    fn unpack_hash(&mut self, expiries: &mut Vec<(Vec<u8>, u64)>) -> io::Result<()> {
        self.skip(NUMBER_BYTES)?;
        let packed = self.string()?;
        let mut entries = Listpack::new(&packed);

        let mut fields = Vec::new();
        let mut count = 0;
        while !entries.is_at_end() {
            let name = entries.entry()?;
            push_string(&mut fields, &name);
            push_string(&mut fields, &entries.entry()?);
            count += 1;

            let expiry: u64 =
                String::from_utf8_lossy(&entries.entry()?).parse().map_err(|_| invalid("a damaged expiry"))?;
            if expiry != 0 {
                expiries.push((name, expiry));
            }
        }

        self.bytes = collection(HASH, count, &fields);
        Ok(())
    }

    /// In a large hash of Redis, each field begins with 0, or with 1 more than its distance from the first expiry.
    fn convert_redis_hash(&mut self, expiries: &mut Vec<(Vec<u8>, u64)>) -> io::Result<()> {
        let first_expiry = u64::from_le_bytes(self.array()?);
        self.bytes = vec![HASH];

        self.repeat(|field| {
            let distance = field.leave_out(Self::length)?.checked_sub(1);
            let name = field.string()?;
            expiries.extend(distance.map(|distance| (name, first_expiry.saturating_add(distance))));
            field.skip_strings(1)
        })
    }

    /// In a hash of Valkey, each field ends with its expiry, or with -1.
    fn convert_valkey_hash(&mut self, expiries: &mut Vec<(Vec<u8>, u64)>) -> io::Result<()> {
        self.bytes = vec![HASH];

        self.repeat(|field| {
            let name = field.string()?;
            field.skip_strings(1)?;
            let expiry = i64::from_le_bytes(field.leave_out(Self::array::<8>)?);
            expiries.extend(u64::try_from(expiry).ok().map(|expiry| (name, expiry)));
            Ok(())
        })
    }

    /// Keeps the entries, the groups, their consumers and all pending entries. From kind 26 on, the IDs with which
    /// `XADD IDMP` recognizes a repetition follow the groups, and are left out.
    fn convert_stream(&mut self, kind: u8) -> io::Result<()> {
        self.bytes = vec![STREAM];
        self.repeat(|entries| entries.skip_strings(2))?;
        self.skip_lengths(8)?;

        self.repeat(|group| {
            group.skip_strings(1)?;
            group.skip_lengths(3)?;
            group.repeat(|pending| pending.skip(ID_BYTES + NUMBER_BYTES).and_then(|()| pending.skip_lengths(1)))?;
            group.convert_consumers(kind)
        })
    }

    fn convert_consumers(&mut self, kind: u8) -> io::Result<()> {
        let start = self.bytes.len();
        let mut count = self.leave_out(Self::length)?;
        for _ in 0..count {
            self.skip_strings(1)?;
            self.skip(NUMBER_BYTES)?;
            // The time of the consumer's last successful read.
            self.leave_out(|consumer| consumer.skip(NUMBER_BYTES))?;
            self.repeat(|pending| pending.skip(ID_BYTES))?;
        }

        // Entries that `XNACK` has released have no consumer, which other servers require. Any client can claim them.
        let released_count = if kind == 27 { self.leave_out(Self::length)? } else { 0 };
        if released_count > 0 {
            push_string(&mut self.bytes, format!("released-{count}").as_bytes());
            self.bytes.extend(0_u64.to_le_bytes());
            push_length(&mut self.bytes, released_count);
            self.skip(released_count.saturating_mul(ID_BYTES))?;
            count += 1;
        }

        let consumers = self.bytes.split_off(start);
        push_length(&mut self.bytes, count);
        self.bytes.extend(consumers);
        Ok(())
    }

    /// Reads something without adding it to the value.
    fn leave_out<T>(&mut self, read: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        let length = self.bytes.len();
        let item = read(self)?;
        self.bytes.truncate(length);
        Ok(item)
    }
}

fn collection(kind: u8, count: u64, items: &[u8]) -> Vec<u8> {
    let mut value = vec![kind];
    push_length(&mut value, count);
    value.extend_from_slice(items);
    value
}

fn push_string(value: &mut Vec<u8>, text: &[u8]) {
    push_length(value, text.len() as u64);
    value.extend_from_slice(text);
}

fn push_length(value: &mut Vec<u8>, length: u64) {
    if let Ok(short @ ..0x40) = u8::try_from(length) {
        value.push(short);
    } else {
        value.push(0x81);
        value.extend(length.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ID 1-1, and a time.
    const ID: &[u8] = b"\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01";
    const TIME: &[u8] = b"\xd3\xcd\xcb\xe7\xa2\x01\0\0";

    /// The conversion of a value that a server with this format has dumped, without the trailers.
    fn converted(value: &[u8], format: u16) -> (Vec<u8>, Vec<(Vec<u8>, u64)>) {
        let ConvertedValue { payload, expiries } = convert(&seal(value.to_vec(), format)).unwrap();
        let (value, format) = unseal(&payload).unwrap();
        assert!(format <= 10, "Redis 7.0 refuses format {format}");
        (value.to_vec(), expiries)
    }

    #[test]
    fn fields_of_hashes_keep_their_expiry() {
        let small = b"\x19\0@\x94R\xa3\x03\0\0\x1f\x1f\0\0\0\x06\0\x81a\x02\x81y\x02\xf4\0@\x94R\xa3\x03\0\0\t\
                      \x81b\x02\x81x\x02\0\x01\xff";
        let large = b"\x18\0@\x94R\xa3\x03\0\0\x02\x01\x01a\x01y\0\x01b\x01x";
        let of_valkey = b"\x16\x02\x01a\x01y\0@\x94R\xa3\x03\0\0\x01b\x01x\xff\xff\xff\xff\xff\xff\xff\xff";

        for (value, format) in [(&small[..], 12), (&large[..], 14), (&of_valkey[..], 80)] {
            let (hash, expiries) = converted(value, format);

            assert_eq!(hash, b"\x04\x02\x01a\x01y\x01b\x01x");
            assert_eq!(expiries, [(b"a".to_vec(), 4_000_000_000_000)]);
        }
    }

    #[test]
    fn numbers_in_a_small_set_keep_their_signs() {
        let set = b"\x14\x18\x18\0\0\0\x05\0\x81a\x02\x07\x01\xdf\xfb\x02\xf1\xf0\xd8\x03\xf2\x90\xee\xfe\x04\xff";

        let (set, _) = converted(set, 11);

        assert_eq!(set, b"\x02\x05\x01a\x017\x02-5\x06-10000\x06-70000");
    }

    #[test]
    fn released_entry_of_a_stream_stays_pending() {
        let group = [&b"\0\0\x01\x01\0\0\0\0\x01\x01\x01g\x01\x01\x01\x01"[..], ID, TIME, b"\x01"].concat();
        let stream = [&b"\x1b"[..], &group, b"\x01\x01c", TIME, TIME, b"\0\x01", ID, b"@d@d\0\0\0"].concat();

        let (stream, _) = converted(&stream, 14);

        let consumers = [&b"\x02\x01c"[..], TIME, b"\0\x0areleased-1", &[0; 8], b"\x01", ID].concat();
        assert_eq!(stream, [vec![STREAM], group, consumers].concat());
    }

    #[test]
    fn incomplete_value_is_refused() {
        let set = b"\x14\n\n\0\0\0\x01\0\x81a\x02\xff";

        for length in 0..set.len() {
            assert!(convert(&seal(set[..length].to_vec(), 11)).is_err(), "{length} bytes");
        }
    }
}
