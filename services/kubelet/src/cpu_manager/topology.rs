//! Sets of CPUs, and which ones belong together. Pure, but for [`Topology::read`].

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

pub type CpuSet = BTreeSet<u32>;

/// More than any kernel has.
const CPU_MAX: u32 = 1 << 16;

/// Reads the kernel's format: "0-3,8".
pub fn parse(text: &str) -> Option<CpuSet> {
    let mut cpus = CpuSet::new();
    for part in text.trim().split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last): (u32, u32) = (first.parse().ok()?, last.parse().ok()?);
        cpus.extend((first <= last && last < CPU_MAX).then_some(first..=last)?);
    }
    Some(cpus)
}

pub fn text(cpus: &CpuSet) -> String {
    cpus.iter().map(u32::to_string).collect::<Vec<_>>().join(",")
}

/// The socket and the core of each CPU that is online.
#[derive(Clone, Debug, Default)]
pub struct Topology(pub BTreeMap<u32, (u32, u32)>);

impl Topology {
    pub fn read() -> Self {
        const ROOT: &str = "/sys/devices/system/cpu";
        // trusted: provided by the kernel
        let set = |path: String| parse(&fs::read_to_string(format!("{ROOT}/{path}")).ok()?);
        // Each group is named by its first CPU.
        let group =
            |cpu: u32, name: &str| set(format!("cpu{cpu}/topology/{name}")).and_then(|cpus| cpus.first().copied());
        let place = |cpu| {
            (cpu, (group(cpu, "core_siblings_list").unwrap_or(0), group(cpu, "thread_siblings_list").unwrap_or(cpu)))
        };
        Self(set("online".to_owned()).unwrap_or_default().into_iter().map(place).collect())
    }

    pub fn all(&self) -> CpuSet {
        self.0.keys().copied().collect()
    }

    /// Takes so many of the free CPUs: from the fullest socket that has enough, as whole cores where possible, and the rest
    /// from cores that are in use already. None if too few are free.
    pub fn take(&self, free: &CpuSet, count: usize) -> Option<CpuSet> {
        let mut cores: BTreeMap<(u32, u32), (Vec<u32>, usize)> = BTreeMap::new();
        for (cpu, place) in &self.0 {
            let (unused, size) = cores.entry(*place).or_default();
            unused.extend(free.get(cpu));
            *size += 1;
        }
        let mut taken = CpuSet::new();
        while taken.len() < count {
            let wanted = count - taken.len();
            let mut sockets: BTreeMap<u32, usize> = BTreeMap::new();
            cores.iter().for_each(|((socket, _), (unused, _))| *sockets.entry(*socket).or_default() += unused.len());
            let fitting = sockets.iter().filter(|(_, left)| **left >= wanted).min_by_key(|(_, left)| **left);
            let socket = *fitting.or_else(|| sockets.iter().max_by_key(|(_, left)| **left))?.0;
            let open = cores.iter_mut().filter(|((own, _), (unused, _))| *own == socket && !unused.is_empty());
            let (_, (unused, _)) =
                open.min_by_key(|(_, (unused, size))| (unused.len() != *size || *size > wanted, unused.len()))?;
            taken.extend(unused.drain(..unused.len().min(wanted)));
        }
        Some(taken)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Two sockets of two cores, whose second threads are 4 to 7.
    pub fn machine() -> Topology {
        Topology((0..8).map(|cpu| (cpu, (cpu % 4 / 2, cpu % 4))).collect())
    }

    #[test]
    fn whole_cores_of_one_socket_come_first() {
        let take = |free, count| machine().take(&parse(free).unwrap(), count).map(|cpus| text(&cpus));
        for (free, count, taken) in
            [("1-7", 1, "4"), ("1-7", 2, "1,5"), ("1-7", 3, "1,4,5"), ("1-7", 4, "2,3,6,7"), ("1-7", 6, "1,2,3,5,6,7")]
        {
            assert_eq!(take(free, count).as_deref(), Some(taken), "{count}");
        }
        assert_eq!(take("1-7", 8), None);
    }

    #[test]
    fn a_list_of_cpus_has_ranges_of_bounded_size() {
        assert_eq!(parse("0-2,8\n"), Some([0, 1, 2, 8].into()));
        assert_eq!(["", "3-1", "0-4000000000", "a", "1,"].map(parse), [const { None }; 5]);
    }
}
