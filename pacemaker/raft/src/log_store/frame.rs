//! The frames of a segment. A flush writes one frame, completely or not at all.
//!
//! A frame consists of a header of [`HEADER_BYTES`] and a payload, padded with zeros to a multiple of [`ALIGNMENT`].
//! Numbers are little-endian:
//!
//! | bytes | what |
//! |---|---|
//! | 0..8 | the number of the frame; each is one more than the one before, across segments |
//! | 8..12 | the length of the payload |
//! | 12..16 | CRC-32C of the payload |
//! | 16..20 | CRC-32C of the log's salt and the 16 bytes before |
//! | 20..24 | zero |
//!
//! A frame is written only after the one before it was flushed. So an incomplete frame is the torn end of the log,
//! which was never acknowledged. But if the frame was complete once, the log is damaged, and must not be mistaken for
//! a torn one. (This distinction, and why a vote depends on it, is from "Protocol-Aware Recovery for Consensus-Based
//! Storage", Alagappan and others, FAST 2018.)
//!
//! - Nothing was ever written behind a torn frame. So a complete frame there with the same number or a higher one, or
//!   any data beyond the length in the header, proves that the frame was complete.
//! - To have such a proof for the last frame, too, an empty frame, the *seal*, is written behind it if nothing else
//!   follows soon. The seal is not flushed and does not use up a number: the next frame takes its place.
//! - A disk writes sectors of [`SECTOR_BYTES`] bytes completely or not at all, and no header spans two sectors. So the
//!   header of a torn frame is either complete, or still what was there before: zeros, or the seal. If the header is
//!   complete, another sector of the frame was not written, and reads as zeros.
//!
//! One case remains: a power cut destroys the seal, or the process ends before it writes the seal, and afterwards a bit
//! flips in the very last frame. If that frame is longer than a sector, and has a sector of zeros in its own data, it
//! is mistaken for a torn frame.
//!
//! The salt is random and never leaves the log, so nobody can craft an entry whose bytes are mistaken for a frame
//! behind a torn one.

use std::ops::Range;

/// The size of a frame's header.
pub(super) const HEADER_BYTES: usize = 24;
/// Frames begin at multiples of this.
const ALIGNMENT: usize = 8;
/// How many bytes a disk writes completely or not at all.
const SECTOR_BYTES: usize = 512;
/// The part of the header that its own checksum covers.
const CHECKED_BYTES: usize = 16;
/// How far the number of a frame behind a broken one can be ahead: far more frames than a segment has.
const AHEAD_MAX: u64 = 1 << 32;

/// The size of a frame with a payload of this length.
pub(super) fn length_of(payload: usize) -> usize {
    (HEADER_BYTES + payload).next_multiple_of(ALIGNMENT)
}

/// The first position from `at` on where a frame may begin, so that its header is within one sector.
pub(super) fn start_from(at: u64) -> u64 {
    let sector = SECTOR_BYTES as u64;
    if sector - at % sector < HEADER_BYTES as u64 { at.next_multiple_of(sector) } else { at }
}

fn start_at(at: usize) -> usize {
    usize::try_from(start_from(at as u64)).expect("it is just behind `at`")
}

/// Turns the bytes from `start` on into a frame. The first [`HEADER_BYTES`] of them are reserved for its header.
///
/// # Panics
/// When the payload has 4 GiB or more; nothing that large is ever gathered.
pub(super) fn finish(salt: u64, number: u64, bytes: &mut Vec<u8>, start: usize) {
    let length = bytes.len() - start - HEADER_BYTES;
    bytes.resize(start + length_of(length), 0);

    let (header, payload) = bytes[start..].split_at_mut(HEADER_BYTES);
    let payload_check = crc32c::crc32c(&payload[..length]);
    let length = u32::try_from(length).expect("a frame is far shorter");
    header[0..8].copy_from_slice(&number.to_le_bytes());
    header[8..12].copy_from_slice(&length.to_le_bytes());
    header[12..16].copy_from_slice(&payload_check.to_le_bytes());

    let header_check = header_checksum(salt, &header[..CHECKED_BYTES]);
    header[16..20].copy_from_slice(&header_check.to_le_bytes());
    header[20..24].fill(0);
}

fn header_checksum(salt: u64, header: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&salt.to_le_bytes()), header)
}

/// A complete frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    /// The frame's number.
    pub(super) number: u64,
    /// The position of its payload, which is empty in a seal.
    pub(super) payload: Range<usize>,
}

/// A valid header.
struct Header {
    number: u64,
    payload: Range<usize>,
    check: u32,
}

