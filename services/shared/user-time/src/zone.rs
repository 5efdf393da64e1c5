//! The local time zone.

use std::{env, fs, sync::LazyLock};

use jiff::tz::TimeZone;

/// The zone that `TZ` names, or else the machine's. `None` if `TZ` is invalid.
pub fn local() -> Option<TimeZone> {
    static ZONE: LazyLock<Option<TimeZone>> = LazyLock::new(|| match env::var("TZ") {
        Ok(value) => from_variable(&value),
        Err(_) => from_file("/etc/localtime").or_else(|| TimeZone::try_system().ok()).or(Some(TimeZone::UTC)),
    });
    ZONE.clone()
}

/// Accepts the forms of tzset(3).
fn from_variable(value: &str) -> Option<TimeZone> {
    match value.strip_prefix(':').unwrap_or(value) {
        "" => Some(TimeZone::UTC),
        path if path.starts_with('/') => from_file(path).or(Some(TimeZone::UTC)),
        name => TimeZone::get(name).or_else(|_| TimeZone::posix(name)).ok(),
    }
}

fn from_file(path: &str) -> Option<TimeZone> {
    TimeZone::tzif("Local", &fs::read(path).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tz_variable_is_read_as_by_libc() {
        let hours = |value: &str| Some(from_variable(value)?.to_offset(jiff::Timestamp::UNIX_EPOCH).seconds() / 3600);
        let parsed = ["", "Asia/Tokyo", ":Asia/Tokyo", "EAST-2", "Asia/Tokio"].map(hours);
        assert_eq!(parsed, [Some(0), Some(9), Some(9), Some(2), None]);
    }
}
