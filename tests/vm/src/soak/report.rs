//! What happened in a soak test, and its summary. Pure.

use std::{collections::BTreeSet, fmt};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Write,
    Request,
    Rollout,
}

#[derive(Clone, Debug)]
pub enum Event {
    /// An operation that began in the second `began` has ended.
    Ended {
        operation: Operation,
        number: u64,
        began: u64,
        error: Option<String>,
    },
    PowerCut(Vec<String>),
    Recovered,
    /// The output of `usage.sh` on all machines.
    Usage(String),
    HostLoad(f64),
    /// The numbers of the writes that the API server of a machine returns intact at the end.
    ReadBack(String, BTreeSet<u64>),
    /// Fails the test.
    Failure(String),
}

/// The events of a run, each with its second.
#[derive(Debug, Default)]
pub struct Report {
    pub(super) events: Vec<(u64, Event)>,
}

/// From a power cut until the cluster has recovered.
struct Outage<'a> {
    machines: &'a [String],
    began: u64,
    ended: Option<u64>,
}

impl Report {
    /// Whether writes were acknowledged, all of them were read back, and the cluster always recovered.
    pub fn has_passed(&self) -> bool {
        let has_failure = self.events.iter().any(|(_, event)| matches!(event, Event::Failure(_)));
        !has_failure && !self.acknowledged().is_empty() && self.lost().is_some_and(|lost| lost.is_empty())
    }

    fn acknowledged(&self) -> BTreeSet<u64> {
        let numbers = self.events.iter().filter_map(|(_, event)| match event {
            Event::Ended { operation: Operation::Write, number, error: None, .. } => Some(*number),
            _ => None,
        });
        numbers.collect()
    }

    /// The acknowledged writes that any machine lacks; `None` if nothing was read back.
    fn lost(&self) -> Option<BTreeSet<u64>> {
        let acknowledged = self.acknowledged();
        let mut lost: Option<BTreeSet<u64>> = None;
        for (_, event) in &self.events {
            if let Event::ReadBack(_, found) = event {
                lost.get_or_insert_with(BTreeSet::new).extend(acknowledged.difference(found).copied());
            }
        }
        lost
    }

    fn outages(&self) -> Vec<Outage<'_>> {
        let mut outages = Vec::new();
        for (at, (second, event)) in self.events.iter().enumerate() {
            if let Event::PowerCut(machines) = event {
                let recovery = self.events[at..].iter().find(|(_, later)| matches!(later, Event::Recovered));
                outages.push(Outage { machines, began: *second, ended: recovery.map(|(second, _)| *second) });
            }
        }
        outages
    }

    /// For each kind of operation, how many failed of those that `is_counted` selects by their first and last second.
    fn failures(&self, is_counted: impl Fn(u64, u64) -> bool) -> String {
        let columns = [Operation::Write, Operation::Request, Operation::Rollout].map(|kind| {
            let (mut failed, mut all) = (0_usize, 0_usize);
            for (ended, event) in &self.events {
                if let Event::Ended { operation, began, error, .. } = event
                    && *operation == kind
                    && is_counted(*began, *ended)
                {
                    failed += usize::from(error.is_some());
                    all += 1;
                }
            }
            format!("{failed:>6} of {all:<5}")
        });
        columns.concat().trim_end().to_owned()
    }
}

