//! Downloads the manifests of `-f URL`. No credential of the cluster is sent.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http::{Request, header::AUTHORIZATION};
use http_client::{Backoff, Client, Options, RetryPolicy, Trust, Url, basic_auth, is_transient, read_body, within};
use percent_encoding::percent_decode_str;

const BYTES_MAX: usize = 64 << 20;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const BODY_TIMEOUT: Duration = Duration::from_secs(300);
const RETRIES: RetryPolicy =
    RetryPolicy { first_delay: Duration::from_millis(500), attempts_max: 3, timeout: Duration::from_secs(60) };

pub fn is_url(name: &str) -> bool {
    name.starts_with("http://") || name.starts_with("https://")
}

/// Returns the URL without its login and query, which may be secret, and the text.
pub async fn download(name: &str) -> Result<(String, String)> {
    let url = Url::parse(name).context("the URL passed to -f is invalid")?;
    let source = format!("{}{}", url.origin().ascii_serialization(), url.path());
    let text = get(url).await.with_context(|| format!("cannot download {source}"))?;
    Ok((source, text))
}

async fn get(mut url: Url) -> Result<String> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let login = basic_auth(&decode(url.username()), &decode(url.password().unwrap_or_default()));
    let has_login = url.authority().contains('@');
    // These fail only for a URL without a host.
    let _ = url.set_password(None);
    let _ = url.set_username("");
    let prepare = |next: &Url| {
        let mut request = Request::builder();
        if has_login && next.origin() == url.origin() {
            request = request.header(AUTHORIZATION, login.clone());
        }
        (url.scheme() == "http" || next.scheme() == "https").then_some(request)
    };
    let client = Client::new(Options::new(Trust::Certificates(http_client::system_roots())))?;
    let mut backoff = Backoff::new(RETRIES);
    let response = loop {
        let outcome = within(RESPONSE_TIMEOUT, client.follow(url.clone(), &prepare)).await;
        let may_recover = match &outcome {
            Ok((_, response)) => is_transient(response.status()),
            Err(error) => error.is_transient(),
        };
        if !may_recover || !backoff.wait(None).await {
            break outcome?.1;
        }
    };
    ensure!(response.status().is_success(), "the server responded with {}", response.status());
    let text = user_files::text::decode(&within(BODY_TIMEOUT, read_body(response.into_body(), BYTES_MAX)).await?)?;
    let is_page = text.trim_start().starts_with("<!") || text.trim_start().starts_with("<html");
    ensure!(!is_page, "the response is a web page: use the URL of the raw file");
    Ok(text)
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
        net::TcpListener,
    };

    use crate::verb::fixture::Fixture;

    /// Responds with 401 unless the presence of a login is as expected.
    async fn serve(status: String, expects_login: bool) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut stream, mut head) = (BufReader::new(stream), String::new());
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                let status =
                    if head.contains("Basic ") == expects_login { status.as_str() } else { "401 Unauthorized" };
                let body = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";
                let response = format!("HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{body}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        address
    }

    #[tokio::test]
    async fn redirects_are_followed_without_the_login_and_errors_omit_secrets() {
        let fixture = Fixture::new().await;
        let files = serve("200 OK".into(), false).await;
        let front = serve(format!("302 Found\r\nLocation: http://{files}/b"), true).await;
        assert_eq!(fixture.run(&format!("apply -f http://u:p@{front}/a")).await, "configmap/a created\n");
        let failed = fixture.run(&format!("apply -f http://u:secret@{files}/a?secret")).await;
        assert!(failed.contains("401 Unauthorized") && !failed.contains("secret"), "{failed}");
    }
}
