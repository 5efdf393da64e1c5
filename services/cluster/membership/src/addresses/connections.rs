//! Ends the TCP connections that this process has at an address of the machine.
//!
//! The kernel keeps those at a lost address until they time out, and only some of them have pings that would notice.

use std::{fs, net::IpAddr, os::fd::RawFd};

use nix::sys::socket::{Shutdown, SockaddrStorage, getpeername, getsockname, shutdown};

/// Shuts down every connection whose local address is one of `addresses`: its owner reads the end of the stream, as if the
/// peer had closed it. Returns their number.
pub fn end_at(addresses: &[IpAddr]) -> usize {
    let entries = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let descriptors = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<RawFd>().ok());
    let connections = descriptors.filter(|socket| local_address(*socket).is_some_and(|ip| addresses.contains(&ip)));
    connections.filter(|socket| shutdown(*socket, Shutdown::Both).is_ok()).count()
}

/// `None` for anything but a connected IP socket.
fn local_address(socket: RawFd) -> Option<IpAddr> {
    getpeername::<SockaddrStorage>(socket).ok()?;
    let local = getsockname::<SockaddrStorage>(socket).ok()?;
    let ipv4 = local.as_sockaddr_in().map(|local| IpAddr::V4(local.ip()));
    ipv4.or_else(|| Some(local.as_sockaddr_in6()?.ip().to_canonical()))
}

#[cfg(test)]
mod tests {
    use std::{
        io::{Read, Write},
        net::{TcpListener, TcpStream},
    };

    use super::*;

    #[test]
    fn only_connections_at_the_address_end() {
        // No other test uses these.
        let [lost, kept]: [IpAddr; 2] = [[127, 35, 0, 1], [127, 35, 0, 2]].map(IpAddr::from);
        let listeners = [lost, kept].map(|ip| TcpListener::bind((ip, 0)).unwrap());
        let connect = |listener: &TcpListener| {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            client.write_all(b"x").unwrap();
            let (mut server, _) = listener.accept().unwrap();
            server.read_exact(&mut [0]).unwrap();
            (client, server)
        };
        let [(_client, mut ended), (mut client, mut open)] = listeners.each_ref().map(connect);
        assert_eq!(end_at(&[lost]), 1);
        assert_eq!(ended.read(&mut [0]).unwrap(), 0);
        client.write_all(b"x").unwrap();
        assert_eq!(open.read(&mut [0]).unwrap(), 1);
        connect(&listeners[0]);
    }
}
