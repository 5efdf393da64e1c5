//! Reads what kubeadm has put on a control plane machine: the pki folder, and the manifests of the static pods.

use std::{fs, path::Path};

use anyhow::{Context, Result, anyhow};
use apiserver::{FrontProxyAuthority, auth::tokens::signing_keys::KeySet};
use jiff::Timestamp;
use process_runtime::tls::{Ca, Imported, PeerCertificate};
use tracing::warn;

/// Flags of kube-apiserver and kube-controller-manager, and the cluster-wide ones that continue them.
const CONTINUED: [(&str, &str); 7] = [
    ("--service-cluster-ip-range", "--service-cidr"),
    ("--service-account-issuer", "--service-account-issuer"),
    ("--service-account-jwks-uri", "--service-account-jwks-uri"),
    ("--api-audiences", "--api-audiences"),
    ("--cluster-cidr", "--pod-cidr"),
    ("--node-cidr-mask-size", "--node-cidr-mask-size"),
    ("--node-cidr-mask-size-ipv4", "--node-cidr-mask-size"),
];

pub struct Kubeadm {
    pub authority: Imported,
    pub front_proxy: FrontProxyAuthority,
    pub signing_keys: KeySet,
    /// As in the file `cluster-flags`.
    pub cluster_flags: Vec<String>,
    /// The names in kube-apiserver's certificate that a master's would lack.
    pub names: Vec<String>,
    /// Where kube-apiserver was reached, as flags of `forestay master`.
    pub address_flags: Vec<String>,
    /// The path that kube-apiserver has, inside its pod.
    pub encryption_provider_config: Option<String>,
}

impl Kubeadm {
    pub fn read(pki: &Path, manifests: &Path) -> Result<Self> {
        let now = Timestamp::now();
        let authority = |name: &str| {
            let (certificate, key) = (read(pki, &format!("{name}.crt"))?, read(pki, &format!("{name}.key"))?);
            if certificate.matches("BEGIN CERTIFICATE").count() > 1 {
                warn!(file = format!("{name}.crt"), "only the first certificate of this file is trusted from now on");
            }
            Ca::import(&certificate, &key, now).with_context(|| format!("use {name}.crt and {name}.key of --pki"))
        };
        let Imported { cert_pem: certificate, key_pem: private_key, .. } = authority("front-proxy-ca")?;
        let signing_keys =
            KeySet::import(&read(pki, "sa.key")?, now).map_err(|error| anyhow!("use sa.key of --pki: {error}"))?;
        if read(pki, "sa.pub").is_ok_and(|keys| keys.matches("-----BEGIN").count() > 1) {
            warn!("sa.pub has several keys: only tokens that sa.key has signed stay valid");
        }
        let names =
            PeerCertificate::from_pem(&read(pki, "apiserver.crt")?).context("use apiserver.crt of --pki")?.names();
        let mut flags = flags_of(manifests, "kube-apiserver")?;
        let encryption_provider_config = values_of(&flags, "--encryption-provider-config").pop().map(str::to_owned);
        let address = [("--advertise-address", "--advertise-address"), ("--secure-port", "--api-port")];
        let address_flags = address
            .iter()
            .filter_map(|(theirs, ours)| Some(format!("{ours}={}", values_of(&flags, theirs).pop()?)))
            .collect();
        flags.extend(flags_of(manifests, "kube-controller-manager")?);
        if values_of(&flags, "--allocate-node-cidrs") != ["true"] {
            warn!(
                "Kubernetes gave these nodes no spec.podCIDR, and Forestay will, from --pod-cidr: see that the network add-on ignores it"
            );
        }
        let mut names = names.unwrap_or_default();
        let cluster_flags = cluster_flags(&flags, &names);
        names.retain(|name| name != "kubernetes" && !name.starts_with("kubernetes.default"));
        Ok(Self {
            authority: authority("ca")?,
            front_proxy: FrontProxyAuthority { certificate, private_key },
            signing_keys,
            cluster_flags,
            names,
            address_flags,
            encryption_provider_config,
        })
    }
}

fn read(folder: &Path, name: &str) -> Result<String> {
    fs::read_to_string(folder.join(name)).with_context(|| format!("read {}", folder.join(name).display()))
}

fn flags_of(manifests: &Path, program: &str) -> Result<Vec<String>> {
    let name = format!("{program}.yaml");
    let text = read(manifests, &name).context("--manifests must name the folder that the static pods were moved to")?;
    let pod = objects::yaml::parse(&text, &name)?.into_iter().next().with_context(|| format!("{name} is empty"))?.value;
    Ok(objects::kubeadm::flags(&pod))
}

fn values_of<'a>(flags: &'a [String], name: &str) -> Vec<&'a str> {
    flags.iter().filter_map(|flag| flag.strip_prefix(name)?.strip_prefix('=')).collect()
}

/// `names` are those in the API server's certificate.
fn cluster_flags(flags: &[String], names: &[String]) -> Vec<String> {
    let mut own = Vec::new();
    for (theirs, ours) in CONTINUED {
        let mut values = values_of(flags, theirs);
        values.dedup();
        own.extend((!values.is_empty()).then(|| format!("{ours}={}", values.join(","))));
    }
    let domain = names.iter().find_map(|name| name.strip_prefix("kubernetes.default.svc."));
    own.extend(domain.map(|domain| format!("--cluster-domain={domain}")));
    own
}
