//! The search finds what a plain one finds, which tries everything and checks the whole at the end.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{claim, cluster, shown};
use crate::{filter::devices::DeviceState, testing::pod};

#[derive(Clone, Debug)]
struct Device {
    kind: u8,
    bus: u8,
    /// What it takes of the pool's counter.
    takes: u8,
}

#[derive(Clone, Debug)]
struct Wish {
    kind: Option<u8>,
    /// `None` for all.
    count: Option<usize>,
    is_admin: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Constraint {
    None,
    SameBus,
    OtherBus,
}

type Claim = (Vec<Vec<Wish>>, Constraint);
/// Claim, request, alternative and device.
type Chosen = Vec<(usize, usize, usize, usize)>;

prop_compose! {
    fn any_device()(kind in 0..2u8, bus in 0..2u8, takes in 0..3u8) -> Device {
        Device { kind, bus, takes }
    }
}

prop_compose! {
    fn any_wish()(kind in prop::option::weighted(0.6, 0..2u8), count in prop::option::weighted(0.8, 1..3usize),
                  is_admin in prop::bool::weighted(0.2)) -> Wish {
        Wish { kind, count, is_admin }
    }
}

fn any_claim() -> impl Strategy<Value = Claim> {
    let constraint = prop::sample::select(vec![Constraint::None, Constraint::SameBus, Constraint::OtherBus]);
    let requests = prop::collection::vec(prop::collection::vec(any_wish(), 1..3), 1..3);
    (requests, constraint).prop_map(|(mut requests, constraint)| {
        // Alternatives have no administrative access.
        let several = requests.iter_mut().filter(|alternatives| alternatives.len() > 1);
        several.flatten().for_each(|wish| wish.is_admin = false);
        (requests, constraint)
    })
}

/// All choices of so many of these, in order.
fn combinations(from: &[usize], count: usize) -> Vec<Vec<usize>> {
    if count == 0 {
        return vec![Vec::new()];
    }
    let with = |(at, first): (usize, &usize)| {
        combinations(&from[at + 1..], count - 1)
            .into_iter()
            .map(|rest| [vec![*first], rest].concat())
            .collect::<Vec<_>>()
    };
    from.iter().enumerate().flat_map(with).collect()
}

struct Plain<'a> {
    devices: &'a [Device],
    counter: u8,
    claims: &'a [Claim],
}

impl Plain<'_> {
    fn first(&self, claim: usize, request: usize, chosen: &Chosen) -> Option<Chosen> {
        let Some((requests, _)) = self.claims.get(claim) else { return self.is_valid(chosen).then(|| chosen.clone()) };
        let Some(alternatives) = requests.get(request) else { return self.first(claim + 1, 0, chosen) };
        alternatives.iter().enumerate().find_map(|(alternative, wish)| {
            let is_selected = |at: &usize| wish.kind.is_none_or(|kind| self.devices[*at].kind == kind);
            let selected: Vec<usize> = (0..self.devices.len()).filter(is_selected).collect();
            let count = wish.count.unwrap_or(selected.len()).max(1);
            combinations(&selected, count).into_iter().find_map(|devices| {
                let new = devices.into_iter().map(|device| (claim, request, alternative, device));
                self.first(claim, request + 1, &chosen.iter().copied().chain(new).collect())
            })
        })
    }

    fn is_valid(&self, chosen: &Chosen) -> bool {
        let (mut owners, mut within): (BTreeMap<usize, usize>, BTreeMap<(usize, usize), usize>) = Default::default();
        for (claim, request, alternative, device) in chosen {
            *within.entry((*claim, *device)).or_default() += 1;
            if !self.claims[*claim].0[*request][*alternative].is_admin {
                *owners.entry(*device).or_default() += 1;
            }
        }
        let taken: u8 = owners.keys().map(|device| self.devices[*device].takes).sum();
        let meets = |(at, (_, constraint)): (usize, &Claim)| {
            let buses: Vec<u8> = chosen
                .iter()
                .filter(|(claim, ..)| *claim == at)
                .map(|(.., device)| self.devices[*device].bus)
                .collect();
            let pairs = (0..buses.len()).flat_map(|a| (0..a).map(move |b| (a, b)));
            match constraint {
                Constraint::None => true,
                Constraint::SameBus => pairs.into_iter().all(|(a, b)| buses[a] == buses[b]),
                Constraint::OtherBus => pairs.into_iter().all(|(a, b)| buses[a] != buses[b]),
            }
        };
        owners.values().chain(within.values()).all(|count| *count == 1)
            && taken <= self.counter
            && self.claims.iter().enumerate().all(meets)
    }

    fn shown(&self, chosen: &Chosen) -> String {
        let of_claim = |at: usize| {
            let own = chosen.iter().filter(|(claim, ..)| *claim == at);
            let one = |(_, request, alternative, device): &(usize, usize, usize, usize)| {
                let has_alternatives = self.claims[at].0[*request].len() > 1;
                let alternative = if has_alternatives { format!("/a{alternative}") } else { String::new() };
                format!("r{request}{alternative}=g{device}")
            };
            own.map(one).collect::<Vec<_>>().join(" ")
        };
        (0..self.claims.len()).map(of_claim).collect::<Vec<_>>().join(", ")
    }
}

