//! [`Transport`]: how a client reaches its servers, where that is not directly and by their own names.

use std::{error::Error, io, time::Duration};

use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::{
    HttpConnector,
    proxy::{SocksV5, Tunnel},
};
use tokio::net::TcpStream;
use tower::ServiceExt;

use super::authority;

/// Settings of a client's connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transport {
    /// The name that is sent to servers and expected in their certificates, in place of their host.
    pub server_name: Option<String>,
    /// Any certificate is accepted.
    pub is_unverified: bool,
    pub proxy: Option<Proxy>,
    /// How long a server may take to begin an answer.
    pub request_timeout: Option<Duration>,
}

/// A proxy that passes TCP connections on. It resolves the names of servers.
#[derive(Clone, PartialEq, Eq)]
pub struct Proxy {
    pub host: String,
    pub port: u16,
    pub protocol: ProxyProtocol,
}

#[derive(Clone, PartialEq, Eq)]
pub enum ProxyProtocol {
    /// HTTP's CONNECT, with the value of `Proxy-Authorization`.
    Connect(Option<HeaderValue>),
    /// With user name and password.
    Socks5(Option<(String, String)>),
}

/// Shows no credentials.
impl std::fmt::Debug for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&authority(&self.host, self.port))
    }
}

impl Transport {
    pub(super) async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let Some(proxy) = &self.proxy else { return TcpStream::connect((host, port)).await };
        proxy.connect(host, port).await.map_err(|error| {
            let causes = std::iter::successors(Some(&*error as &dyn Error), |error| (*error).source());
            let causes: Vec<String> = causes.map(ToString::to_string).collect();
            io::Error::other(format!("through the proxy {proxy:?}: {}", causes.join(": ")))
        })
    }
}

impl Proxy {
    async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, Box<dyn Error + Send + Sync>> {
        let proxy: Uri = format!("http://{}", authority(&self.host, self.port)).parse()?;
        let server: Uri = format!("https://{}", authority(host, port)).parse()?;
        let stream = match self.protocol.clone() {
            ProxyProtocol::Connect(authorization) => {
                let mut tunnel = Tunnel::new(proxy, HttpConnector::new());
                if let Some(authorization) = authorization {
                    tunnel = tunnel.with_auth(authorization);
                }
                tunnel.oneshot(server).await?
            }
            ProxyProtocol::Socks5(login) => {
                let mut socks = SocksV5::new(proxy, HttpConnector::new());
                if let Some((user, password)) = login {
                    socks = socks.with_auth(user, password);
                }
                socks.oneshot(server).await?
            }
        };
        Ok(stream.into_inner())
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    use super::*;

    /// Connects to a server through a proxy that expects these bytes and gives these answers.
    async fn through(protocol: ProxyProtocol, dialogue: &[(&[u8], &[u8])]) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Proxy { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port(), protocol };
        let transport = Transport { proxy: Some(proxy), ..Transport::default() };
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            for (expected, answer) in dialogue {
                let mut received = vec![0; expected.len()];
                stream.read_exact(&mut received).await.unwrap();
                assert_eq!(received.escape_ascii().to_string(), expected.escape_ascii().to_string());
                stream.write_all(answer).await.unwrap();
            }
            stream
        };
        let (connected, _stream) = tokio::join!(transport.connect("m.test", 6443), serve);
        connected.unwrap();
    }

    #[tokio::test]
    async fn a_proxy_gets_the_name_of_the_server_and_the_login() {
        let connect = b"CONNECT m.test:6443 HTTP/1.1\r\nHost: m.test:6443\r\nProxy-Authorization: Basic YTpi\r\n\r\n";
        let protocol = ProxyProtocol::Connect(Some(HeaderValue::from_static("Basic YTpi")));
        through(protocol, &[(connect, b"HTTP/1.1 200 OK\r\n\r\n")]).await;
        let socks: [(&[u8], &[u8]); 3] = [
            (b"\x05\x01\x02", b"\x05\x02"),
            (b"\x01\x01a\x01b", b"\x01\x00"),
            (b"\x05\x01\x00\x03\x06m.test\x19\x2b", b"\x05\x00\x00\x01\0\0\0\0\0\0"),
        ];
        through(ProxyProtocol::Socks5(Some(("a".into(), "b".into()))), &socks).await;
    }
}
