//! The cluster-wide flags for load balancers on node addresses, the built-in gateway and its certificates.

use std::path::PathBuf;

use clap::{ArgAction, Args};
use forestay_machine::path_flag::absolute;
use proto::quantity;

const GATEWAYS_MAX: u16 = 32;
const MEMORY_LIMIT: &str = "256Mi";
const MEMORY_BYTES_MIN: u64 = 64 << 20;
const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Load balancers and gateways")]
pub struct GatewayFlags {
    /// Serve LoadBalancer Services on the nodes' own addresses if --load-balancer-addresses is not set. Otherwise,
    /// Services keep the node addresses that they have [default: true for a new
    /// cluster of `up` or `master`, which saves the value; otherwise false]
    #[arg(long, value_name = "BOOL")]
    pub node_load_balancer: Option<bool>,

    /// Serve Ingresses and the Gateway API with the built-in gateway [default: true for a new cluster of `up` or
    /// `master`, which saves the value; otherwise false]
    #[arg(long, value_name = "BOOL")]
    pub gateway: Option<bool>,

    /// Maximum number of built-in Gateways. Each has one proxy process on every gateway node
    #[arg(long, value_name = "N", default_value_t = GATEWAYS_MAX, value_parser = clap::value_parser!(u16).range(1..=500))]
    pub max_gateways: u16,

    /// Memory limit of each gateway proxy process, at least 64Mi
    #[arg(long, value_name = "QUANTITY", default_value = MEMORY_LIMIT, value_parser = memory_limit)]
    pub gateway_memory_limit: MemoryLimit,

    /// Accept the terms of service of the ACME CA, which enables certificates for public host names
    #[arg(long, value_name = "BOOL", default_value_t = false, action = ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
    pub acme_accept_terms: bool,

    /// Contact address for the ACME account
    #[arg(long, value_name = "EMAIL", value_parser = email)]
    pub acme_email: Option<String>,

    /// Directory URL of the ACME CA
    #[arg(long, value_name = "URL", default_value = LETS_ENCRYPT, value_parser = directory)]
    pub acme_directory: String,

    /// CA certificate that verifies the ACME server. Every master needs this file [default: the system's CAs]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub acme_ca_file: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct MemoryLimit {
    text: String,
    pub bytes: u64,
}

impl GatewayFlags {
    /// Omits defaults, so that an upgraded cluster passes no unknown flag to an older build.
    pub(crate) fn to_flags(&self) -> Vec<String> {
        let values = [
            ("node-load-balancer", self.node_load_balancer.map(|value| value.to_string())),
            ("gateway", self.gateway.map(|value| value.to_string())),
            ("max-gateways", (self.max_gateways != GATEWAYS_MAX).then(|| self.max_gateways.to_string())),
            ("gateway-memory-limit", Some(self.gateway_memory_limit.text.clone()).filter(|it| it != MEMORY_LIMIT)),
            ("acme-accept-terms", self.acme_accept_terms.then(|| true.to_string())),
            ("acme-email", self.acme_email.clone()),
            ("acme-directory", Some(self.acme_directory.clone()).filter(|url| url != LETS_ENCRYPT)),
            ("acme-ca-file", self.acme_ca_file.as_ref().map(|path| path.display().to_string())),
        ];
        values.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value?))).collect()
    }

    /// Sets a flag received from the cluster, and ignores other flags. Returns `None` if the value is invalid.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Option<()> {
        let optional = Some(value).filter(|value| !value.is_empty());
        match name {
            "--node-load-balancer" => self.node_load_balancer = optional.map(str::parse).transpose().ok()?,
            "--gateway" => self.gateway = optional.map(str::parse).transpose().ok()?,
            "--max-gateways" => self.max_gateways = value.parse().ok()?,
            "--gateway-memory-limit" => self.gateway_memory_limit = memory_limit(value).ok()?,
            "--acme-accept-terms" => self.acme_accept_terms = value.parse().ok()?,
            "--acme-email" => self.acme_email = optional.map(str::to_owned),
            "--acme-directory" => self.acme_directory = directory(value).ok()?,
            "--acme-ca-file" => self.acme_ca_file = optional.map(PathBuf::from),
            _ => {}
        }
        Some(())
    }

    /// Takes the two switches from the saved flags unless they were given.
    pub(crate) fn inherit(&mut self, saved: &str) {
        let find = |name: &str| saved.lines().find_map(|line| line.strip_prefix(name)?.parse::<bool>().ok());
        self.node_load_balancer = self.node_load_balancer.or(find("--node-load-balancer="));
        self.gateway = self.gateway.or(find("--gateway="));
    }

    /// Returns an error if the ACME CA file cannot be read.
    pub(crate) fn check_files(&self) -> anyhow::Result<()> {
        if let Some(path) = &self.acme_ca_file
            && let Err(error) = std::fs::read(path)
        {
            anyhow::bail!("cannot read --acme-ca-file {}, which every master needs: {error}", path.display());
        }
        Ok(())
    }
}

fn memory_limit(text: &str) -> Result<MemoryLimit, &'static str> {
    let bytes = quantity::parse(text).ok().and_then(|quantity| u64::try_from(quantity.value()).ok());
    let bytes = bytes.filter(|bytes| *bytes >= MEMORY_BYTES_MIN).ok_or("must be a quantity of at least 64Mi")?;
    Ok(MemoryLimit { text: text.to_owned(), bytes })
}

fn email(text: &str) -> Result<String, &'static str> {
    let is_valid = text.split_once('@').is_some_and(|(user, domain)| !user.is_empty() && !domain.is_empty());
    let is_single = !text.contains(|it: char| it.is_whitespace() || it == ',');
    (is_valid && is_single).then(|| text.to_owned()).ok_or("must be one email address, such as admin@example.com")
}

fn directory(text: &str) -> Result<String, &'static str> {
    let is_valid =
        text.strip_prefix("https://").is_some_and(|rest| !rest.is_empty() && !rest.contains(char::is_whitespace));
    is_valid.then(|| text.to_owned()).ok_or("must be an https URL")
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use crate::settings::{Settings, tests::settings};

    fn start_up(data_dir: &Path, flags: &[&str]) -> [Option<bool>; 2] {
        let mut settings = Settings { data_dir: data_dir.to_owned(), ..settings(flags) };
        settings.set_defaults_if_new();
        settings.load_fixed_flags().unwrap();
        settings.save_cluster_flags().unwrap();
        [settings.gateways.gateway, settings.gateways.node_load_balancer]
    }

    #[test]
    fn new_cluster_saves_its_switches() {
        for (flags, expected) in [
            (&[][..], [Some(true); 2]),
            (&["--gateway=false"], [Some(false), Some(true)]),
            (&["--runtime=fake"], [None; 2]),
        ] {
            let directory = tempfile::tempdir().unwrap();
            assert_eq!([start_up(directory.path(), flags), start_up(directory.path(), &[])], [expected; 2]);
        }
    }

    #[test]
    fn existing_cluster_opens_no_ports() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("cluster-flags"), "--cluster-domain=cluster.local\n").unwrap();
        assert_eq!(start_up(directory.path(), &[]), [None; 2]);
    }
}
