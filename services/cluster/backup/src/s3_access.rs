//! The address, credentials and trust of an S3 server: from flags, files and variables, and from nowhere else.

use std::{collections::BTreeMap, env, fs};

use anyhow::{Context, Result, ensure};
use http_client::{Client, Options, Trust, Url};
use rusty_s3::{Bucket, Credentials, UrlStyle};

use crate::{flags::S3Flags, s3_role::InstanceRole};

pub enum CredentialSource {
    Static(Credentials),
    Role(Box<InstanceRole>),
}

impl CredentialSource {
    pub async fn current(&self) -> Result<Credentials> {
        match self {
            Self::Static(credentials) => Ok(credentials.clone()),
            Self::Role(role) => role.credentials().await,
        }
    }
}

impl S3Flags {
    pub(super) fn bucket(&self, name: &str) -> Result<Bucket> {
        let endpoint = self.s3_endpoint.clone().or_else(|| variable("AWS_ENDPOINT_URL"));
        let endpoint = endpoint.context("specify the S3 server with --s3-endpoint or AWS_ENDPOINT_URL")?;
        ensure!(!endpoint.contains('@'), "--s3-endpoint must not contain credentials: use --s3-credentials-file");
        let invalid = || format!("invalid --s3-endpoint {endpoint}: expected a URL such as https://HOST:PORT");
        let region = self.s3_region.clone().or_else(|| variable("AWS_REGION")).unwrap_or_else(|| "us-east-1".into());
        let url: Url = format!("{}/", endpoint.trim_end_matches('/')).parse().with_context(invalid)?;
        ensure!(
            !self.s3_virtual_hosted || url.domain().is_some(),
            "--s3-virtual-hosted requires a DNS name in --s3-endpoint"
        );
        let style = if self.s3_virtual_hosted { UrlStyle::VirtualHost } else { UrlStyle::Path };
        Bucket::new(url, style, name.to_owned(), region).with_context(invalid)
    }

    pub(super) fn credential_source(&self) -> Result<CredentialSource> {
        let Some(service) = &self.s3_instance_metadata else { return self.credentials().map(CredentialSource::Static) };
        ensure!(
            self.s3_credentials_file.is_none(),
            "use either --s3-instance-metadata or --s3-credentials-file, not both"
        );
        Ok(CredentialSource::Role(Box::new(InstanceRole::new(service)?)))
    }

    fn credentials(&self) -> Result<Credentials> {
        let Some(file) = &self.s3_credentials_file else {
            return credentials(|name| variable(&name.to_uppercase())).context(
                "provide S3 credentials with --s3-credentials-file, or with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; to use an instance role, pass --s3-instance-metadata",
            );
        };
        let flag = format!("--s3-credentials-file {}", file.display());
        let text = user_files::text::read(file).with_context(|| format!("cannot read {flag}"))?;
        let profile = default_profile(&text);
        credentials(|name| profile.get(name).cloned())
            .with_context(|| format!("{flag} must contain aws_access_key_id and aws_secret_access_key under [default]"))
    }

    pub(super) fn client(&self, server: &Url) -> Result<Client> {
        let is_https = server.scheme() == "https";
        let trust = if let Some(file) = &self.s3_ca_file {
            ensure!(is_https, "--s3-ca-file requires an https:// URL in --s3-endpoint");
            let context = || format!("cannot read --s3-ca-file {}", file.display());
            Trust::from_pem(&String::from_utf8_lossy(&fs::read(file).with_context(context)?)).with_context(context)?
        } else {
            let roots = http_client::system_roots();
            ensure!(
                !is_https || !roots.is_empty(),
                "no CA certificates found to verify the S3 server: install ca-certificates, or pass --s3-ca-file"
            );
            Trust::Certificates(roots)
        };
        Ok(Client::new(Options::new(trust))?)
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
    use crate::options::tests::options;

    #[test]
    fn virtual_hosted_bucket_is_part_of_a_dns_name() {
        let bucket = |endpoint: &str| options(&["--s3-virtual-hosted", "--s3-endpoint", endpoint]).flags.s3.bucket("b");
        assert_eq!(bucket("https://s3.test:9000").unwrap().base_url().as_str(), "https://b.s3.test:9000/");
        assert!(bucket("https://127.0.0.1").unwrap_err().to_string().contains("requires a DNS name"));
    }

    #[test]
    fn instance_role_is_not_a_fallback() {
        assert!(!matches!(options(&[]).flags.s3.credential_source(), Ok(CredentialSource::Role(_))));
    }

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
