//! gRPC probe: asks the health service `grpc.health.v1.Health`, without TLS.

use std::time::Duration;

use tonic::{Code, transport::Endpoint};
use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient};

use super::ProbeError;

/// # Errors
/// The server does not answer in time, or does not serve. The messages are those of Kubernetes, without the server's own text.
pub async fn check(host: &str, port: u16, service: &str, timeout: Duration) -> Result<(), ProbeError> {
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let address = format!("{host}:{port}");
    let failed = |error: tonic::transport::Error| {
        format!("error: failed to connect service at {address:?}: {}", anyhow::Error::new(error).root_cause())
    };
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(failed)?;
    let endpoint = endpoint.user_agent("kube-probe/1.36").map_err(failed)?;
    let answer = async {
        let channel = endpoint.connect().await.map_err(failed)?;
        let request = HealthCheckRequest { service: service.to_owned() };
        let answer = HealthClient::new(channel).check(request).await.map_err(|status| match status.code() {
            Code::Unimplemented => {
                "error: this server does not implement the grpc health protocol (grpc.health.v1.Health)".to_owned()
            }
            code => format!("error: health rpc probe failed: rpc error: code = {code:?}"),
        })?;
        match answer.into_inner().status() {
            ServingStatus::Serving => Ok(()),
            status => Err(format!("service unhealthy (responded with {:?})", status.as_str_name()).into()),
        }
    };
    let in_time = tokio::time::timeout(timeout, answer).await;
    in_time.unwrap_or_else(|_| {
        Err(ProbeError::Timeout(format!("timeout: health rpc did not complete within {timeout:?}")))
    })
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::transport::Server;
    use tonic_health::server::health_reporter;

    use super::*;

    #[tokio::test]
    async fn a_service_must_say_that_it_serves() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (health, service) = health_reporter();
        health.set_service_status("good", tonic_health::ServingStatus::Serving).await;
        health.set_service_status("bad", tonic_health::ServingStatus::NotServing).await;
        let server = Server::builder().add_service(service);
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        let check = async |service| super::check("127.0.0.1", port, service, Duration::from_secs(5)).await;
        assert_eq!(check("good").await, Ok(()));
        assert_eq!(check("bad").await.unwrap_err().to_string(), "service unhealthy (responded with \"NOT_SERVING\")");
        assert_eq!(
            check("none").await.unwrap_err().to_string(),
            "error: health rpc probe failed: rpc error: code = NotFound"
        );
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = silent.local_addr().unwrap().port();
        let error = super::check("127.0.0.1", port, "", Duration::from_millis(50)).await.unwrap_err();
        assert_eq!(error, ProbeError::Timeout("timeout: health rpc did not complete within 50ms".into()));
    }
}
