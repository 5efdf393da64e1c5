//! The user's Docker daemon.

use std::{
    env, fs,
    io::{self, Write},
    path::PathBuf,
};

use anyhow::{Context as _, Result};
use bollard::{API_DEFAULT_VERSION, BollardRequest, Docker, errors::Error, query_parameters::ExportImageOptions};
use futures::StreamExt as _;
use http_client::{Client, ClientCertificate, ClientIdentity, Options, Route, Trust, Url};

const TIMEOUT_SECONDS: u64 = 120;

/// Connects to the daemon that the `docker` command would use.
pub async fn connect() -> Result<Docker> {
    let connected = async {
        let docker = match tcp_url() {
            Some(url) => over_tcp(&url)?,
            None => Docker::connect_with_defaults()?,
        };
        anyhow::Ok(docker.negotiate_version().await?)
    };
    connected.await.context(
        "cannot connect to Docker; start it and check that `docker ps` works for this user over a local socket or DOCKER_HOST=tcp://HOST:PORT",
    )
}

/// The daemon's host, unless it is this machine.
pub fn remote_host() -> Option<String> {
    tcp_url()?.host_str().filter(|host| !http_client::is_loopback(host)).map(str::to_owned)
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn tcp_url() -> Option<Url> {
    Url::parse(&variable("DOCKER_HOST")?).ok().filter(|url| url.scheme() == "tcp")
}

fn over_tcp(url: &Url) -> Result<Docker> {
    let mut options = Options { route: Route::Direct, ..Options::new(Trust::Certificates(Vec::new())) };
    let uses_tls = variable("DOCKER_TLS_VERIFY").is_some() || variable("DOCKER_TLS").is_some();
    if uses_tls {
        let directory = variable("DOCKER_CERT_PATH").or_else(|| variable("DOCKER_CONFIG")).map(PathBuf::from);
        let directory = directory.unwrap_or_else(|| env::home_dir().unwrap_or_default().join(".docker"));
        let read = |name: &str| {
            let path = directory.join(name);
            fs::read(&path).with_context(|| format!("cannot read {}; check DOCKER_CERT_PATH", path.display()))
        };
        options.trust = Trust::from_pem(&String::from_utf8_lossy(&read("ca.pem")?))?;
        options.identity =
            ClientIdentity::OneOf(vec![ClientCertificate::from_pem(&read("cert.pem")?, &read("key.pem")?)?]);
    }
    let (scheme, port) = if uses_tls { ("https", 2376) } else { ("http", 2375) };
    let address = format!("{scheme}://{}:{}", url.host_str().unwrap_or("localhost"), url.port().unwrap_or(port));
    let client = Client::new(options)?;
    let transport = move |request: BollardRequest| {
        let client = client.clone();
        async move { client.send(request).await.map_err(|error| Error::from(io::Error::other(error))) }
    };
    Ok(Docker::connect_with_custom_transport(transport, Some(address), TIMEOUT_SECONDS, API_DEFAULT_VERSION)?)
}

pub fn is_not_found(error: &Error) -> bool {
    matches!(error, Error::DockerResponseServerError { status_code: 404, .. })
}

/// Writes the archive that `docker save` would write.
pub async fn save_image(name: &str, out: &mut impl Write) -> Result<()> {
    let docker = connect().await?;
    let mut chunks = docker.export_image(name, None::<ExportImageOptions>).boxed();
    while let Some(chunk) = chunks.next().await {
        out.write_all(&chunk?)?;
    }
    Ok(())
}