impl Outage<'_> {
    fn overlaps(&self, began: u64, ended: u64) -> bool {
        ended >= self.began && self.ended.is_none_or(|recovered| began <= recovered)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outages = self.outages();
        writeln!(out, "{:<50}     writes        requests       rollouts", "Failed")?;
        for outage in &outages {
            let recovery = match outage.ended {
                Some(ended) => format!("recovered in {} s", ended - outage.began),
                None => "not recovered".to_owned(),
            };
            let title = format!("cut of {} at {} s, {recovery}", outage.machines.join(" "), outage.began);
            writeln!(out, "{title:<50}{}", self.failures(|began, ended| outage.overlaps(began, ended)))?;
        }
        let between = self.failures(|began, ended| !outages.iter().any(|outage| outage.overlaps(began, ended)));
        writeln!(out, "{:<50}{between}", "between cuts")?;
        writeln!(out, "{:<50}{}\n", "in all", self.failures(|_, _| true))?;

        let mut loads: Vec<f64> = Vec::new();
        for (second, event) in &self.events {
            match event {
                Event::Usage(usage) => writeln!(out, "At {second} s:\n{usage}")?,
                Event::HostLoad(load) => loads.push(*load),
                Event::ReadBack(machine, found) => writeln!(out, "{machine} has {} writes", found.len())?,
                Event::Failure(error) => writeln!(out, "Error at {second} s: {error}")?,
                Event::Ended { .. } | Event::PowerCut(_) | Event::Recovered => {}
            }
        }
        loads.sort_by(f64::total_cmp);
        if let Some(highest) = loads.last() {
            writeln!(out, "Load average of the host: median {:.1}, highest {highest:.1}", loads[loads.len() / 2])?;
        }
        let lost = match self.lost() {
            None => "not checked".to_owned(),
            Some(lost) if lost.is_empty() => "0".to_owned(),
            Some(lost) => format!("{} {lost:?}", lost.len()),
        };
        writeln!(out, "Writes acknowledged: {}, lost: {lost}", self.acknowledged().len())?;
        writeln!(out, "{}", if self.has_passed() { "PASSED" } else { "FAILED" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(number: u64, error: Option<&str>) -> Event {
        Event::Ended { operation: Operation::Write, number, began: 0, error: error.map(str::to_owned) }
    }

    fn read_back(numbers: &[u64]) -> Event {
        Event::ReadBack("m1".to_owned(), numbers.iter().copied().collect())
    }

    fn report(events: &[Event]) -> Report {
        Report { events: events.iter().map(|event| (0, event.clone())).collect() }
    }

    #[test]
    fn an_acknowledged_write_that_one_machine_lacks_is_lost() {
        let report = report(&[write(1, None), write(2, None), read_back(&[1]), read_back(&[1, 2])]);
        assert!(report.to_string().ends_with("Writes acknowledged: 2, lost: 1 {2}\nFAILED\n"), "{report}");
    }

    #[test]
    fn an_unacknowledged_write_may_or_may_not_exist() {
        let timeout = Some("timeout");
        assert!(report(&[write(1, None), write(2, timeout), write(3, timeout), read_back(&[1, 2])]).has_passed());
    }

    #[test]
    fn a_run_fails_without_writes_without_their_check_or_without_recovery() {
        assert!(!report(&[read_back(&[])]).has_passed());
        assert!(!report(&[write(1, None)]).has_passed());
        assert!(!report(&[write(1, None), Event::Failure("no recovery".to_owned()), read_back(&[1])]).has_passed());
    }

    #[test]
    fn a_request_belongs_to_a_cut_if_it_overlaps_the_time_until_recovery() {
        let failed =
            |began| Event::Ended { operation: Operation::Request, number: 0, began, error: Some(String::new()) };
        let cut = || Event::PowerCut(vec!["m2".to_owned()]);
        let events = vec![
            (9, failed(5)),
            (10, cut()),
            (12, failed(8)),
            (50, Event::Recovered),
            (55, failed(49)),
            (56, failed(51)),
            (90, cut()),
            (999, failed(998)),
        ];
        let text = Report { events }.to_string();
        let rows: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let expected = [
            "cut of m2 at 10 s, recovered in 40 s 0 of 0 2 of 2 0 of 0",
            "cut of m2 at 90 s, not recovered 0 of 0 1 of 1 0 of 0",
            "between cuts 0 of 0 2 of 2 0 of 0",
            "in all 0 of 0 5 of 5 0 of 0",
        ];
        assert_eq!(rows[1..5], expected);
    }
}
