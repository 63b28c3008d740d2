//! Reads a listpack: the string in which a server packs the items of a small collection.

use std::io;

use super::invalid;

/// The total size and the number of entries, which are both redundant.
const HEADER_BYTES: usize = 6;
const END: u8 = 0xff;

/// The entries that have not been read yet.
pub(super) struct Listpack<'a>(&'a [u8]);

impl<'a> Listpack<'a> {
    pub(super) fn new(packed: &'a [u8]) -> Self {
        Self(packed.get(HEADER_BYTES..).unwrap_or_default())
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.0 == [END]
    }

    /// The next entry. A number is returned as text.
    pub(super) fn entry(&mut self) -> io::Result<Vec<u8>> {
        self.read_entry().ok_or_else(|| invalid("a damaged collection"))
    }

    fn read_entry(&mut self) -> Option<Vec<u8>> {
        let length_before = self.0.len();
        let [first] = self.array::<1>()?;
        let entry = match first {
            0x00..=0x7f => first.to_string().into_bytes(),
            0x80..=0xbf => self.take(usize::from(first & 0x3f))?.to_vec(),
            0xc0..=0xdf => {
                let [second] = self.array::<1>()?;
                // The number has 13 bits, of which the first is its sign.
                ((i16::from_be_bytes([first, second]) << 3) >> 3).to_string().into_bytes()
            }
            0xe0..=0xef => {
                let [second] = self.array::<1>()?;
                self.take(usize::from(u16::from_be_bytes([first & 0x0f, second])))?.to_vec()
            }
            0xf0 => {
                let length = u32::from_le_bytes(self.array()?);
                self.take(usize::try_from(length).ok()?)?.to_vec()
            }
            0xf1 => self.number(2)?,
            0xf2 => self.number(3)?,
            0xf3 => self.number(4)?,
            0xf4 => self.number(8)?,
            _ => return None,
        };

        // The entry's length follows, with seven bits in each byte. For a few lengths, servers put a zero before it.
        let length = length_before - self.0.len();
        let padding = usize::from(self.0.first() == Some(&0));
        self.take(usize::try_from(length.ilog2() / 7 + 1).ok()? + padding)?;
        Some(entry)
    }

    /// Reads a signed number of this many bytes.
    fn number(&mut self, size: usize) -> Option<Vec<u8>> {
        let mut bytes = [0; 8];
        bytes[8 - size..].copy_from_slice(self.take(size)?);
        Some((i64::from_le_bytes(bytes) >> (8 * (8 - size))).to_string().into_bytes())
    }

    fn array<const LENGTH: usize>(&mut self) -> Option<[u8; LENGTH]> {
        self.take(LENGTH)?.try_into().ok()
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }
}
