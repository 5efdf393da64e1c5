//! The `kube-apiserver` that envtest starts.

use std::{
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use apiserver::{OPTIONAL_ADMISSION_PLUGINS, auth::authorization::Mode, storage::EtcdStore};
use clap::{Parser, builder::ValueParser};
use forestay_config::{
    authentication_flags::AuthenticationFlags,
    request_flags::{ADMISSION_PLUGINS, RequestFlags},
};
use objects::ip_family::Cidrs;
use process_runtime::{
    ports_and_paths::CLUSTER_DOMAIN,
    shutdown::Shutdown,
    tls::{Ca, Identity},
};
use tokio::net::TcpListener;
use tonic::transport::Endpoint;
use tracing::warn;

use crate::cluster::{Cluster, NODES_MAX, Nodes, Parts};

/// Admission plugins that tests turn on, and that are no rules of their own here.
const ALWAYS_ON: [&str; 5] = [
    "MutatingAdmissionPolicy",
    "MutatingAdmissionWebhook",
    "ResourceQuota",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionWebhook",
];

/// Forestay's API server, with the flags that envtest passes to kube-apiserver
#[derive(Parser)]
#[command(name = "kube-apiserver", version, args_override_self = true)]
#[command(mut_arg("enable_admission_plugins", |flag| flag.value_parser(ValueParser::string())))]
#[command(mut_arg("authorization_mode", |flag| flag.help("Authorization modes: RBAC, Node, AlwaysAllow [default: AlwaysAllow]")))]
pub struct Flags {
    /// URL of the store; must start with http://
    #[arg(long, value_name = "URL")]
    etcd_servers: String,
    /// Directory containing apiserver.crt and apiserver.key
    #[arg(long, value_name = "FOLDER")]
    cert_dir: PathBuf,
    /// CA file for verifying client certificates
    #[arg(long, value_name = "FILE")]
    client_ca_file: Option<PathBuf>,
    /// Address to listen on
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1", value_parser = address)]
    bind_address: IpAddr,
    /// Port to listen on
    #[arg(long, value_name = "PORT", default_value_t = 6443)]
    secure_port: u16,
    /// Address of this server in the kubernetes Service, unless it is loopback
    #[arg(long, value_name = "ADDRESS")]
    advertise_address: Option<IpAddr>,
    /// Address range for Services, or one range per IP family
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "10.0.0.0/24")]
    service_cluster_ip_range: Cidrs,
    /// Admission plugins to disable
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    disable_admission_plugins: Vec<String>,
    /// Privileged containers are always allowed
    #[arg(long = "allow-privileged", value_name = "BOOL", value_parser = ["true"], num_args = 0..=1, require_equals = true)]
    _allow_privileged: Option<String>,
    /// Has no effect: the keys for service account tokens are in the store, and published at /openid/v1/jwks
    #[arg(long, value_name = "FILE")]
    service_account_key_file: Vec<PathBuf>,
    /// Has no effect: the signing key is in the store
    #[arg(long, value_name = "FILE")]
    service_account_signing_key_file: Vec<PathBuf>,
    /// Has no effect: Forestay has a fixed set of features
    #[arg(long, value_name = "GATES")]
    feature_gates: Vec<String>,
    /// Has no effect: Forestay serves a fixed set of API versions
    #[arg(long, value_name = "VERSIONS")]
    runtime_config: Vec<String>,
    /// Has no effect: set FORESTAY_LOG instead
    #[arg(long, short, value_name = "LEVEL")]
    v: Vec<String>,
    /// Also run the controllers, the scheduler, and this many fake nodes
    #[arg(long, value_name = "N", env = "FORESTAY_ENVTEST_NODES", value_parser = clap::value_parser!(u16).range(..=NODES_MAX))]
    nodes: Option<u16>,
    #[command(flatten)]
    authentication: AuthenticationFlags,
    #[command(flatten)]
    requests: RequestFlags,
}

fn address(text: &str) -> Result<IpAddr, std::net::AddrParseError> {
    if text == "localhost" { "127.0.0.1" } else { text }.parse()
}

