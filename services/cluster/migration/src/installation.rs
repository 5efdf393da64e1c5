//! What an installer has put on a control plane machine: keys, and the flags of Kubernetes' programs.

use std::path::Path;

use anyhow::{Context, Result, anyhow};
use apiserver_auth::tokens::signing_keys::KeySet;
use apiserver_verbs::aggregation::FrontProxyAuthority;
use jiff::Timestamp;
use process_runtime::tls::{Ca, Imported, PeerCertificate};
use tracing::warn;

/// Flags of kube-apiserver and kube-controller-manager, and the cluster-wide ones that continue them.
const CONTINUED: [(&str, &str); 8] = [
    ("--service-node-port-range", "--service-node-port-range"),
    ("--service-cluster-ip-range", "--service-cidr"),
    ("--service-account-issuer", "--service-account-issuer"),
    ("--service-account-jwks-uri", "--service-account-jwks-uri"),
    ("--api-audiences", "--api-audiences"),
    ("--cluster-cidr", "--pod-cidr"),
    ("--node-cidr-mask-size", "--node-cidr-mask-size"),
    ("--node-cidr-mask-size-ipv4", "--node-cidr-mask-size"),
];

/// An installer's names for its files. Those of authorities are without `.crt` and `.key`.
pub struct KeyFiles {
    pub authority: &'static str,
    /// If clients have another one.
    pub client_authority: Option<&'static str>,
    pub front_proxy: &'static str,
    pub signing_key: &'static str,
    pub verifying_keys: &'static str,
    pub api_certificate: &'static str,
}

pub const KUBEADM: KeyFiles = KeyFiles {
    authority: "ca",
    client_authority: None,
    front_proxy: "front-proxy-ca",
    signing_key: "sa.key",
    verifying_keys: "sa.pub",
    api_certificate: "apiserver.crt",
};

pub struct Keys {
    pub authority: Imported,
    pub client_authority: Option<Imported>,
    pub front_proxy: FrontProxyAuthority,
    pub signing_keys: KeySet,
    /// The names in kube-apiserver's certificate that a master's would lack.
    pub names: Vec<String>,
    pub cluster_domain: Option<String>,
}

impl Keys {
    pub fn read(folder: &Path, files: &KeyFiles) -> Result<Self> {
        let (now, using) = (Timestamp::now(), |name: &str| format!("use {}", folder.join(name).display()));
        let authority = |name: &str| {
            let (certificate, key) = (read(folder, &format!("{name}.crt"))?, read(folder, &format!("{name}.key"))?);
            if certificate.matches("BEGIN CERTIFICATE").count() > 1 {
                warn!(
                    file = format!("{name}.crt"),
                    "only the first certificate in this file will be trusted from now on"
                );
            }
            Ca::import(&certificate, &key, now).with_context(|| using(&format!("{name}.crt and {name}.key")))
        };
        let Imported { cert_pem: certificate, key_pem: private_key, .. } = authority(files.front_proxy)?;
        let signing_keys = KeySet::import(&read(folder, files.signing_key)?, now)
            .map_err(|error| anyhow!("{}: {error}", using(files.signing_key)))?;
        if read(folder, files.verifying_keys).is_ok_and(|keys| keys.matches("-----BEGIN").count() > 1) {
            let (file, signer) = (files.verifying_keys, files.signing_key);
            warn!("{file} contains multiple keys: only tokens signed with the first key in {signer} remain valid");
        }
        let api = PeerCertificate::from_pem(&read(folder, files.api_certificate)?);
        let mut names = api.with_context(|| using(files.api_certificate))?.names().unwrap_or_default();
        let cluster_domain =
            names.iter().find_map(|name| name.strip_prefix("kubernetes.default.svc.")).map(str::to_owned);
        names.retain(|name| name != "kubernetes" && !name.starts_with("kubernetes.default"));
        Ok(Self {
            authority: authority(files.authority)?,
            client_authority: files.client_authority.map(authority).transpose()?,
            front_proxy: FrontProxyAuthority { certificate, private_key },
            signing_keys,
            names,
            cluster_domain,
        })
    }
}

/// Those of kube-apiserver and kube-controller-manager, each as `--name=value`.
pub struct Flags(pub Vec<String>);

impl Flags {
    /// From kubeadm's static pods.
    pub fn of_manifests(folder: &Path) -> Result<Self> {
        let mut flags = Self(Vec::new());
        for name in ["kube-apiserver.yaml", "kube-controller-manager.yaml"] {
            let text = read(folder, name)
                .context("--manifests must name the directory that the static pod manifests were moved to")?;
            let pod = user_files::documents::parse(&text, name)?
                .into_iter()
                .next()
                .with_context(|| format!("{name} is empty"))?;
            let mut own = objects::kubeadm::flags(&pod.value);
            own.retain(|flag| name == "kube-apiserver.yaml" || !flag.starts_with("--secure-port="));
            flags.0.extend(own);
        }
        if flags.values("--allocate-node-cidrs") != ["true"] {
            warn!(
                "these nodes have no spec.podCIDR, so Forestay will assign each a range from --pod-cidr: check that the network add-on ignores that field"
            );
        }
        Ok(flags)
    }

    pub fn values(&self, name: &str) -> Vec<&str> {
        self.0.iter().filter_map(|flag| flag.strip_prefix(name)?.strip_prefix('=')).collect()
    }

    /// As in the file `cluster-flags`.
    pub fn of_cluster(&self) -> Vec<String> {
        let own = CONTINUED.iter().filter_map(|(theirs, ours)| {
            let mut values = self.values(theirs);
            values.dedup();
            (!values.is_empty()).then(|| format!("{ours}={}", values.join(",")))
        });
        own.collect()
    }

    /// Where kube-apiserver was reached, as flags of `forestay master`.
    pub fn of_address(&self) -> Vec<String> {
        let names = [("--advertise-address", "--advertise-address"), ("--secure-port", "--api-port")];
        names.iter().filter_map(|(theirs, ours)| Some(format!("{ours}={}", self.values(theirs).pop()?))).collect()
    }
}

fn read(folder: &Path, name: &str) -> Result<String> {
    user_files::text::read(folder.join(name)).with_context(|| format!("cannot read {}", folder.join(name).display()))
}
