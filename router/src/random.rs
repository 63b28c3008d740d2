//! A fast random number generator per worker, for load balancing and request IDs. Not for secrets.

use std::cell::Cell;

use http::HeaderValue;

/// SplitMix64, seeded from the operating system at the start.
#[derive(Debug)]
pub(crate) struct Random {
    state: Cell<u64>,
}

impl Random {
    pub(crate) fn seeded() -> Self {
        Self { state: Cell::new(seed()) }
    }

    pub(crate) fn next(&self) -> u64 {
        let state = self.state.get().wrapping_add(0x9E37_79B9_7F4A_7C15);
        self.state.set(state);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// A new request ID: 32 hexadecimal digits.
    pub(crate) fn request_id(&self) -> HeaderValue {
        let number = u128::from(self.next()) << 64 | u128::from(self.next());
        let mut text = [0_u8; 32];
        for (index, digit) in text.iter_mut().enumerate() {
            let nibble = usize::try_from((number >> (124 - 4 * index)) & 15).unwrap_or(0);
            *digit = b"0123456789abcdef"[nibble];
        }
        HeaderValue::from_bytes(&text).expect("hexadecimal digits are allowed in a header")
    }
}

/// A random number from the operating system, for seeds and for the incarnation of a start.
pub(crate) fn seed() -> u64 {
    let mut bytes = [0_u8; 8];
    match getrandom::fill(&mut bytes) {
        Ok(()) => u64::from_ne_bytes(bytes),
        Err(error) => {
            tracing::warn!(%error, "could not read random bytes: seeding from the clock instead");
            std::time::SystemTime::now()
                .duration_since(std::time::UNIX_EPOCH)
                .map_or(1, |since| since.subsec_nanos().into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_have_32_digits_and_differ() {
        let random = Random::seeded();
        let first = random.request_id();
        let second = random.request_id();
        assert_eq!(first.len(), 32);
        assert_ne!(first, second);
    }
}
