//! Flags of authentication and authorization, with the names and meanings that kube-apiserver has for them. All masters share them.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use apiserver::auth::{
    authentication::AuthenticationOptions,
    authorization::{DEFAULT_MODES, Mode},
    tokens::{oidc::OidcOptions, static_tokens::StaticTokens},
    webhook::{
        access::{AccessWebhook, AccessWebhookOptions},
        tokens::{TokenWebhook, TokenWebhookOptions},
    },
};
use clap::Args;
use forestay_machine::path_flag::absolute;
use user_time::duration;

use crate::webhook_file;

/// The path of the public keys of service-account tokens at the API server.
const KEYS_PATH: &str = "/openid/v1/jwks";
/// The version of reviews for webhooks, unless a flag says it.
const REVIEW_VERSION: &str = "v1beta1";

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Authentication")]
pub struct AuthenticationFlags {
    /// Issuers of service account tokens, separated by commas. The first is used for new tokens; tokens from any of
    /// them are accepted [default: https://kubernetes.default.svc.<cluster domain>]
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    pub service_account_issuer: Vec<String>,

    /// Accepted token audiences, separated by commas. Tokens for other audiences are rejected [default: the issuers]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub api_audiences: Vec<String>,

    /// URL of the public keys for service account tokens [default: /openid/v1/jwks on the kubernetes Service]
    #[arg(long, value_name = "URL")]
    pub service_account_jwks_uri: Option<String>,

    /// Static token file, required on every master and read at startup. Each line has the form
    /// token,user,uid,"group1,group2"
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub token_auth_file: Option<PathBuf>,

    /// URL of an external OpenID Connect issuer whose users may log in, such as https://accounts.example.com
    #[arg(long, value_name = "URL", requires = "oidc_client_id")]
    pub oidc_issuer_url: Option<String>,

    /// OpenID Connect client ID, which tokens must include in their audience
    #[arg(long, value_name = "ID", requires = "oidc_issuer_url")]
    pub oidc_client_id: Option<String>,

    /// Claim to use as the user name [default: sub]
    #[arg(long, value_name = "CLAIM", requires = "oidc_issuer_url")]
    pub oidc_username_claim: Option<String>,

    /// Prefix for OpenID Connect user names; use - to disable the prefix [default: the issuer's URL and #, but none for
    /// email addresses]
    #[arg(long, value_name = "TEXT", requires = "oidc_issuer_url")]
    pub oidc_username_prefix: Option<String>,

    /// Claim to use as the user's groups [default: no groups]
    #[arg(long, value_name = "CLAIM", requires = "oidc_issuer_url")]
    pub oidc_groups_claim: Option<String>,

    /// Prefix for the issuer's group names, to prevent clashes with the cluster's groups
    #[arg(long, value_name = "TEXT", requires = "oidc_groups_claim")]
    pub oidc_groups_prefix: Option<String>,

    /// Claims that tokens must have, separated by commas, such as hd=example.com
    #[arg(long, value_name = "CLAIM=VALUE", value_delimiter = ',', requires = "oidc_issuer_url")]
    pub oidc_required_claim: Vec<String>,

    /// Accepted token signing algorithms, separated by commas [default: RS256]
    #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "oidc_issuer_url")]
    pub oidc_signing_algs: Vec<String>,

    /// CA file for the issuer's certificate, required on every master [default: the system's CAs]
    #[arg(long, value_name = "PATH", value_parser = absolute(), requires = "oidc_issuer_url")]
    pub oidc_ca_file: Option<PathBuf>,

    /// Kubeconfig file for the token authentication webhook, required on every master
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub authentication_token_webhook_config_file: Option<PathBuf>,

    /// TokenReview version to send to the webhook: v1 or v1beta1 [default: v1beta1]
    #[arg(long, value_name = "VERSION", requires = "authentication_token_webhook_config_file")]
    pub authentication_token_webhook_version: Option<String>,

    /// How long to cache the webhook's responses, such as 30s [default: 2m]
    #[arg(long, value_name = "DURATION", requires = "authentication_token_webhook_config_file")]
    pub authentication_token_webhook_cache_ttl: Option<String>,

    /// Authorization modes in order, separated by commas: Node, RBAC and Webhook [default: Node,RBAC]
    #[arg(long, value_name = "MODES", value_delimiter = ',', help_heading = "Authorization")]
    pub authorization_mode: Vec<String>,

