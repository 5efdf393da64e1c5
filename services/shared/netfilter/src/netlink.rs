//! Complete listings of links, addresses, routes and neighbors.

use futures::{Stream, TryStreamExt};
use objects::ip_family::Family;
use rtnetlink::{
    Error, Handle,
    packet_route::{AddressFamily, route::RouteMessage},
};

const ATTEMPTS_MAX: usize = 100;

/// Collects a dump, and repeats it if a concurrent change interrupts it.
///
/// # Errors
/// Returns an error if the kernel rejects the request, or if every attempt is interrupted.
pub async fn dump<T, S: Stream<Item = Result<T, Error>>>(request: impl Fn() -> S) -> Result<Vec<T>, Error> {
    for _ in 1..ATTEMPTS_MAX {
        match request().try_collect().await {
            Err(Error::IncompleteDump) => {}
            // The socket is still receiving the rest of an earlier dump.
            Err(Error::NetlinkError(error)) if error.to_io().kind() == std::io::ErrorKind::ResourceBusy => {}
            result => return result,
        }
    }
    request().try_collect().await
}

/// Lists the routes of an IP family in all tables.
///
/// # Errors
/// As for [`dump`].
pub async fn routes(handle: &Handle, family: Family) -> Result<Vec<RouteMessage>, Error> {
    let family = if family == Family::IPv4 { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let mut routes = dump(|| handle.route().dump().match_family(family).execute()).await?;
    // A kernel without this family lists the routes of all others.
    routes.retain(|route| route.header.address_family == family);
    Ok(routes)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::{FutureExt, stream};
    use rtnetlink::packet_core::ErrorMessage;

    use super::*;

    /// The result and the number of attempts, if the first `failures` attempts fail after one entry.
    fn list(failures: usize, error: fn() -> Error) -> (Result<Vec<u8>, Error>, usize) {
        let attempts = Cell::new(0);
        let request = || {
            attempts.set(attempts.get() + 1);
            stream::iter([Ok(1), if attempts.get() <= failures { Err(error()) } else { Ok(2) }])
        };
        (dump(request).now_or_never().unwrap(), attempts.get())
    }

    fn errno(number: i32) -> Error {
        Error::NetlinkError(ErrorMessage::new(-number, Vec::new(), Vec::new()))
    }

    #[test]
    fn an_interrupted_dump_is_repeated_from_the_start() {
        const EBUSY: i32 = 16;
        for error in [|| Error::IncompleteDump, || errno(EBUSY)] {
            let (entries, attempts) = list(3, error);
            assert_eq!((entries.unwrap(), attempts), (vec![1, 2], 4));
        }
    }

    #[test]
    fn attempts_are_limited_and_other_errors_are_not_retried() {
        const EPERM: i32 = 1;
        assert!(matches!(list(usize::MAX, || Error::IncompleteDump), (Err(Error::IncompleteDump), ATTEMPTS_MAX)));
        assert!(matches!(list(1, || errno(EPERM)), (Err(Error::NetlinkError(_)), 1)));
    }
}
