//! Damages samples: flips, cuts, splices, repeats and nests them, and puts numbers at their limits.

use std::ops::Range;

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

/// Inputs grow no longer.
const LENGTH_MAX: usize = 64 << 10;
const CHANGES_MAX: usize = 4;

const NUMBERS: &[&str] = &[
    "0",
    "-1",
    "-0",
    "255",
    "65536",
    "2147483647",
    "2147483648",
    "-2147483649",
    "4294967296",
    "9223372036854775807",
    "9223372036854775808",
    "-9223372036854775808",
    "18446744073709551615",
    "18446744073709551616",
    "1e308",
    "1e999999999",
    "0.000000000000000000000000000001",
    "99999999999999999999999999999999999999999999999999",
    "NaN",
];

/// What surrounds a part of an input, again and again.
const BRACKETS: &[(&str, &str)] = &[
    ("[", "]"),
    ("{\"a\":", "}"),
    ("(", ")"),
    ("{", "}"),
    ("!(", ")"),
    ("- ", ""),
    ("\"", "\""),
    ("{.a[", "]}"),
    ("-", ""),
];

pub struct Mutator<'a> {
    pub random: StdRng,
    pub samples: Vec<&'a [u8]>,
    pub words: &'a [&'a str],
}

impl Mutator<'_> {
    /// A damaged sample.
    pub fn next(&mut self) -> Vec<u8> {
        let mut input = self.sample().to_vec();
        for _ in 0..self.random.random_range(1..=CHANGES_MAX) {
            self.change(&mut input);
            input.truncate(LENGTH_MAX);
        }
        input
    }

    fn sample(&mut self) -> &[u8] {
        self.samples.choose(&mut self.random).copied().unwrap_or_default()
    }

    fn change(&mut self, input: &mut Vec<u8>) {
        let part = self.part(input.len());
        match self.random.random_range(0..9) {
            0 if !part.is_empty() => input[part.start] ^= 1 << self.random.random_range(0..8),
            1 if !part.is_empty() => input[part.start] = self.random.random(),
            2 => drop(input.drain(part)),
            3 => input.truncate(part.start),
            4 => {
                let other = self.sample().to_vec();
                let spliced = self.part(other.len());
                drop(input.splice(part, other[spliced].iter().copied()));
            }
            5 => {
                let times = self.count(part.len());
                let repeated = input[part.clone()].repeat(times);
                drop(input.splice(part, repeated));
            }
            6 => self.nest(input, part),
            7 => {
                let number = NUMBERS.choose(&mut self.random).copied().unwrap_or_default();
                let digits = digits(input, part.start);
                drop(input.splice(digits, number.bytes()));
            }
            _ => {
                let word = self.words.choose(&mut self.random).copied().unwrap_or_default();
                drop(input.splice(part.start..part.start, word.bytes()));
            }
        }
    }

    fn nest(&mut self, input: &mut Vec<u8>, part: Range<usize>) {
        let (open, close) = BRACKETS.choose(&mut self.random).copied().unwrap_or_default();
        let depth = self.count(open.len() + close.len());
        let nested = [open.repeat(depth).as_bytes(), &input[part.clone()], close.repeat(depth).as_bytes()].concat();
        drop(input.splice(part, nested));
    }

    /// Some bytes of an input, mostly few of them.
    fn part(&mut self, length: usize) -> Range<usize> {
        let start = self.random.random_range(0..=length);
        let end = start + self.random.random_range(0..=length - start);
        start..if self.random.random() { end } else { end.min(start + 8) }
    }

    /// How often something of this length is repeated: a few times, or as often as there is room.
    fn count(&mut self, length: usize) -> usize {
        let most = LENGTH_MAX / length.max(1);
        let limit = if self.random.random_range(0..8) == 0 { most } else { most.min(150) };
        self.random.random_range(0..=limit)
    }
}

/// The first number from a place on, or that place.
fn digits(input: &[u8], from: usize) -> Range<usize> {
    let is_digit = |byte: &u8| byte.is_ascii_digit();
    let Some(start) = input[from..].iter().position(is_digit).map(|at| from + at) else { return from..from };
    let length = input[start..].iter().position(|byte| !is_digit(byte)).unwrap_or(input.len() - start);
    start..start + length
}
