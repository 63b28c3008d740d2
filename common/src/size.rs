//! Sizes as users see them.

use std::fmt;

/// A number of bytes, displayed in binary units and rounded down: `1.5 KiB`, `512 MiB`.
#[derive(Clone, Copy, Debug)]
pub struct ByteSize(pub u64);

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let largest =
            [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)].into_iter().find(|(_, shift)| self.0 >> shift > 0);
        let (unit, shift): (&str, u32) = largest.unwrap_or(("B", 0));

        let tenths = u128::from(self.0).saturating_mul(10) >> shift;
        match (tenths / 10, tenths % 10) {
            (whole @ ..100, tenth @ 1..) => write!(f, "{whole}.{tenth} {unit}"),
            (whole, _) => write!(f, "{whole} {unit}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::quantity::memory_bytes;

    #[test]
    fn sizes_use_the_largest_binary_unit_that_fits() {
        for (bytes, text) in [
            (0, "0 B"),
            (1_023, "1023 B"),
            (1_536, "1.5 KiB"),
            (1 << 30, "1 GiB"),
            (memory_bytes("512MB").unwrap(), "512 MiB"),
            (u64::MAX, "16777215 TiB"),
        ] {
            assert_eq!(ByteSize(bytes).to_string(), text);
        }
    }
}
