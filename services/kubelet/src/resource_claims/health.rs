//! What one driver has said about the health of its devices, and until when that holds. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use proto::k8s::core::v1::ResourceHealth;
use tokio::time::Instant;

use crate::plugin_api::v1alpha1::{DeviceHealth, HealthStatus};

/// How long a report holds if the driver does not say.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// Keeps the end of a report within what a clock can count.
const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// The bytes of a message that the API takes.
const MESSAGE_MAX: usize = 1024;

/// Names a device among those of its driver: pool and name.
pub type DeviceKey = (String, String);

/// How a device is doing. By default nobody knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    status: HealthStatus,
    message: String,
}

impl Health {
    /// As a pod's status has it.
    pub fn into_resource(self, resource_id: String) -> ResourceHealth {
        let health = match self.status {
            HealthStatus::Healthy => "Healthy",
            HealthStatus::Unhealthy => "Unhealthy",
            // literal: a device's health
            HealthStatus::Unknown => "Unknown",
        };
        let message = Some(self.message).filter(|message| !message.is_empty());
        ResourceHealth { resource_id, health: health.to_owned(), message }
    }
}

#[derive(Debug)]
struct Report {
    health: Health,
    until: Instant,
}

/// The last report of each device. All that changes it returns the devices whose health is different afterwards.
#[derive(Debug, Default)]
pub struct HealthTable(BTreeMap<DeviceKey, Report>);

impl HealthTable {
    pub fn health(&self, device: &DeviceKey) -> Health {
        self.0.get(device).map(|report| report.health.clone()).unwrap_or_default()
    }

    /// Takes a report that has arrived `now`. Devices that it leaves out stay as they are.
    pub fn report(&mut self, devices: Vec<DeviceHealth>, now: Instant) -> BTreeSet<DeviceKey> {
        let mut changed = BTreeSet::new();
        for reported in devices {
            let status = reported.health();
            let Some(device) = reported.device.filter(|device| !device.device_name.is_empty()) else { continue };
            let key = (device.pool_name, device.device_name);
            let health = Health { status, message: shortened(reported.message) };
            if self.health(&key) != health {
                changed.insert(key.clone());
            }
            self.0.insert(key, Report { health, until: now + timeout(reported.health_check_timeout_seconds) });
        }
        changed
    }

    /// When [`Self::expire`] has something to do next.
    pub fn next_expiry(&self) -> Option<Instant> {
        self.0.values().map(|report| report.until).min()
    }

    /// Forgets the reports whose time is over.
    pub fn expire(&mut self, now: Instant) -> BTreeSet<DeviceKey> {
        self.forget(|report| report.until <= now)
    }

    /// Forgets all reports.
    pub fn clear(&mut self) -> BTreeSet<DeviceKey> {
        self.forget(|_| true)
    }

    fn forget(&mut self, is_over: impl Fn(&Report) -> bool) -> BTreeSet<DeviceKey> {
        let known = self.0.iter().filter(|(_, report)| is_over(report) && report.health != Health::default());
        let changed = known.map(|(key, _)| key.clone()).collect();
        self.0.retain(|_, report| !is_over(report));
        changed
    }
}

fn timeout(seconds: i64) -> Duration {
    match u64::try_from(seconds) {
        Ok(0) | Err(_) => TIMEOUT_DEFAULT,
        Ok(seconds) => Duration::from_secs(seconds).min(TIMEOUT_MAX),
    }
}

fn shortened(mut message: String) -> String {
    const MORE: &str = "...";
    if message.len() > MESSAGE_MAX {
        let end = message.floor_char_boundary(MESSAGE_MAX - MORE.len());
        message.truncate(end);
        message.push_str(MORE);
    }
    message
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::plugin_api::v1alpha1::DeviceIdentifier;

    /// The report of a device in the pool "pool".
    pub fn reported(name: &str, status: HealthStatus, message: &str, seconds: i64) -> DeviceHealth {
        DeviceHealth {
            device: Some(DeviceIdentifier { pool_name: "pool".into(), device_name: name.into() }),
            health: status.into(),
            last_updated_time: 0,
            health_check_timeout_seconds: seconds,
            message: message.into(),
        }
    }

    fn names(changed: BTreeSet<DeviceKey>) -> String {
        changed.into_iter().map(|(_, name)| name).collect::<Vec<_>>().join(" ")
    }

    fn shown(table: &HealthTable, name: &str) -> ResourceHealth {
        table.health(&("pool".to_owned(), name.to_owned())).into_resource(name.to_owned())
    }

    #[test]
    fn a_repeated_health_report_is_no_change() {
        let (mut table, now) = (HealthTable::default(), Instant::now());
        let mut report =
            |status, message: &str, seconds| names(table.report(vec![reported("a", status, message, seconds)], now));
        assert_eq!(report(HealthStatus::Unknown, "", 0), "");
        assert_eq!(report(HealthStatus::Healthy, "", 0), "a");
        assert_eq!(report(HealthStatus::Healthy, "", 60), "");
        assert_eq!(report(HealthStatus::Healthy, "warm", 60), "a");
        assert_eq!(report(HealthStatus::Unhealthy, "warm", 60), "a");
        assert_eq!(names(table.clear()), "a");
        assert_eq!((shown(&table, "a").health.as_str(), shown(&table, "a").message), ("Unknown", None));
    }

    #[test]
    fn a_device_is_unknown_once_its_last_report_has_timed_out() {
        let (mut table, start) = (HealthTable::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let healthy = |name: &str, seconds| reported(name, HealthStatus::Healthy, "", seconds);
        table.report(vec![healthy("a", 0), healthy("b", -1), healthy("c", 5), healthy("d", i64::MAX)], start);
        table.report(vec![healthy("c", 5)], at(4));
        assert_eq!(table.next_expiry(), Some(at(9)));
        assert_eq!(names(table.expire(at(8))), "");
        assert_eq!(names(table.expire(at(9))), "c");
        assert_eq!([shown(&table, "a").health, shown(&table, "c").health], ["Healthy", "Unknown"]);
        assert_eq!(table.next_expiry(), Some(at(30)));
        assert_eq!(names(table.expire(at(30))), "a b");
        assert_eq!(shown(&table, "d").health, "Healthy");
    }

    #[test]
    fn reports_without_a_device_or_with_a_strange_health_change_nothing() {
        let healthy = |name: &str| reported(name, HealthStatus::Healthy, "", 0);
        let odd = vec![
            healthy(""),
            DeviceHealth { device: None, ..healthy("a") },
            DeviceHealth { health: 7, ..healthy("b") },
        ];
        let mut table = HealthTable::default();
        assert!(table.report(odd, Instant::now()).is_empty());
        assert!(table.clear().is_empty());
    }

    #[test]
    fn a_long_message_is_cut_between_characters() {
        assert_eq!(shortened("x".repeat(1024)), "x".repeat(1024));
        assert_eq!(shortened("x".repeat(1025)), format!("{}...", "x".repeat(1021)));
        assert_eq!(shortened("é".repeat(513)), format!("{}...", "é".repeat(510)));
    }
}