fn slices(devices: &[Device], counter: u8) -> String {
    let device = |(at, device): (usize, &Device)| {
        let Device { kind, bus, takes } = device;
        format!(
            "{{name: g{at}, attributes: {{kind: {{int: {kind}}}, bus: {{int: {bus}}}}}, \
             consumesCounters: [{{counterSet: s, counters: {{c: {{value: '{takes}'}}}}}}]}}"
        )
    };
    let devices: Vec<String> = devices.iter().enumerate().map(device).collect();
    format!(
        "spec: {{nodeName: n1, pool: {{name: p, resourceSliceCount: 2}}, sharedCounters: [{{name: s, counters: {{c: {{value: '{counter}'}}}}}}]}}\n\
         ---\nspec: {{nodeName: n1, pool: {{name: p, resourceSliceCount: 2}}, devices: [{}]}}",
        devices.join(", ")
    )
}

fn requests((requests, constraint): &Claim) -> String {
    let alternative = |(at, wish): (usize, &Wish)| {
        let count = wish.count.map_or("allocationMode: All".to_owned(), |count| format!("count: {count}"));
        let kind = wish
            .kind
            .map(|kind| format!(", selectors: [{{cel: {{expression: \"device.attributes['d'].kind == {kind}\"}}}}]"));
        (at, format!("deviceClassName: gpu, {count}{}", kind.unwrap_or_default()))
    };
    let request = |(at, alternatives): (usize, &Vec<Wish>)| {
        if let [only] = alternatives.as_slice() {
            let (_, fields) = alternative((0, only));
            return format!("{{name: r{at}, exactly: {{{fields}, adminAccess: {}}}}}", only.is_admin);
        }
        let several = alternatives.iter().enumerate().map(alternative);
        let several: Vec<String> = several.map(|(at, fields)| format!("{{name: a{at}, {fields}}}")).collect();
        format!("{{name: r{at}, firstAvailable: [{}]}}", several.join(", "))
    };
    let requests: Vec<String> = requests.iter().enumerate().map(request).collect();
    let constraint = match constraint {
        Constraint::None => "",
        Constraint::SameBus => "{matchAttribute: d/bus}",
        Constraint::OtherBus => "{distinctAttribute: d/bus}",
    };
    format!("{{requests: [{}], constraints: [{constraint}]}}", requests.join(", "))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn the_first_solution_is_that_of_a_plain_search(
        devices in prop::collection::vec(any_device(), 1..5),
        counter in 0..8u8,
        claims in prop::collection::vec(any_claim(), 1..3),
    ) {
        let mut cache = cluster(&slices(&devices, counter));
        let names: Vec<String> = (0..claims.len()).map(|at| format!("c{at}")).collect();
        for (name, one) in names.iter().zip(&claims) {
            claim(&mut cache, name, &requests(one));
        }
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let pod = pod("p").uses(&names).requirements();
        let found = DeviceState::of(&cache, &pod).claims().unwrap().bindings(cache.node("n1").unwrap());
        let found = found.ok().map(|bindings| shown(&bindings));
        let plain = Plain { devices: &devices, counter, claims: &claims };
        let expected = plain.first(0, 0, &Vec::new()).map(|chosen| plain.shown(&chosen));
        prop_assert_eq!(found, expected);
    }
}