    /// Kubeconfig file for the authorization webhook, required on every master
    #[arg(long, value_name = "PATH", value_parser = absolute(), help_heading = "Authorization")]
    pub authorization_webhook_config_file: Option<PathBuf>,

    /// SubjectAccessReview version to send to the webhook: v1 or v1beta1 [default: v1beta1]
    #[arg(long, value_name = "VERSION", help_heading = "Authorization")]
    pub authorization_webhook_version: Option<String>,

    /// How long to cache the webhook's authorized responses, such as 30s [default: 5m]
    #[arg(long, value_name = "DURATION", help_heading = "Authorization")]
    pub authorization_webhook_cache_authorized_ttl: Option<String>,

    /// How long to cache the webhook's unauthorized responses [default: 30s]
    #[arg(long, value_name = "DURATION", help_heading = "Authorization")]
    pub authorization_webhook_cache_unauthorized_ttl: Option<String>,
}

impl AuthenticationFlags {
    fn lists(&mut self) -> [(&'static str, &mut Vec<String>); 5] {
        [
            ("--service-account-issuer", &mut self.service_account_issuer),
            ("--api-audiences", &mut self.api_audiences),
            ("--oidc-required-claim", &mut self.oidc_required_claim),
            ("--oidc-signing-algs", &mut self.oidc_signing_algs),
            ("--authorization-mode", &mut self.authorization_mode),
        ]
    }

    fn texts(&mut self) -> [(&'static str, &mut Option<String>); 12] {
        [
            ("--service-account-jwks-uri", &mut self.service_account_jwks_uri),
            ("--oidc-issuer-url", &mut self.oidc_issuer_url),
            ("--oidc-client-id", &mut self.oidc_client_id),
            ("--oidc-username-claim", &mut self.oidc_username_claim),
            ("--oidc-username-prefix", &mut self.oidc_username_prefix),
            ("--oidc-groups-claim", &mut self.oidc_groups_claim),
            ("--oidc-groups-prefix", &mut self.oidc_groups_prefix),
            ("--authentication-token-webhook-version", &mut self.authentication_token_webhook_version),
            ("--authentication-token-webhook-cache-ttl", &mut self.authentication_token_webhook_cache_ttl),
            ("--authorization-webhook-version", &mut self.authorization_webhook_version),
            ("--authorization-webhook-cache-authorized-ttl", &mut self.authorization_webhook_cache_authorized_ttl),
            ("--authorization-webhook-cache-unauthorized-ttl", &mut self.authorization_webhook_cache_unauthorized_ttl),
        ]
    }

    fn files(&mut self) -> [(&'static str, &mut Option<PathBuf>); 4] {
        [
            ("--token-auth-file", &mut self.token_auth_file),
            ("--oidc-ca-file", &mut self.oidc_ca_file),
            ("--authentication-token-webhook-config-file", &mut self.authentication_token_webhook_config_file),
            ("--authorization-webhook-config-file", &mut self.authorization_webhook_config_file),
        ]
    }

    /// The flags that are set, as a command line has them.
    pub fn to_flags(&self) -> Vec<String> {
        let mut own = self.clone();
        let lists = own.lists().map(|(name, values)| (name, values.join(",")));
        let texts = own.texts().map(|(name, value)| {
            let value = value.clone().unwrap_or_default();
            (name, if name.ends_with("-ttl") { duration::for_older_versions(&value) } else { value })
        });
        let files = own
            .files()
            .map(|(name, path)| (name, path.as_ref().map(|path| path.display().to_string()).unwrap_or_default()));
        let all = lists.into_iter().chain(texts).chain(files);
        all.filter(|(_, value)| !value.is_empty()).map(|(name, value)| format!("{name}={value}")).collect()
    }

    /// Sets one of these flags, or clears it by an empty value; others are ignored.
    pub fn set(&mut self, flag: &str, value: &str) {
        for (name, values) in self.lists() {
            if name == flag {
                *values = value.split_terminator(',').map(str::to_owned).collect();
            }
        }
        for (name, text) in self.texts() {
            if name == flag {
                *text = (!value.is_empty()).then(|| value.to_owned());
            }
        }
        for (name, path) in self.files() {
            if name == flag {
                *path = (!value.is_empty()).then(|| PathBuf::from(value));
            }
        }
    }

    /// What the API server needs.
    ///
    /// # Errors
    /// Names the flag whose value or file is wrong.
    pub fn options(&self, cluster_domain: &str, root_ca_pem: &str) -> Result<AuthenticationOptions> {
        let service = format!("https://kubernetes.default.svc.{cluster_domain}");
        let or = |values: &[String], default: &[String]| if values.is_empty() { default } else { values }.to_vec();
        let issuers = or(&self.service_account_issuer, std::slice::from_ref(&service));
        ensure!(issuers.iter().all(|issuer| !issuer.is_empty()), "--service-account-issuer contains an empty issuer");
        let static_tokens = match &self.token_auth_file {
            Some(path) => {
                let text = user_files::text::read(path).map_err(anyhow::Error::msg);
                let tokens = text.and_then(|text| Ok(StaticTokens::parse(&text)?));
                tokens.with_context(|| {
                    format!("cannot read --token-auth-file {}, which every master needs", path.display())
                })?
            }
            None => StaticTokens::default(),
        };
        Ok(AuthenticationOptions {
            audiences: or(&self.api_audiences, &issuers),
            issuers,
            keys_uri: self.service_account_jwks_uri.clone().unwrap_or_else(|| format!("{service}{KEYS_PATH}")),
            root_ca_pem: root_ca_pem.to_owned(),
            static_tokens,
            oidc: self.oidc_options()?,
            webhook: self.token_webhook()?,
        })
    }

    fn token_webhook(&self) -> Result<Option<Arc<TokenWebhook>>> {
        let flag = "--authentication-token-webhook-config-file";
        let Some(path) = &self.authentication_token_webhook_config_file else { return Ok(None) };
        let ttl = &self.authentication_token_webhook_cache_ttl;
        let options = TokenWebhookOptions {
            server: webhook_file::read(flag, path)?,
            version: version("--authentication-token-webhook-version", &self.authentication_token_webhook_version)?,
            cache_ttl: ttl_or("--authentication-token-webhook-cache-ttl", ttl, Duration::from_secs(120))?,
        };
        TokenWebhook::new(options)
            .map(Arc::new)
            .map(Some)
            .with_context(|| format!("cannot read {flag} {}", path.display()))
    }

    /// Who decides what users may do.
    ///
    /// # Errors
    /// Names the flag whose value or file is wrong.
    pub fn authorization_modes(&self) -> Result<Vec<Mode>> {
        let names = &self.authorization_mode;
        let has = |mode: &str| names.iter().any(|name| name == mode);
        let has_webhook = has("Webhook");
        ensure!(
            has_webhook || self.authorization_webhook_config_file.is_none(),
            "--authorization-webhook-config-file has no effect without the Webhook mode: set --authorization-mode=Node,RBAC,Webhook"
        );
        if names.is_empty() {
            return Ok(DEFAULT_MODES.to_vec());
        }
        let is_complete = has("Node") && has("RBAC") && names.len() == 2 + usize::from(has_webhook);
        ensure!(
            is_complete,
            "--authorization-mode={}: cluster components require Node and RBAC; the only other supported mode is Webhook, and each mode may appear only once",
            names.join(",")
        );
        let mode = |name: &String| {
            Ok(match name.as_str() {
                "Node" => Mode::Node,
                "RBAC" => Mode::Rbac,
                _ => Mode::Webhook(Arc::new(self.access_webhook()?)),
            })
        };
        names.iter().map(mode).collect()
    }

    fn access_webhook(&self) -> Result<AccessWebhook> {
        let flag = "--authorization-webhook-config-file";
        let path = self.authorization_webhook_config_file.as_ref();
        let path = path.with_context(|| format!("--authorization-mode=Webhook needs {flag}"))?;
        let allowed = &self.authorization_webhook_cache_authorized_ttl;
        let others = &self.authorization_webhook_cache_unauthorized_ttl;
        let options = AccessWebhookOptions {
            server: webhook_file::read(flag, path)?,
            version: version("--authorization-webhook-version", &self.authorization_webhook_version)?,
            authorized_ttl: ttl_or("--authorization-webhook-cache-authorized-ttl", allowed, Duration::from_secs(300))?,
            unauthorized_ttl: ttl_or(
                "--authorization-webhook-cache-unauthorized-ttl",
                others,
                Duration::from_secs(30),
            )?,
        };
        AccessWebhook::new(options).with_context(|| format!("cannot read {flag} {}", path.display()))
    }

    fn oidc_options(&self) -> Result<Option<OidcOptions>> {
        let Some(issuer_url) = self.oidc_issuer_url.clone() else { return Ok(None) };
        let claims = self.oidc_required_claim.iter().map(|claim| {
            let (name, value) = claim
                .split_once('=')
                .with_context(|| format!("--oidc-required-claim {claim:?} is not of the form claim=value"))?;
            Ok((name.to_owned(), value.to_owned()))
        });
        let read = |path: &PathBuf| {
            fs::read_to_string(path)
                .with_context(|| format!("cannot read --oidc-ca-file {}, which every master needs", path.display()))
        };
        let text = |value: &Option<String>, default: &str| value.clone().unwrap_or_else(|| default.to_owned());
        let options = OidcOptions {
            issuer_url,
            client_id: text(&self.oidc_client_id, ""),
            username_claim: text(&self.oidc_username_claim, "sub"),
            username_prefix: self.oidc_username_prefix.clone(),
            groups_claim: text(&self.oidc_groups_claim, ""),
            groups_prefix: text(&self.oidc_groups_prefix, ""),
            required_claims: claims.collect::<Result<_>>()?,
            signing_algs: match self.oidc_signing_algs.as_slice() {
                [] => vec!["RS256".to_owned()],
                names => names.to_vec(),
            },
            ca_pem: self.oidc_ca_file.as_ref().map(read).transpose()?,
        };
        options.check()?;
        Ok(Some(options))
    }
}

fn version(flag: &str, value: &Option<String>) -> Result<String> {
    let version = value.as_deref().unwrap_or(REVIEW_VERSION);
    ensure!(matches!(version, "v1" | "v1beta1"), "{flag} {version:?} is not supported: use v1 or v1beta1");
    Ok(version.to_owned())
}

fn ttl_or(flag: &str, value: &Option<String>, default: Duration) -> Result<Duration> {
    let Some(text) = value else { return Ok(default) };
    duration::parse(text).map_err(|why| anyhow::anyhow!("{flag} {text:?}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::settings;

    const FLAGS: [&str; 5] = [
        "--service-account-issuer=https://new,https://old",
        "--oidc-issuer-url=https://accounts.example.com",
        "--oidc-client-id=cluster",
        "--oidc-username-claim=email",
        "--oidc-required-claim=hd=example.com,team=a",
    ];

    #[test]
    fn the_masters_of_a_cluster_accept_the_same_tokens() {
        let first = settings(&FLAGS).authentication;
        let mut joined = AuthenticationFlags::default();
        for flag in first.to_flags() {
            let (name, value) = flag.split_once('=').unwrap();
            joined.set(name, value);
        }
        assert_eq!(joined.to_flags(), first.to_flags());
        let options = joined.options("cluster.local", "CA").unwrap();
        assert_eq!((options.issuers[0].as_str(), options.audiences.len()), ("https://new", 2));
        assert_eq!(options.oidc.unwrap().required_claims["hd"], "example.com");
    }

    #[test]
    fn the_default_issuer_is_in_the_clusters_domain() {
        let options = AuthenticationFlags::default().options("c.example", "").unwrap();
        assert_eq!(options.issuers, ["https://kubernetes.default.svc.c.example"]);
        assert_eq!(options.keys_uri, "https://kubernetes.default.svc.c.example/openid/v1/jwks");
    }

    #[test]
    fn modes_of_authorization_are_those_that_the_cluster_can_have() {
        let modes = |flags: &[&str]| {
            let modes = settings(flags).authentication.authorization_modes();
            modes.map(|modes| format!("{modes:?}")).map_err(|error| error.to_string())
        };
        assert_eq!(modes(&[]).unwrap(), "[Node, Rbac]");
        assert_eq!(modes(&["--authorization-mode=RBAC,Node"]).unwrap(), "[Rbac, Node]");
        for (flags, expected) in [
            (&["--authorization-mode=RBAC"][..], "require Node and RBAC"),
            (&["--authorization-mode=Node,RBAC,AlwaysAllow"], "the only other supported mode is Webhook"),
            (&["--authorization-mode=Node,RBAC,Webhook"], "needs --authorization-webhook-config-file"),
            (&["--authorization-webhook-config-file=/x"], "set --authorization-mode=Node,RBAC,Webhook"),
        ] {
            let error = modes(flags).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_missing_file_is_named_with_its_flag() {
        let flags = AuthenticationFlags { token_auth_file: Some("/none".into()), ..Default::default() };
        let error = format!("{:#}", flags.options("cluster.local", "").unwrap_err());
        assert!(error.contains("--token-auth-file /none"), "{error}");
    }
}
