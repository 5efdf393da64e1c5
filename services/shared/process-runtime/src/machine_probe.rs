//! Tests whether a machine is running. Its kernel accepts or refuses TCP connections even if its processes are stopped or starved.

use std::{io::ErrorKind, net::SocketAddr, time::Duration};

use tokio::{net::TcpStream, time};

const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Whether nothing answers at `address` for the whole `duration`. A local failure, such as a missing route, is not silence.
pub async fn is_silent(address: SocketAddr, duration: Duration) -> bool {
    let answer = async {
        while TcpStream::connect(address).await.is_err_and(|error| error.kind() == ErrorKind::HostUnreachable) {
            time::sleep(RETRY_DELAY).await;
        }
    };
    time::timeout(duration, answer).await.is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stopped_or_stalled_process_is_not_silent() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let (address, duration) = (socket.local_addr().unwrap(), Duration::from_secs(60));
        assert!(!is_silent(address, duration).await);
        let _never_accepts = socket.listen(1).unwrap();
        assert!(!is_silent(address, duration).await);
    }
}
