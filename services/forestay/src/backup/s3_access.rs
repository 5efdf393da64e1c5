//! The address, credentials and trust of an S3 server: from flags, files and variables, and from nowhere else.

use std::{collections::BTreeMap, env, fs, sync::Arc};

use anyhow::{Context, Result, ensure};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};
use rusty_s3::{Bucket, Credentials, UrlStyle};
use tokio_rustls::TlsConnector;

use super::flags::S3Flags;

impl S3Flags {
    pub(super) fn bucket(&self, name: &str) -> Result<Bucket> {
        let endpoint = self.s3_endpoint.clone().or_else(|| variable("AWS_ENDPOINT_URL"));
        let endpoint = endpoint.context("give the URL of the S3 server by --s3-endpoint or AWS_ENDPOINT_URL")?;
        ensure!(!endpoint.contains('@'), "--s3-endpoint takes no credentials: use --s3-credentials-file");
        let invalid = || format!("--s3-endpoint {endpoint} is no URL such as https://HOST:PORT");
        let region = self.s3_region.clone().or_else(|| variable("AWS_REGION")).unwrap_or_else(|| "us-east-1".into());
        let url = format!("{}/", endpoint.trim_end_matches('/')).parse().with_context(invalid)?;
        Bucket::new(url, UrlStyle::Path, name.to_owned(), region).with_context(invalid)
    }

    pub(super) fn credentials(&self) -> Result<Credentials> {
        let Some(file) = &self.s3_credentials_file else {
            return credentials(|name| variable(&name.to_uppercase())).context(
                "give the credentials for S3 by --s3-credentials-file, or by AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            );
        };
        let flag = format!("--s3-credentials-file {}", file.display());
        let text = user_files::text::read(file).with_context(|| format!("read {flag}"))?;
        let profile = default_profile(&text);
        credentials(|name| profile.get(name).cloned())
            .with_context(|| format!("{flag} needs aws_access_key_id and aws_secret_access_key below [default]"))
    }

    pub(super) fn tls(&self) -> Result<TlsConnector> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.s3_ca_file {
            Some(file) => {
                let pem = fs::read(file).with_context(|| format!("read --s3-ca-file {}", file.display()))?;
                CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>().context("read --s3-ca-file")?
            }
            None => rustls_native_certs::load_native_certs().certs,
        });
        ensure!(
            !roots.is_empty(),
            "no certificate authority for S3: install ca-certificates, or put one in --s3-ca-file"
        );
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots);
        Ok(TlsConnector::from(Arc::new(config.with_no_client_auth())))
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn credentials(value: impl Fn(&str) -> Option<String>) -> Option<Credentials> {
    let (id, secret) = (value("aws_access_key_id")?, value("aws_secret_access_key")?);
    Some(match value("aws_session_token") {
        Some(token) => Credentials::new_with_token(id, secret, token),
        None => Credentials::new(id, secret),
    })
}

fn default_profile(text: &str) -> BTreeMap<String, String> {
    let lines = text.lines().map(str::trim).skip_while(|line| *line != "[default]").skip(1);
    let pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.trim().to_lowercase(), value.trim().to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_profile_counts() {
        let profile = default_profile("[a]\nid = 1\n[default]\r\nID = 2==\n\n[b]\nid=3\ntoken=4");
        assert_eq!(profile, BTreeMap::from([("id".to_owned(), "2==".to_owned())]));
    }

    #[test]
    fn fuzz_a_file_of_credentials() {
        let sample = "[default]\naws_access_key_id = a\naws_secret_access_key = b\n[other]\n";
        fuzzing::fuzz(&[sample], &["[default]", "=", "\r\n", "İ"], |bytes| {
            let profile = default_profile(&String::from_utf8_lossy(bytes));
            credentials(|name| profile.get(name).cloned()).is_some()
        });
    }
}
