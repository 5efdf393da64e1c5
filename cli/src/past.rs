//! Times in the past, as flags name them, and the calls that read the history.

use anyhow::{Context as _, bail};
use api_client::{Error, Target};
use diagnosis::history::local_zone;
use jiff::{Timestamp, Zoned, civil};
use proto::{
    Object,
    forestay::api::v1::{Change, GetPastRequest, ListChangesRequest},
};

use crate::{duration, session::Session};

/// Milliseconds since 1970 of `09:30`, `2026-01-31 09:30`, `2026-01-31T09:30:00Z`, or of `1h` before now.
///
/// # Errors
/// If it is none of these.
pub fn time(text: &str) -> anyhow::Result<i64> {
    before(text, &process_runtime::clock::system().now().to_zoned(local_zone())).map(Timestamp::as_millisecond)
}

fn before(text: &str, now: &Zoned) -> anyhow::Result<Timestamp> {
    let zone = now.time_zone().clone();
    let time = if let Ok(time) = text.parse::<Timestamp>() {
        time
    } else if let Ok(date) = text.parse::<civil::DateTime>() {
        date.to_zoned(zone)?.timestamp()
    } else if let (true, Ok(time)) = (
        text.contains(':'),
        format!("{}{text}", if text.find(':') == Some(1) { "0" } else { "" }).parse::<civil::Time>(),
    ) {
        let day = if time > now.time() { now.date().yesterday()? } else { now.date() };
        day.to_datetime(time).to_zoned(zone)?.timestamp()
    } else {
        let ago = duration::limit(text)
            .ok()
            .filter(|_| text.ends_with(char::is_alphabetic))
            .context("write a time as 09:30, 2026-01-31 09:30 or 2026-01-31T09:30:00Z, or how long ago it was: 90m")?;
        now.timestamp().checked_sub(ago)?
    };
    if time.as_second() > now.timestamp().as_second() + 60 {
        bail!("{time} is in the future");
    }
    Ok(time)
}

/// What TYPE/NAME, TYPE NAME or TYPE names; without words the namespace.
pub async fn scopes(session: &Session, words: &[String], all_namespaces: bool) -> anyhow::Result<Vec<Target>> {
    let namespace = if all_namespaces { String::new() } else { session.namespace() };
    if words.is_empty() {
        return Ok(vec![Target { namespace, ..Target::default() }]);
    }
    let arguments = session.resource_query(words).await?.arguments.into_iter();
    Ok(arguments
        .map(|one| crate::session::target(one.info, &namespace, one.name.as_deref().unwrap_or_default()))
        .collect())
}

/// The newest changes from the time `since` on, whether there are more, and from when on the history is complete.
pub async fn changes(
    session: &Session,
    scope: &Target,
    since: i64,
    limit: usize,
) -> anyhow::Result<(Vec<Change>, bool, i64)> {
    let (mut all, mut request) =
        (Vec::new(), ListChangesRequest { target: Some(scope.clone()), since, ..Default::default() });
    loop {
        request.limit = u32::try_from(limit - all.len()).unwrap_or(u32::MAX);
        let page = session.client()?.history().list(request.clone()).await.map_err(Error::from)?.into_inner();
        all.extend(page.changes);
        request.before_revision = page.next_revision;
        if page.next_revision == 0 || all.len() >= limit {
            return Ok((all, page.next_revision != 0, page.start));
        }
    }
}

/// The objects as they were declared at a time.
pub async fn objects(session: &Session, target: Target, time: i64) -> anyhow::Result<Vec<Object>> {
    let answer = session
        .client()?
        .history()
        .get_past(GetPastRequest { target: Some(target), time })
        .await
        .map_err(Error::from)?
        .into_inner();
    answer.warnings.into_iter().for_each(|warning| session.warn(warning));
    Ok(answer.objects)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_day_is_the_last_such_time_in_the_local_zone() {
        let now: Zoned = "2026-03-10T10:00:00+01:00[+01:00]".parse().unwrap();
        for (text, expected) in [
            ("09:30", "2026-03-10T08:30:00Z"),
            ("9:30:15", "2026-03-10T08:30:15Z"),
            ("23:00", "2026-03-09T22:00:00Z"),
            ("2026-03-01 12:00", "2026-03-01T11:00:00Z"),
            ("2026-03-01T12:00:00Z", "2026-03-01T12:00:00Z"),
            ("90m", "2026-03-10T07:30:00Z"),
        ] {
            assert_eq!(before(text, &now).unwrap().to_string(), expected, "{text}");
        }
        assert!(["2027-01-01", "yesterday", "12"].iter().all(|text| before(text, &now).is_err()));
    }
}
