//! Seeded random changes, for tests that compare incremental state with a recount.

use std::collections::BTreeMap;

use api_client::ObjectName;
use proptest::{
    strategy::{Strategy, ValueTree},
    test_runner::TestRunner,
};
use proto::Resource;

use crate::testing::named;

pub struct Random(TestRunner);

impl Random {
    pub fn seeded() -> Self {
        // The default runner reads `PROPTEST_RNG_SEED`.
        Self(if test_seeds::is_default() { TestRunner::deterministic() } else { TestRunner::default() })
    }

    pub fn below(&mut self, end: usize) -> usize {
        (0..end).new_tree(&mut self.0).unwrap().current()
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }
}

/// Creates, replaces and deletes objects. Calls `check` with the states before and after each change, and with all objects.
pub fn for_each_change<K: Resource>(
    fill: impl Fn(&mut Random, &mut K),
    mut check: impl FnMut(&ObjectName, [Option<&K>; 2], &[&K]),
) {
    let (mut random, mut objects) = (Random::seeded(), BTreeMap::new());
    for _ in 0..500 {
        let mut object: K = named(&format!("object-{}", random.below(8)));
        fill(&mut random, &mut object);
        let name = ObjectName::new(&object.meta().namespace, &object.meta().name);
        let before = if random.below(4) == 0 { objects.remove(&name) } else { objects.insert(name.clone(), object) };
        check(&name, [before.as_ref(), objects.get(&name)], &objects.values().collect::<Vec<_>>());
    }
}