fn read_header(salt: u64, bytes: &[u8], at: usize) -> Option<Header> {
    let header = bytes.get(at..at.checked_add(HEADER_BYTES)?)?;
    let read_u32 = |range: Range<usize>| u32::from_le_bytes(header[range].try_into().expect("four bytes"));
    if read_u32(16..20) != header_checksum(salt, &header[..CHECKED_BYTES]) || read_u32(20..24) != 0 {
        return None;
    }

    let start = at + HEADER_BYTES;
    let end = start.checked_add(usize::try_from(read_u32(8..12)).ok()?)?;
    Some(Header {
        number: u64::from_le_bytes(header[0..8].try_into().expect("eight bytes")),
        payload: start..end,
        check: read_u32(12..16),
    })
}

/// The frame that begins at `at`, if there is a complete one.
fn read_at(salt: u64, bytes: &[u8], at: usize) -> Option<Frame> {
    let header = read_header(salt, bytes, at)?;
    let payload = bytes.get(header.payload.clone())?;
    (crc32c::crc32c(payload) == header.check).then_some(Frame { number: header.number, payload: header.payload })
}

/// The result of scanning a segment.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SegmentScan {
    /// The complete frames from its beginning, without seals.
    pub(super) frames: Vec<Frame>,
    /// Where the next frame goes: behind the last frame, in place of its seal.
    pub(super) end: usize,
    /// True if nothing but a seal follows from `end` on.
    pub(super) is_clean: bool,
    /// True if something that was complete once is now broken.
    pub(super) is_damaged: bool,
}

/// Reads the frames of a segment. The first must have the number `next`, if that is known.
pub(super) fn scan(salt: u64, bytes: &[u8], mut next: Option<u64>) -> SegmentScan {
    let mut frames = Vec::new();
    let mut end = 0;
    let mut seal_length = 0;
    while let Some(frame) = read_at(salt, bytes, end)
        && next.is_none_or(|next| next == frame.number)
    {
        let length = length_of(frame.payload.len());
        if frame.payload.is_empty() {
            seal_length = length;
            break;
        }
        end = start_at(end + length);
        next = Some(frame.number + 1);
        frames.push(frame);
    }

    let behind_seal = end + seal_length;
    let is_clean = is_zero(bytes.get(behind_seal..).unwrap_or_default());
    let is_damaged = if is_clean {
        false
    } else {
        let is_end_corrupt = seal_length == 0 && is_corrupt(salt, bytes, end, next);
        is_end_corrupt || has_later_frame(salt, bytes, behind_seal, next)
    };
    SegmentScan { frames, end, is_clean, is_damaged }
}

/// True if the data at `at` is neither a frame nor what is left of a torn one.
fn is_corrupt(salt: u64, bytes: &[u8], at: usize, next: Option<u64>) -> bool {
    match read_header(salt, bytes, at) {
        Some(header) => {
            let trailing = bytes.get(header.payload.end..).unwrap_or_default();
            next.is_some_and(|next| next != header.number)
                || !is_zero(trailing)
                || !has_missing_sector(bytes, at, header.payload.end)
        }
        None => {
            let end = bytes.len().min(at + HEADER_BYTES);
            !is_zero(bytes.get(at..end).unwrap_or_default())
        }
    }
}

