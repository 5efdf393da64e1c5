//! Divides the selected specs among independent runs.

use anyhow::{Context, ensure};

use crate::report::Results;

#[derive(Clone, Copy)]
pub struct Shard {
    /// Starts at 1.
    number: usize,
    count: usize,
}

impl Shard {
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let (number, count) = text.split_once('/').context("expected I/N, such as 1/4")?;
        let shard = Self { number: number.parse()?, count: count.parse()? };
        ensure!((1..=shard.count).contains(&shard.number), "I must be between 1 and N");
        Ok(shard)
    }

    /// Removes the specs of the other shards, and returns the Ginkgo flags that skip them. Specs are assigned round-robin,
    /// because slow ones have similar names.
    pub fn restrict(self, planned: &mut Results) -> Vec<String> {
        let mut skips = Vec::new();
        for (index, (name, outcome)) in std::mem::take(&mut planned.0).into_iter().enumerate() {
            if index % self.count + 1 == self.number {
                planned.0.insert(name, outcome);
            } else {
                skips.push(format!(r"--skip=\Q {name}\E$"));
            }
        }
        skips
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spec_belongs_to_one_shard() {
        for (shard, kept, skipped) in [("1/2", "ac", r"--skip=\Q b\E$"), ("2/2", "b", r"--skip=\Q a\E$ --skip=\Q c\E$")]
        {
            let mut planned = Results::of_table("\npassed\tf\ta\npassed\tf\tb\npassed\tf\tc");
            assert_eq!(Shard::parse(shard).unwrap().restrict(&mut planned).join(" "), skipped);
            assert_eq!(planned.0.into_keys().collect::<String>(), kept);
        }
    }

    #[test]
    fn invalid_shards_are_rejected() {
        for text in ["1", "0/2", "3/2", "0/0", "a/2"] {
            assert!(Shard::parse(text).is_err(), "{text}");
        }
    }
}
