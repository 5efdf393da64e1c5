//! Decides the next step for a host. Times are Unix seconds.

use std::collections::VecDeque;

use gateway_table::managed::{LOCAL_ISSUER, Record};

pub const MINUTE: i64 = 60;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;
/// Let's Encrypt recommends renewing shorter certificates after half of their lifetime.
const SHORT_LIFETIME: i64 = 10 * DAY;

/// Domains that do not exist in the public DNS. An existing local CA is constrained to this list.
pub const PRIVATE_DOMAINS: &[&str] = &[
    "corp",
    "example",
    "home",
    "home.arpa",
    "internal",
    "intranet",
    "invalid",
    "lan",
    "local",
    "localdomain",
    "localhost",
    "private",
    "svc",
    "test",
];

/// Let's Encrypt allows an account 300 orders in three hours. New hosts leave a part of that to renewals.
const HOURLY_ORDERS_MAX: usize = 90;
const HOURLY_FIRST_ORDERS_MAX: usize = 60;
const HOURLY_NAMESPACE_ORDERS_MAX: usize = 30;

const TERMS_REQUIRED: &str = "public host names need an ACME account; to accept the CA's terms of service, run `forestay settings set acme-accept-terms=true` on a master";
const WILDCARD: &str = "HTTP-01 cannot validate a wildcard; provide a TLS Secret, for example from cert-manager";
const NO_DOMAIN: &str = "certificates are issued only for host names that include a domain; use a name such as shop.internal, or provide a TLS Secret";
pub const THROTTLED: &str = "too many certificates were ordered in the last hour; this one is queued";

pub struct Snapshot<'a> {
    pub now: i64,
    /// The ACME directory, once its terms are accepted.
    pub directory: Option<&'a str>,
    /// The local CA's certificate, if it exists.
    pub local_ca: Option<&'a str>,
    pub has_address: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    WaitUntil(i64),
    SignLocally,
    Order,
    /// Asks the CA when to renew.
    CheckRenewal,
    Report(&'static str),
    Delete,
}