/// True if a sector between `at` and `end` was not written, other than the one with the header.
fn has_missing_sector(bytes: &[u8], at: usize, end: usize) -> bool {
    let second_sector = (at / SECTOR_BYTES + 1) * SECTOR_BYTES;
    (second_sector..end)
        .step_by(SECTOR_BYTES)
        .any(|start| bytes.get(start..end.min(start + SECTOR_BYTES)).is_none_or(is_zero))
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// True if there is a complete frame behind `from` that can only have been written after `next` was flushed.
fn has_later_frame(salt: u64, bytes: &[u8], from: usize, next: Option<u64>) -> bool {
    let numbers = match next {
        Some(next) => next..next.saturating_add(AHEAD_MAX),
        None => 0..u64::MAX,
    };
    (from..bytes.len())
        .step_by(ALIGNMENT)
        .any(|start| read_at(salt, bytes, start).is_some_and(|frame| numbers.contains(&frame.number)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SALT: u64 = 0x1234_5678_9abc_def0;

    /// Frames with these payloads, numbered from 5, and a seal.
    fn segment(payloads: &[&[u8]]) -> Vec<u8> {
        let mut segment = Vec::new();
        let mut number = 5;
        for payload in payloads {
            segment.extend(frame(number, payload));
            segment.resize(start_at(segment.len()), 0);
            number += 1;
        }
        segment.extend(frame(number, b""));
        segment.resize((segment.len() + SECTOR_BYTES).next_multiple_of(SECTOR_BYTES), 0);
        segment
    }

    fn frame(number: u64, payload: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0; HEADER_BYTES];
        bytes.extend_from_slice(payload);
        finish(SALT, number, &mut bytes, 0);
        bytes
    }

    #[test]
    fn frames_are_read_up_to_the_seal() {
        let bytes = segment(&[b"one", b"twelve bytes"]);

        let scanned = scan(SALT, &bytes, Some(5));

        let payloads: Vec<&[u8]> = scanned.frames.iter().map(|frame| &bytes[frame.payload.clone()]).collect();
        assert_eq!(payloads, [b"one".as_slice(), b"twelve bytes"]);
        assert_eq!(scanned.end, length_of(3) + length_of(12));
        assert!(scanned.is_clean && !scanned.is_damaged);
        assert_eq!(scan(SALT, &bytes, None), scanned);
        assert!(scan(SALT, &bytes, Some(6)).is_damaged, "5 came before");
        assert!(scan(SALT + 1, &bytes, None).frames.is_empty());
    }

    #[test]
    fn flipped_bit_is_detected_as_corruption_or_loses_no_frame() {
        let good = segment(&[b"one", b"two", b"three"]);
        let sealed = scan(SALT, &good, Some(5)).end;

        for bit in 0..(sealed + HEADER_BYTES) * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);

            let scanned = scan(SALT, &bad, Some(5));
            let is_complete = scanned.frames.len() == 3;
            // The padding of a frame has no meaning.
            assert!(is_complete || scanned.is_damaged, "bit {bit}");
            assert!(bit / 8 < sealed || is_complete, "bit {bit}");
        }
    }

    #[test]
    fn run_of_broken_frames_up_to_the_end_is_detected_as_corruption() {
        let payload = [7; 300];
        let good = segment(&[payload.as_slice(); 20]);

        for from in (0..3_000).step_by(8) {
            let mut bad = good.clone();
            for byte in bad.iter_mut().skip(from).step_by(64) {
                *byte ^= 0x40;
            }
            assert!(scan(SALT, &bad, Some(5)).is_damaged, "{from}");
        }
    }

    #[test]
    fn torn_frame_marks_the_end_of_the_log() {
        // Different lengths before the torn frame put its header at many positions within a sector.
        for before in 1..300 {
            let first = vec![1; before];
            let short = segment(&[b"first", &first]);
            let complete = segment(&[b"first", &first, &[7; 2_000]]);
            let from = scan(SALT, &short, Some(5)).end;
            let last = from + length_of(2_000);
            let sectors: Vec<usize> = (from / SECTOR_BYTES..=(last - 1) / SECTOR_BYTES).collect();

            for mask in 0..1_u32 << sectors.len() {
                // The seal behind the frame was not written yet.
                let mut bytes = complete.clone();
                bytes[last..].fill(0);
                for (bit, sector) in sectors.iter().enumerate() {
                    if mask & 1 << bit == 0 {
                        let sector = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
                        let previous = short.get(sector.clone()).unwrap_or(&[0; SECTOR_BYTES]);
                        bytes[sector].copy_from_slice(previous);
                    }
                }

                let scanned = scan(SALT, &bytes, Some(5));
                let is_complete = bytes[..last] == complete[..last];
                assert_eq!(scanned.frames.len(), 2 + usize::from(is_complete));
                assert!(!scanned.is_damaged, "{before} {mask:b}");
            }
        }
    }

    #[test]
    fn flipped_bit_in_the_last_frame_is_detected_even_without_a_seal() {
        let complete = segment(&[b"first", &[7; 1_500]]);
        let end = scan(SALT, &complete, Some(5)).end;

        for bit in 0..end * 8 {
            let mut bytes = complete.clone();
            bytes[end..].fill(0);
            bytes[bit / 8] ^= 1 << (bit % 8);
            let scanned = scan(SALT, &bytes, Some(5));
            assert!(scanned.frames.len() == 2 || scanned.is_damaged, "{bit}");
        }
    }

    #[test]
    fn frame_header_never_spans_two_sectors() {
        assert_eq!(start_from(0), 0);
        assert_eq!(start_from(488), 488);
        assert_eq!(start_from(496), 512);
        assert_eq!(start_from(1_016), 1_024);
        assert_eq!(start_from(1_024), 1_024);
    }
}
