//! Flags for further names and addresses of the API. All machines share them, and they change while running.

use std::net::IpAddr;

use clap::Args;

#[derive(Clone, Debug, Args)]
pub struct AddressFlags {
    /// Additional DNS names and IP addresses for the API server's certificate, separated by commas, such as those of a
    /// load balancer or NAT
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = alternative_name)]
    pub tls_san: Vec<String>,

    /// Unused address on the masters' network segment at which one running master serves the API and the default
    /// gateway. Requires nft, CAP_NET_RAW and CAP_NET_ADMIN on the masters
    #[arg(long, value_name = "ADDRESS", value_parser = unicast_address)]
    pub virtual_address: Option<IpAddr>,

    /// Earlier virtual addresses that are still served. `forestay settings set` adds the address that it replaces
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',', value_parser = unicast_address)]
    pub previous_virtual_addresses: Vec<IpAddr>,
}

impl AddressFlags {
    pub fn to_flags(&self) -> Vec<String> {
        let names = (!self.tls_san.is_empty()).then(|| format!("--tls-san={}", self.tls_san.join(",")));
        let current = self.virtual_address.map(|address| format!("--virtual-address={address}"));
        let previous: Vec<String> = self.previous_virtual_addresses.iter().map(IpAddr::to_string).collect();
        let previous = (!previous.is_empty()).then(|| format!("--previous-virtual-addresses={}", previous.join(",")));
        names.into_iter().chain(current).chain(previous).collect()
    }

    /// All virtual addresses that are served, beginning with the current one.
    pub fn virtual_addresses(&self) -> Vec<IpAddr> {
        let previous = self.previous_virtual_addresses.iter().copied().filter(|it| Some(*it) != self.virtual_address);
        self.virtual_address.into_iter().chain(previous).collect()
    }

    /// What these flags add to the API's certificate.
    pub fn api_names(&self) -> Vec<String> {
        let mut names = self.tls_san.clone();
        names.extend(self.virtual_addresses().iter().map(IpAddr::to_string));
        names.sort();
        names.dedup();
        names
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error(
        "{0:?} is not a DNS name or IP address: use a value such as k8s.example.com or 203.0.113.7, without a port"
    )]
    NotAName(String),
    #[error("invalid address {0:?}: expected a unicast address such as 192.168.1.10")]
    NotUnicast(String),
}

/// An IP address or a DNS name, spelled as a certificate has it.
pub fn alternative_name(text: &str) -> Result<String, AddressError> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Ok(address.to_canonical().to_string());
    }
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let domain = name.strip_prefix("*.").unwrap_or(&name);
    let is_mistyped_address = domain.rsplit('.').next().is_some_and(|last| last.bytes().all(|c| c.is_ascii_digit()));
    // Kubernetes allows them; DNS and the TLS libraries of clients do not.
    let has_long_label = domain.split('.').any(|label| label.len() > 63);
    if is_mistyped_address || has_long_label || !objects::validate::dns_subdomain(domain).is_empty() {
        return Err(AddressError::NotAName(text.to_owned()));
    }
    Ok(name)
}

pub fn unicast_address(text: &str) -> Result<IpAddr, AddressError> {
    let address = text.parse::<IpAddr>().ok().map(|address| address.to_canonical());
    address
        .filter(|address| !(address.is_unspecified() || address.is_loopback() || address.is_multicast()))
        .filter(|address| match address {
            IpAddr::V4(address) => !address.is_broadcast(),
            IpAddr::V6(address) => !address.is_unicast_link_local(),
        })
        .ok_or_else(|| AddressError::NotUnicast(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_spelled_as_in_a_certificate_or_refused() {
        for (given, read) in [("K8s.Example.", "k8s.example"), ("*.a.example", "*.a.example"), ("FD00:0::1", "fd00::1")]
        {
            assert_eq!(alternative_name(given).unwrap(), read);
        }
        for bad in ["", "*", "a b", "https://a", "a:6443", "10.0.0.256", "10.0.0.0/8", "ä.example"] {
            assert!(alternative_name(bad).is_err(), "{bad}");
        }
        assert!(alternative_name(&format!("{}.example", "a".repeat(64))).is_err());
    }

    #[test]
    fn a_virtual_address_is_one_that_clients_can_connect_to() {
        for bad in ["0.0.0.0", "::ffff:127.0.0.1", "224.0.0.1", "255.255.255.255", "fe80::1", "10.0.0.1/24"] {
            assert!(unicast_address(bad).is_err(), "{bad}");
        }
    }

    /// Names are saved with commas between them, in a file of lines.
    #[test]
    fn fuzz_an_accepted_name_reads_back_the_same() {
        let samples = ["K8s.Example.", "*.a.example", "203.0.113.7", "::ffff:10.0.0.1"];
        fuzzing::fuzz(&samples, &[",", "\n", "*.", "..", "%eth0"], |bytes| {
            let Ok(name) = alternative_name(&String::from_utf8_lossy(bytes)) else { return false };
            assert!(name.is_ascii() && !name.contains([',', '\n', ' ']), "{name:?}");
            assert_eq!(alternative_name(&name), Ok(name));
            true
        });
    }
}