pub fn is_private(host: &str) -> bool {
    PRIVATE_DOMAINS
        .iter()
        .any(|domain| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')))
}

pub fn plan(snapshot: &Snapshot<'_>, host: &str, record: &Record) -> Step {
    let renewal = renewal_time(record);
    let is_fresh = !record.chain_pem.is_empty() && !record.key_pem.is_empty() && snapshot.now < renewal;
    if is_private(host) {
        let is_current = snapshot.local_ca.is_some_and(|ca| record.chain_pem.ends_with(ca));
        let is_valid_yet = record.issued <= snapshot.now + HOUR;
        return if is_fresh && is_current && is_valid_yet { Step::WaitUntil(renewal) } else { Step::SignLocally };
    }
    match snapshot.directory {
        _ if host.starts_with('*') => report(record, WILDCARD),
        _ if !host.contains('.') || host.parse::<std::net::IpAddr>().is_ok() => report(record, NO_DOMAIN),
        directory if is_fresh && directory.is_none_or(|directory| directory == record.issuer) => {
            let check = directory.map_or(i64::MAX, |_| record.next_check.max(record.issued + HOUR));
            if !record.error.is_empty() {
                Step::Report("")
            } else if snapshot.now < check {
                Step::WaitUntil(renewal.min(check))
            } else {
                Step::CheckRenewal
            }
        }
        None => report(record, TERMS_REQUIRED),
        Some(directory) if directory == record.attempted_issuer && snapshot.now < record.next_attempt => {
            Step::WaitUntil(record.next_attempt)
        }
        Some(_) if snapshot.has_address => Step::Order,
        Some(_) => report(record, ""),
    }
}

/// The CA's suggestion can only advance the renewal.
fn renewal_time(record: &Record) -> i64 {
    let lifetime = record.expires - record.issued;
    let regular = record.issued + if lifetime < SHORT_LIFETIME { lifetime / 2 } else { lifetime / 3 * 2 };
    let time = if record.suggested_renewal > 0 { regular.min(record.suggested_renewal) } else { regular };
    // The minimum keeps a wrong clock from causing a loop of orders.
    time.max(record.issued + HOUR)
}

/// A public certificate and its backoff outlast the route, so that recreating the route costs no order.
pub fn plan_unused(now: i64, record: &Record) -> Step {
    let needed_until = record.expires.max(record.next_attempt);
    if record.issuer != LOCAL_ISSUER && now < needed_until { Step::WaitUntil(needed_until) } else { Step::Delete }
}

pub fn report(record: &Record, error: &'static str) -> Step {
    if record.error == error { Step::WaitUntil(i64::MAX) } else { Step::Report(error) }
}

/// The wait after this many attempts. Let's Encrypt allows five failed validations per host and hour.
pub fn backoff(attempts: i64) -> i64 {
    match attempts {
        ..=1 => 2 * MINUTE,
        2 => 5 * MINUTE,
        3 => 15 * MINUTE,
        4..=24 => HOUR,
        _ => 12 * HOUR,
    }
}

/// The time and namespace of the orders of the last hour.
#[derive(Default)]
pub struct RecentOrders(VecDeque<(i64, String)>);

impl RecentOrders {
    pub fn count(&self, namespace: &str) -> usize {
        self.0.iter().filter(|(_, owner)| owner == namespace).count()
    }

    /// Records an order, unless it would exceed a limit.
    pub fn admit(&mut self, now: i64, namespace: &str, is_renewal: bool) -> bool {
        self.0.retain(|(time, _)| (now - HOUR..=now).contains(time));
        let own = self.count(namespace);
        let total_max = if is_renewal { HOURLY_ORDERS_MAX } else { HOURLY_FIRST_ORDERS_MAX };
        let is_admitted = self.0.len() < total_max && (is_renewal || own < HOURLY_NAMESPACE_ORDERS_MAX);
        if is_admitted {
            self.0.push_back((now, namespace.to_owned()));
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: &str = "shop.example.com";

    fn on_day(day: i64) -> Snapshot<'static> {
        Snapshot { now: day * DAY, directory: Some("acme"), local_ca: None, has_address: true }
    }

    fn issued() -> Record {
        Record {
            chain_pem: "chain".into(),
            key_pem: "key".into(),
            issuer: "acme".into(),
            expires: 90 * DAY,
            next_check: 90 * DAY,
            ..Record::default()
        }
    }

    #[test]
    fn renewal_starts_after_two_thirds_or_with_another_ca() {
        assert_eq!(plan(&on_day(59), HOST, &issued()), Step::WaitUntil(60 * DAY));
        assert_eq!(plan(&on_day(60), HOST, &issued()), Step::Order);
        assert_eq!(plan(&Snapshot { directory: Some("other"), ..on_day(1) }, HOST, &issued()), Step::Order);
    }

    #[test]
    fn short_certificate_is_renewed_after_half_of_its_lifetime() {
        assert_eq!(plan(&on_day(1), HOST, &Record { expires: 6 * DAY, ..issued() }), Step::WaitUntil(3 * DAY));
    }

    #[test]
    fn ca_can_advance_but_not_delay_the_renewal() {
        let unchecked = Record { next_check: 0, ..issued() };
        assert_eq!(plan(&on_day(1), HOST, &unchecked), Step::CheckRenewal);
        assert_eq!(plan(&Snapshot { directory: None, ..on_day(1) }, HOST, &unchecked), Step::WaitUntil(60 * DAY));
        for (day, step) in [(1, Step::Order), (80, Step::WaitUntil(60 * DAY))] {
            assert_eq!(plan(&on_day(2), HOST, &Record { suggested_renewal: day * DAY, ..issued() }), step);
        }
    }

    #[test]
    fn orders_need_terms_an_address_and_a_public_name() {
        let none = Record::default();
        assert_eq!(plan(&Snapshot { directory: None, ..on_day(1) }, HOST, &none), Step::Report(TERMS_REQUIRED));
        assert_eq!(plan(&Snapshot { has_address: false, ..on_day(1) }, HOST, &none), Step::WaitUntil(i64::MAX));
        assert_eq!(plan(&on_day(1), "*.example.com", &none), Step::Report(WILDCARD));
        assert_eq!(plan(&on_day(1), "shop", &none), Step::Report(NO_DOMAIN));
        assert_eq!(plan(&on_day(1), "shop.test", &none), Step::SignLocally);
        assert_eq!(plan(&on_day(1), "shop.contest", &none), Step::Order);
    }

    #[test]
    fn backoff_allows_four_attempts_per_hour() {
        assert!((1..=4).map(backoff).sum::<i64>() > HOUR);
        let failed = Record { attempted_issuer: "acme".into(), next_attempt: 2 * DAY, ..Record::default() };
        assert_eq!(plan(&on_day(1), HOST, &failed), Step::WaitUntil(2 * DAY));
        assert_eq!(plan_unused(DAY, &failed), Step::WaitUntil(2 * DAY));
    }

    #[test]
    fn unused_public_certificate_is_kept_until_it_expires() {
        assert_eq!(plan_unused(DAY, &issued()), Step::WaitUntil(90 * DAY));
        assert_eq!(plan_unused(90 * DAY, &issued()), Step::Delete);
    }

    #[test]
    fn one_namespace_cannot_use_all_orders() {
        let mut orders = RecentOrders::default();
        let mut admitted =
            |now, namespace, is_renewal| (0..100).filter(|_| orders.admit(now, namespace, is_renewal)).count();
        assert_eq!([admitted(0, "a", false), admitted(0, "b", false), admitted(0, "c", false)], [30, 30, 0]);
        assert_eq!([admitted(0, "a", true), admitted(HOUR + 1, "c", false)], [30, 30]);
    }
}
