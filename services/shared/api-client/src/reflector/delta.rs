//! [`PodBytes`]: the protobuf of a pod, stored whole or as its differences from a similar pod.
//!
//! A delta is a sequence of steps. A step is a range of the base to copy (start and length), then a length and as many literal
//! bytes. The numbers are varints.

use std::{ops::Range, sync::Arc};

/// The shortest range that is copied from the base.
const WORD: usize = 8;
/// The distance between indexed positions of the base.
const STRIDE: usize = 4;
const TABLE_BITS: u32 = 11;

pub(super) struct PodBytes {
    base: Arc<[u8]>,
    /// `None` if `base` is the pod itself.
    delta: Option<Box<[u8]>>,
}

impl PodBytes {
    pub(super) fn new(whole: Arc<[u8]>) -> Self {
        Self { base: whole, delta: None }
    }

    pub(super) fn get(&self) -> Arc<[u8]> {
        match &self.delta {
            Some(delta) => expand(&self.base, delta).into(),
            None => self.base.clone(),
        }
    }

    /// Keeps only the differences from `base`. If there are too many, returns this pod as the base for the next ones.
    pub(super) fn compress(&mut self, base: &Arc<[u8]>) -> Option<Arc<[u8]>> {
        if self.delta.is_some() || Arc::ptr_eq(&self.base, base) {
            return None;
        }
        // A pending pod is a poor base for running ones, because it lacks their status.
        if self.base.len() <= base.len() + base.len() / 8 {
            let delta = differences(base, &self.base);
            if delta.len() <= self.base.len() / 2 {
                *self = Self { base: base.clone(), delta: Some(delta.as_slice().into()) };
                return None;
            }
        }
        Some(self.base.clone())
    }
}

fn differences(base: &[u8], bytes: &[u8]) -> Vec<u8> {
    let mut positions = [0_u16; 1 << TABLE_BITS];
    for at in (0..u16::MAX).step_by(STRIDE) {
        let Some(word) = word_at(base, usize::from(at)) else { break };
        positions[slot(word)] = at;
    }
    let mut delta = Vec::with_capacity(bytes.len() / 2);
    let (mut copied, mut literal_start, mut at) = (0_usize..0, 0_usize, 0_usize);
    while let Some(word) = word_at(bytes, at) {
        // Most fields that differ have the same length in both pods.
        let candidates = [copied.end + at - literal_start, usize::from(positions[slot(word)])];
        let Some(found) = candidates.into_iter().find(|found| word_at(base, *found) == Some(word)) else {
            at += 1;
            continue;
        };
        let before = common_len(bytes[literal_start..at].iter().rev(), base[..found].iter().rev());
        let after = common_len(bytes[at..].iter(), base[found..].iter());
        push_step(&mut delta, copied, &bytes[literal_start..at - before]);
        copied = found - before..found + after;
        at += after;
        literal_start = at;
    }
    push_step(&mut delta, copied, &bytes[literal_start..]);
    delta
}

fn word_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk::<WORD>()?))
}

/// Fibonacci hashing. A collision only makes the delta longer.
fn slot(word: u64) -> usize {
    (word.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (u64::BITS - TABLE_BITS)) as usize
}

fn common_len<'a>(one: impl Iterator<Item = &'a u8>, other: impl Iterator<Item = &'a u8>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).count()
}

fn push_step(delta: &mut Vec<u8>, copied: Range<usize>, literal: &[u8]) {
    for number in [copied.start, copied.len(), literal.len()] {
        prost::encoding::encode_varint(number as u64, &mut *delta);
    }
    delta.extend_from_slice(literal);
}

fn expand(base: &[u8], mut delta: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(base.len() + delta.len());
    while !delta.is_empty() {
        let [start, len, literal_len] =
            [(); 3].map(|()| prost::decode_length_delimiter(&mut delta).expect("`push_step` wrote three numbers"));
        let (literal, rest) = delta.split_at(literal_len);
        bytes.extend_from_slice(&base[start..start + len]);
        bytes.extend_from_slice(literal);
        delta = rest;
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(range: Range<u32>) -> Arc<[u8]> {
        range.flat_map(|number| number.to_string().into_bytes()).collect()
    }

    #[test]
    fn edited_bytes_expand_unchanged() {
        for base in [numbers(0..0), numbers(0..5), numbers(0..200), numbers(0..20_000), vec![7_u8; 100].into()] {
            for at in (0..=base.len()).step_by(1 + base.len() / 20) {
                let (head, tail) = base.split_at(at);
                for bytes in [head.to_vec(), [tail, head].concat(), [head, b"new".as_slice(), tail].concat()] {
                    assert_eq!(expand(&base, &differences(&base, &bytes)), bytes);
                }
            }
        }
    }

    #[test]
    fn similar_pod_is_compressed_and_others_become_the_base() {
        let base = numbers(1000..1400);
        for (range, is_similar) in [(1001..1402, true), (1000..1500, false), (7000..7400, false)] {
            let whole = numbers(range);
            let mut pod = PodBytes::new(whole.clone());
            assert_eq!(pod.compress(&base).is_none(), is_similar);
            assert_eq!(pod.get(), whole);
            assert_eq!(pod.delta.is_some_and(|delta| delta.len() < 32), is_similar);
        }
    }
}