impl Flags {
    /// The flags that were given in vain.
    fn without_effect(&self) -> impl Iterator<Item = &'static str> {
        let counts = [
            ("--service-account-key-file", self.service_account_key_file.len()),
            ("--service-account-signing-key-file", self.service_account_signing_key_file.len()),
            ("--feature-gates", self.feature_gates.len()),
            ("--runtime-config", self.runtime_config.len()),
            ("--v", self.v.len()),
        ];
        counts.into_iter().filter(|(_, count)| *count > 0).map(|(flag, _)| flag)
    }

    fn authorization_modes(&self) -> Result<Vec<Mode>> {
        let mode = |name: &String| match name.as_str() {
            "AlwaysAllow" => Ok(Mode::AlwaysAllow),
            "Node" => Ok(Mode::Node),
            "RBAC" => Ok(Mode::Rbac),
            _ => bail!("--authorization-mode {name} is not supported in envtest: use RBAC, Node or AlwaysAllow"),
        };
        let mut modes = self.authentication.authorization_mode.iter().map(mode).collect::<Result<Vec<_>>>()?;
        for flag in self.authentication.to_flags() {
            ensure!(
                !flag.starts_with("--authorization-webhook"),
                "{flag} is not supported in envtest: remove the flag"
            );
        }
        if modes.is_empty() {
            modes.push(Mode::AlwaysAllow);
        }
        // Envtest asks for /healthz anonymously, and controllers have roles.
        if !modes.iter().any(|mode| matches!(mode, Mode::Rbac)) {
            modes.push(Mode::Rbac);
        }
        // For the fake nodes.
        modes.extend(self.nodes.map(|_| Mode::Node));
        Ok(modes)
    }

    fn disabled_plugins(&self) -> Result<Vec<String>> {
        let named = |names: &[String]| names.iter().filter(|name| !name.is_empty()).cloned().collect::<Vec<_>>();
        let (on, off) = (named(&self.requests.enable_admission_plugins), named(&self.disable_admission_plugins));
        for name in &on {
            let is_known =
                [&OPTIONAL_ADMISSION_PLUGINS[..], &ADMISSION_PLUGINS, &ALWAYS_ON].concat().contains(&name.as_str());
            ensure!(
                is_known,
                "--enable-admission-plugins: Forestay has no plugin named {name}; remove it from the list"
            );
            ensure!(
                !off.contains(name),
                "{name} is in both --enable-admission-plugins and --disable-admission-plugins"
            );
        }
        for name in &off {
            ensure!(
                OPTIONAL_ADMISSION_PLUGINS.contains(&name.as_str()),
                "--disable-admission-plugins: {name} cannot be turned off; you can disable only these plugins: {}",
                OPTIONAL_ADMISSION_PLUGINS.join(", ")
            );
        }
        Ok(off)
    }

    fn options(&self, serving: &Identity) -> Result<apiserver::Options> {
        self.requests.check()?;
        for (flag, values) in [("--feature-gates", &self.feature_gates), ("--runtime-config", &self.runtime_config)] {
            if let Some(off) = values.iter().flat_map(|list| list.split(',')).find(|one| one.ends_with("=false")) {
                bail!("{flag} {off}: this feature cannot be disabled in Forestay; remove the value");
            }
        }
        let has_encryption = self.requests.encryption_provider_config.is_some();
        ensure!(!has_encryption, "--encryption-provider-config is not supported in envtest: remove the flag");
        let read = |path: &Path| {
            fs::read_to_string(path).with_context(|| format!("cannot read --client-ca-file {}", path.display()))
        };
        Ok(apiserver::Options {
            api: apiserver::ApiOptions {
                service_cidr: self.service_cluster_ip_range,
                advertise: self.advertise_address.map(|address| (address, self.secure_port)),
                client_ca_pem: self.client_ca_file.as_deref().map(read).transpose()?,
                // Envtest keeps the authority of this certificate to itself.
                authentication: self.authentication.options(CLUSTER_DOMAIN, &serving.cert_pem)?,
                authorization_modes: self.authorization_modes()?,
                disabled_admission_plugins: self.disabled_plugins()?,
                denies_external_ips: self.requests.denies_external_ips(),
                ..Default::default()
            },
            requests_max: self.requests.max_requests_inflight,
            mutating_requests_max: self.requests.max_mutating_requests_inflight,
            audit: self.requests.audit_log()?,
        })
    }
}

pub async fn run(flags: Flags, shutdown: Shutdown) -> Result<()> {
    flags.without_effect().for_each(|flag| warn!("{flag} has no effect in Forestay: see --help"));
    let [certificate, key] = ["apiserver.crt", "apiserver.key"].map(|name| flags.cert_dir.join(name));
    let serving = Identity::read(&certificate, &key).context("cannot read the certificate in --cert-dir")?;
    let url = &flags.etcd_servers;
    let store = Endpoint::from_shared(url.clone()).ok().filter(|_| url.starts_with("http://") && !url.contains(','));
    let store = store.with_context(|| format!("--etcd-servers {url} must be a single http:// URL"))?;
    let (options, place) = (flags.options(&serving)?, (flags.bind_address, flags.secure_port));
    let listener =
        TcpListener::bind(place).await.with_context(|| format!("cannot listen on --secure-port {}", place.1))?;
    let cluster = Cluster::new(Parts {
        options,
        store: Arc::new(EtcdStore::new([store.connect_lazy()])),
        listener,
        serving,
        authority: Arc::new(Ca::create("forestay-envtest")?),
        nodes: flags.nodes.map(Nodes::numbered),
        folder: flags.cert_dir,
    });
    cluster?.run(tokio::sync::oneshot::channel().0, shutdown).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(flag: &str) -> Option<String> {
        let line =
            ["kube-apiserver", "--etcd-servers=x", "--cert-dir=x", "--disable-admission-plugins=ServiceAccount", flag];
        let flags = Flags::try_parse_from(line).map_err(anyhow::Error::from);
        let options = flags.and_then(|flags| flags.options(&Identity::new(String::new(), String::new())));
        options.err().map(|error| error.to_string())
    }

    #[test]
    fn what_would_not_be_as_in_kubernetes_is_refused_by_name() {
        for (flag, named) in [
            ("--disable-admission-plugins=MutatingAdmissionWebhook", "MutatingAdmissionWebhook cannot be turned off"),
            ("--enable-admission-plugins=AlwaysPullImages", "no plugin named AlwaysPullImages"),
            ("--enable-admission-plugins=ServiceAccount", "ServiceAccount is in both --enable-admission-plugins and"),
            ("--authorization-mode=ABAC", "ABAC is not supported"),
            ("--encryption-provider-config=/x", "--encryption-provider-config is not supported"),
            ("--authorization-webhook-version=v1", "--authorization-webhook-version=v1 is not supported"),
            ("--feature-gates=A=true,B=false", "B=false: this feature cannot be disabled"),
            ("--allow-privileged=false", "--allow-privileged"),
            ("--watch-cache=false", "--watch-cache"),
        ] {
            assert!(refusal(flag).is_some_and(|refusal| refusal.contains(named)), "{flag}: {:?}", refusal(flag));
        }
        assert_eq!(refusal("--enable-admission-plugins=ValidatingAdmissionWebhook,Priority,"), None);
    }
}
