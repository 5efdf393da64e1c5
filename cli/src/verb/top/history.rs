//! `stay top --since`: the usage that nodes have recorded.

use std::cmp::Reverse;

use anyhow::{bail, ensure};
use api_client::Error;
use diagnosis::history::local_time;
use proto::forestay::node::v1::{HistorySelector, ListUsageRequest, UsageKind, UsagePoint, UsageSeries};
use tonic::Code;

use super::SortBy;
use crate::{
    duration,
    output::{Streams, columns},
    session::Session,
};

const TIMELINE_ROWS: u32 = 24;
const SERIES_MAX: u32 = 1000;

pub struct Report {
    pub kind: UsageKind,
    pub selector: HistorySelector,
    /// In seconds.
    pub since: u32,
    pub sort_by: Option<SortBy>,
    pub no_headers: bool,
}

/// Cells with the headers of their columns.
type Row = Vec<(&'static str, String)>;

pub fn period(text: &str) -> anyhow::Result<u32> {
    let seconds = duration::seconds(text)?;
    ensure!((1..=7 * 24 * 3600).contains(&seconds), "the period must be greater than 0 and at most 7d");
    Ok(seconds.try_into()?)
}

impl Report {
    pub async fn print(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let request = ListUsageRequest {
            kind: self.kind.into(),
            selector: Some(self.selector.clone()),
            since_seconds: self.since,
            points: if self.selector.name.is_empty() { 0 } else { TIMELINE_ROWS },
            limit: SERIES_MAX,
        };
        let found = match session.client()?.node_history().list_usage(request).await {
            Err(status) if status.code() == Code::Unimplemented => {
                bail!("usage history requires Forestay 0.4 or later on the masters")
            }
            found => found.map_err(Error::from)?.into_inner(),
        };
        session.warn_if_partial(&found.skipped_nodes, found.is_truncated);
        if found.series.is_empty() {
            writeln!(streams.err, "No usage was recorded in this period. Nodes take a sample every 30 seconds.")?;
        }
        Ok(columns::print(streams.out, &self.table(&found.series))?)
    }

    /// A row for each series, or for each point if the selector has a name.
    fn table(&self, all: &[UsageSeries]) -> Vec<Vec<String>> {
        let mut rows = Vec::new();
        for series in all {
            let points_per_row = if self.selector.name.is_empty() { usize::MAX } else { 1 };
            for points in series.points.chunks(points_per_row) {
                let rank = self.sort_by.map(|by| match by {
                    SortBy::Cpu => mean_cpu(points),
                    SortBy::Memory => peak(points, |point| point.memory_bytes),
                });
                rows.push((Reverse(rank), self.row(series, points)));
            }
        }
        rows.sort();
        let first = rows.first().filter(|_| !self.no_headers);
        let header: Option<Vec<String>> =
            first.map(|(_, row)| row.iter().map(|(name, _)| (*name).to_owned()).collect());
        header
            .into_iter()
            .chain(rows.into_iter().map(|(_, row)| row.into_iter().map(|(_, cell)| cell).collect()))
            .collect()
    }

    fn row(&self, series: &UsageSeries, points: &[UsagePoint]) -> Row {
        let (meta, last) = (series.metadata.clone().unwrap_or_default(), points.last().copied().unwrap_or_default());
        let (is_summary, time) = (self.selector.name.is_empty(), local_time(last.time_seconds.saturating_mul(1000)));
        let sum = |field: fn(&UsagePoint) -> u32| points.iter().map(|point| u64::from(field(point))).sum::<u64>();
        let volume = mebibytes(peak(points, |point| point.volume_bytes));
        let mut row = Row::new();
        if self.selector.namespace.is_empty() && self.kind != UsageKind::Node {
            row.push(("NAMESPACE", meta.namespace));
        }
        row.push(if is_summary { ("NAME", meta.name) } else { ("TIME", time.clone()) });
        if self.kind != UsageKind::Claim {
            row.push(("CPU(mean)", format!("{}m", mean_cpu(points).div_ceil(1_000_000))));
            row.push(("MEMORY(peak)", mebibytes(peak(points, |point| point.memory_bytes))));
            row.push(("READY", percent(sum(|point| point.ready_samples), sum(|point| point.samples))));
        }
        match self.kind {
            UsageKind::Pod => {
                row.extend([("RESTARTS", sum(|point| point.restarts).to_string()), ("CLAIMS(peak)", volume)])
            }
            UsageKind::Node => row.push(("DISK(peak)", volume)),
            UsageKind::Claim => {
                let (used, size) = (last.volume_bytes, series.volume_capacity_bytes);
                row.extend([("USED", mebibytes(used)), ("SIZE", mebibytes(size)), ("USED(%)", percent(used, size))]);
                row.extend(is_summary.then_some(("PEAK", volume)));
            }
        }
        if is_summary && self.kind != UsageKind::Node {
            row.push(("LAST SEEN", if series.has_ended { time } else { "now".to_owned() }));
        }
        row
    }
}

fn mean_cpu(points: &[UsagePoint]) -> u64 {
    let total = points.iter().map(|point| point.cpu_nanocores.saturating_mul(point.samples.into()));
    total.fold(0, u64::saturating_add) / points.iter().map(|point| u64::from(point.samples)).sum::<u64>().max(1)
}

fn peak(points: &[UsagePoint], field: fn(&UsagePoint) -> u64) -> u64 {
    points.iter().map(field).max().unwrap_or_default()
}

fn mebibytes(bytes: u64) -> String {
    format!("{}Mi", bytes >> 20)
}

fn percent(part: u64, whole: u64) -> String {
    format!("{}%", part.saturating_mul(100) / whole.max(1))
}

#[cfg(test)]
mod tests {
    use proto::k8s::meta::v1::ObjectMeta;

    use super::*;

    #[test]
    fn summary_weights_intervals_by_their_samples() {
        let busy = UsagePoint {
            cpu_nanocores: 400_000_000,
            memory_bytes: 9 << 20,
            restarts: 2,
            samples: 1,
            ..UsagePoint::default()
        };
        let idle = UsagePoint { samples: 3, ready_samples: 3, ..UsagePoint::default() };
        let metadata = Some(ObjectMeta { namespace: "shop".into(), name: "web".into(), ..ObjectMeta::default() });
        let series = UsageSeries { metadata, points: vec![busy, idle], ..UsageSeries::default() };
        let report = Report {
            kind: UsageKind::Pod,
            selector: HistorySelector::default(),
            since: 60,
            sort_by: None,
            no_headers: true,
        };
        assert_eq!(report.table(&[series]), [["shop", "web", "100m", "9Mi", "75%", "2", "0Mi", "now"]]);
    }
}
