//! The `Date` header of REST responses in HTTP/2.
//!
//! Hyper would add it to gRPC responses too. Each Lease renewal would then add an entry to the HPACK tables of its connection.

use std::cell::RefCell;

use http::{HeaderMap, HeaderValue, header};
use jiff::{Timestamp, fmt::rfc2822::DateTimePrinter};

thread_local! {
    /// The last second that was formatted, and its text.
    static LAST: RefCell<Option<(i64, HeaderValue)>> = const { RefCell::new(None) };
}

/// A proxied response keeps its own date.
pub(super) fn add(headers: &mut HeaderMap, now: Timestamp) {
    LAST.with_borrow_mut(|last| {
        if last.as_ref().is_none_or(|(second, _)| *second != now.as_second()) {
            let text = DateTimePrinter::new().timestamp_to_rfc9110_string(&now).ok();
            *last = text.and_then(|text| HeaderValue::try_from(text).ok()).map(|date| (now.as_second(), date));
        }
        if let Some((_, date)) = last {
            headers.entry(header::DATE).or_insert_with(|| date.clone());
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_follows_the_clock_and_is_not_replaced() {
        for (second, date) in [(0, "Thu, 01 Jan 1970 00:00:00 GMT"), (1, "Thu, 01 Jan 1970 00:00:01 GMT")] {
            let mut headers = HeaderMap::new();
            add(&mut headers, Timestamp::from_second(second).unwrap());
            add(&mut headers, Timestamp::from_second(9).unwrap());
            assert_eq!(headers[header::DATE], date);
        }
    }
}
