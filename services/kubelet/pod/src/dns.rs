//! Pod DNS: the contents of `/etc/hosts` and `/etc/resolv.conf`. Pure.

use std::{collections::BTreeSet, net::IpAddr};

use objects::pod::spec;
use proto::{Kind, k8s::core::v1::Pod};

/// The pod's `hostname`, or its name, truncated to the length of a host name, and the domain of its subdomain.
/// `hostnameOverride` has no domain.
fn names(pod: &Pod, cluster_domain: &str) -> (String, String) {
    const LEN_MAX: usize = 63;
    let spec = spec(pod);
    let name = match (&spec.hostname_override, spec.hostname.as_str()) {
        (Some(name), _) => name.as_str(),
        (None, "") => pod.meta().name.as_str(),
        (None, name) => name,
    };
    let cut: String = name.chars().take(LEN_MAX).collect();
    let domain = match spec.subdomain.as_str() {
        subdomain if !subdomain.is_empty() && spec.hostname_override.is_none() => {
            format!("{subdomain}.{}.svc.{cluster_domain}", pod.meta().namespace)
        }
        _ => String::new(),
    };
    (cut.trim_end_matches(['-', '.']).to_owned(), domain)
}

/// The host name that the pod's processes see, unless they use the host network.
///
/// # Errors
/// With `setHostnameAsFQDN` it is longer than the kernel allows.
pub fn hostname(pod: &Pod, cluster_domain: &str) -> Result<String, FqdnTooLong> {
    let (name, domain) = names(pod, cluster_domain);
    if domain.is_empty() || spec(pod).host_network || !spec(pod).set_hostname_as_fqdn() {
        return Ok(name);
    }
    let full = format!("{name}.{domain}");
    if full.len() > FQDN_LEN_MAX { Err(FqdnTooLong(full)) } else { Ok(full) }
}

const FQDN_LEN_MAX: usize = 64;

#[derive(Debug, thiserror::Error)]
#[error(
    "failed to construct FQDN from pod hostname and cluster domain, FQDN {0} is too long ({FQDN_LEN_MAX} characters is the \
     max, {length} characters requested)",
    length = .0.len()
)]
pub struct FqdnTooLong(String);

/// Text of a pod that would end its line in `/etc/hosts` or `/etc/resolv.conf`.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[error("{field}: {text:?} contains a line break or another control character: recreate the pod without it")]
pub struct LineBreak {
    field: &'static str,
    text: String,
}

/// Earlier versions of the API server stored such pods.
///
/// # Errors
/// Names the first such text.
pub fn check_lines(pod: &Pod) -> Result<(), LineBreak> {
    fn check<'a>(field: &'static str, mut texts: impl Iterator<Item = &'a String>) -> Result<(), LineBreak> {
        let broken = texts.find(|text| text.contains(|letter: char| letter.is_control() && letter != '\t'));
        broken.map_or(Ok(()), |text| Err(LineBreak { field, text: text.clone() }))
    }
    let spec = spec(pod);
    check("hostAliases", spec.host_aliases.iter().flat_map(|alias| alias.hostnames.iter().chain([&alias.ip])))?;
    let Some(config) = &spec.dns_config else { return Ok(()) };
    check("dnsConfig.nameservers", config.nameservers.iter())?;
    check("dnsConfig.searches", config.searches.iter())?;
    check("dnsConfig.options", config.options.iter().flat_map(|option| option.value.iter().chain([&option.name])))
}

/// The pod's `/etc/hosts`.
pub fn hosts(pod: &Pod, ips: &[IpAddr], cluster_domain: &str) -> String {
    let mut text = String::from(
        "# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n\
         fe00::0\tip6-localnet\nfe00::0\tip6-mcastprefix\nfe00::1\tip6-allnodes\nfe00::2\tip6-allrouters\n",
    );
    let (hostname, domain) = names(pod, cluster_domain);
    for ip in ips {
        match domain.as_str() {
            "" => text += &format!("{ip}\t{hostname}\n"),
            domain => text += &format!("{ip}\t{hostname}.{domain}\t{hostname}\n"),
        }
    }
    text + &host_aliases(pod)
}

/// The lines for the pod's `hostAliases`. Pods in the host's network get them, too.
pub fn host_aliases(pod: &Pod) -> String {
    let lines = spec(pod).host_aliases.iter().map(|alias| format!("{}\t{}\n", alias.ip, alias.hostnames.join("\t")));
    let lines: String = lines.collect();
    if lines.is_empty() { lines } else { format!("\n# Entries added by HostAliases.\n{lines}") }
}

/// The cluster's DNS service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterDns {
    /// Empty if the cluster has none: pods use the node's servers.
    pub servers: Vec<IpAddr>,
    pub domain: String,
}

/// The pod's `/etc/resolv.conf`, from its `dnsPolicy`, its `dnsConfig` and the node's file.
pub fn resolv_conf(pod: &Pod, dns: &ClusterDns, node_conf: &str) -> String {
    resolve(pod, dns, node_conf).0.text()
}

/// Why a pod does not get the resolver configuration that it asks for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Warning {
    #[error(
        "The node has no cluster DNS address, so dnsPolicy ClusterFirst uses the node's name servers: set --cluster-dns"
    )]
    MissingClusterDns,
    #[error("resolv.conf allows {SERVERS_MAX} name servers, so only these are used: {0}")]
    Servers(String),
    #[error("The search domains exceed the limits of resolv.conf, so only these are used: {0}")]
    Searches(String),
}

impl Warning {
    pub fn event_reason(&self) -> &'static str {
        match self {
            Self::MissingClusterDns => "MissingClusterDNS",
            Self::Servers(_) | Self::Searches(_) => "DNSConfigForming",
        }
    }
}

/// What [`resolv_conf`] omits.
pub fn warnings(pod: &Pod, dns: &ClusterDns, node_conf: &str) -> Vec<Warning> {
    resolve(pod, dns, node_conf).1
}

/// Whether the node's search domains fit into a pod's file after the cluster's three.
pub fn node_searches_fit(dns: &ClusterDns, node_conf: &str) -> bool {
    let searches = Resolver::parse(node_conf).searches;
    let of_cluster = if dns.domain.is_empty() { 0 } else { 3 };
    searches.len() + of_cluster <= SEARCHES_MAX && limited_searches(&searches) == searches
}

fn resolve(pod: &Pod, dns: &ClusterDns, node_conf: &str) -> (Resolver, Vec<Warning>) {
    let spec = spec(pod);
    let node = Resolver::parse(node_conf);
    let uses_cluster_dns = match spec.dns_policy.as_str() {
        "" | "ClusterFirst" => !spec.host_network,
        "ClusterFirstWithHostNet" => true,
        _ => false,
    };
    let mut resolver = match spec.dns_policy.as_str() {
        "None" => Resolver::default(),
        _ if uses_cluster_dns && !dns.servers.is_empty() => {
            let domain = &dns.domain;
            let mut searches =
                vec![format!("{}.svc.{domain}", pod.meta().namespace), format!("svc.{domain}"), domain.clone()];
            if domain.is_empty() {
                searches.clear();
            }
            searches.extend(node.searches);
            Resolver {
                servers: dns.servers.iter().map(ToString::to_string).collect(),
                searches,
                options: vec!["ndots:5".into()],
            }
        }
        _ => node,
    };
    if let Some(config) = &spec.dns_config {
        resolver.servers.extend(config.nameservers.iter().cloned());
        resolver.searches.extend(config.searches.iter().cloned());
        resolver.options.extend(config.options.iter().map(|option| match &option.value {
            Some(value) if !value.is_empty() => format!("{}:{value}", option.name),
            _ => option.name.clone(),
        }));
    }
    let mut warnings = resolver.normalize();
    warnings.extend((uses_cluster_dns && dns.servers.is_empty()).then_some(Warning::MissingClusterDns));
    (resolver, warnings)
}

/// Removes duplicates and keeps the order.
fn distinct(words: &[String]) -> Vec<String> {
    let mut seen = BTreeSet::new();
    words.iter().filter(|word| seen.insert(*word)).cloned().collect()
}

/// C libraries ignore further name servers.
const SERVERS_MAX: usize = 3;
const SEARCHES_MAX: usize = 32;
const SEARCH_LINE_BYTES_MAX: usize = 2048;
const DOMAIN_BYTES_MAX: usize = 253;

fn limited_searches(searches: &[String]) -> Vec<String> {
    let valid = searches.iter().take(SEARCHES_MAX).filter(|domain| domain.len() <= DOMAIN_BYTES_MAX);
    let mut kept: Vec<String> = valid.cloned().collect();
    while kept.join(" ").len() > SEARCH_LINE_BYTES_MAX {
        kept.pop();
    }
    kept
}

#[derive(Default)]
struct Resolver {
    servers: Vec<String>,
    searches: Vec<String>,
    options: Vec<String>,
}

impl Resolver {
    fn parse(text: &str) -> Self {
        let mut resolver = Self::default();
        for line in text.lines() {
            let mut words = line.split_whitespace().map(str::to_owned);
            match words.next().as_deref() {
                Some("nameserver") => resolver.servers.extend(words.next()),
                // Systemd-resolved writes "." for no domain. With it musl would search only the root domain.
                Some("search") => {
                    let domains = words.map(|domain| domain.trim_end_matches('.').to_owned());
                    resolver.searches = domains.filter(|domain| !domain.is_empty()).collect();
                }
                Some("options") => resolver.options.extend(words),
                _ => {}
            }
        }
        resolver
    }

    /// Removes duplicates and applies the limits.
    fn normalize(&mut self) -> Vec<Warning> {
        // The last option of a name counts.
        let mut seen = BTreeSet::new();
        self.options.reverse();
        self.options.retain(|option| seen.insert(option.split(':').next().unwrap_or_default().to_owned()));
        self.options.reverse();
        let mut warnings = Vec::new();
        self.servers = distinct(&self.servers);
        if self.servers.len() > SERVERS_MAX {
            self.servers.truncate(SERVERS_MAX);
            warnings.push(Warning::Servers(self.servers.join(" ")));
        }
        let searches = distinct(&self.searches);
        self.searches = limited_searches(&searches);
        if self.searches != searches {
            warnings.push(Warning::Searches(self.searches.join(" ")));
        }
        warnings
    }

    fn text(&self) -> String {
        let mut text: String = self.servers.iter().map(|server| format!("nameserver {server}\n")).collect();
        if !self.searches.is_empty() {
            text += &format!("search {}\n", self.searches.join(" "));
        }
        if !self.options.is_empty() {
            text += &format!("options {}\n", self.options.join(" "));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{PodDnsConfig, PodDnsConfigOption, PodSpec};

    use super::*;

    const NODE: &str = "nameserver 192.0.2.1\nsearch example.org\n";

    fn pod(policy: &str) -> Pod {
        let mut pod =
            Pod { spec: Some(PodSpec { dns_policy: policy.into(), ..Default::default() }), ..Default::default() };
        pod.meta_mut().namespace = "shop".into();
        pod.meta_mut().name = "web-1".into();
        pod
    }

    fn dns() -> ClusterDns {
        ClusterDns { servers: vec![[10, 96, 0, 10].into()], domain: "cluster.local".into() }
    }

    #[test]
    fn cluster_first_asks_the_cluster_and_searches_the_namespace() {
        let text = resolv_conf(&pod("ClusterFirst"), &dns(), NODE);
        assert_eq!(
            text,
            "nameserver 10.96.0.10\nsearch shop.svc.cluster.local svc.cluster.local cluster.local example.org\n\
             options ndots:5\n"
        );
    }

    #[test]
    fn host_network_pods_use_cluster_dns_only_on_request() {
        let on_host = |policy: &str| {
            let mut pod = pod(policy);
            pod.spec.as_mut().unwrap().host_network = true;
            resolv_conf(&pod, &dns(), NODE)
        };
        assert_eq!(on_host("ClusterFirst"), NODE);
        assert!(on_host("ClusterFirstWithHostNet").starts_with("nameserver 10.96.0.10\nsearch shop.svc.cluster.local"));
    }

    #[test]
    fn name_servers_and_domains_are_unique_and_servers_limited() {
        let mut pod = pod("ClusterFirst");
        pod.spec.as_mut().unwrap().dns_config = Some(PodDnsConfig {
            nameservers: ["10.96.0.10", "192.0.2.1", "192.0.2.2", "192.0.2.3"].map(str::to_owned).to_vec(),
            searches: vec!["svc.cluster.local".into(), "example.net".into()],
            options: Vec::new(),
        });
        assert_eq!(
            resolv_conf(&pod, &dns(), NODE),
            "nameserver 10.96.0.10\nnameserver 192.0.2.1\nnameserver 192.0.2.2\n\
             search shop.svc.cluster.local svc.cluster.local cluster.local example.org example.net\noptions ndots:5\n"
        );
    }

    #[test]
    fn without_cluster_dns_pods_use_the_nodes_resolver() {
        assert_eq!(resolv_conf(&pod("ClusterFirst"), &ClusterDns::default(), NODE), NODE);
        assert_eq!(resolv_conf(&pod("Default"), &dns(), NODE), NODE);
    }

    #[test]
    fn dns_config_is_added_to_the_policy() {
        let mut pod = pod("None");
        pod.spec.as_mut().unwrap().dns_config = Some(PodDnsConfig {
            nameservers: vec!["1.1.1.1".into()],
            searches: vec!["a.b".into()],
            options: vec![PodDnsConfigOption { name: "ndots".into(), value: Some("2".into()) }],
        });
        assert_eq!(resolv_conf(&pod, &dns(), NODE), "nameserver 1.1.1.1\nsearch a.b\noptions ndots:2\n");
    }

    /// Pods with Alpine could not resolve external names on hosts with systemd-resolved.
    #[test]
    fn a_search_for_the_root_is_left_out() {
        let text = resolv_conf(&pod("ClusterFirst"), &dns(), "nameserver 127.0.0.53\nsearch .\n");
        assert!(text.contains("search shop.svc.cluster.local svc.cluster.local cluster.local\n"), "{text}");
        assert_eq!(resolv_conf(&pod("Default"), &dns(), "nameserver 192.0.2.1\nsearch .\n"), "nameserver 192.0.2.1\n");
    }

    #[test]
    fn the_host_name_is_the_full_one_on_request() {
        let mut pod = pod("");
        let seen = |pod: &Pod| hostname(pod, "cluster.local");
        pod.spec.as_mut().unwrap().set_hostname_as_fqdn = Some(true);
        assert_eq!(seen(&pod).unwrap(), "web-1", "without a subdomain there is no domain");
        pod.spec.as_mut().unwrap().subdomain = "web".into();
        assert_eq!(seen(&pod).unwrap(), "web-1.web.shop.svc.cluster.local");
        assert!(hosts(&pod, &[[10, 0, 0, 1].into()], "c").ends_with("10.0.0.1\tweb-1.web.shop.svc.c\tweb-1\n"));
        pod.spec.as_mut().unwrap().hostname = "x".repeat(40);
        assert!(
            seen(&pod)
                .unwrap_err()
                .to_string()
                .contains("is too long (64 characters is the max, 67 characters requested)")
        );
        pod.spec.as_mut().unwrap().hostname_override = Some("db.example.org".into());
        assert_eq!(seen(&pod).unwrap(), "db.example.org");
        assert!(hosts(&pod, &[[10, 0, 0, 1].into()], "c").ends_with("10.0.0.1\tdb.example.org\n"));
    }

    #[test]
    fn hosts_name_the_pod_by_its_addresses() {
        assert!(hosts(&pod(""), &[[10, 244, 0, 3].into()], "cluster.local").ends_with("10.244.0.3\tweb-1\n"));
    }

    #[test]
    fn no_text_of_a_pod_adds_a_line() {
        let checked = |search: &str, value: &str| {
            let options = vec![PodDnsConfigOption { name: "ndots".into(), value: Some(value.into()) }];
            let mut pod = pod("");
            pod.spec.as_mut().unwrap().dns_config =
                Some(PodDnsConfig { searches: vec![search.into()], options, ..Default::default() });
            check_lines(&pod).map_err(|error| error.field)
        };
        assert_eq!(checked("a.b", "2"), Ok(()));
        assert_eq!(checked("a.b\nnameserver 192.0.2.9", "2"), Err("dnsConfig.searches"));
        assert_eq!(checked("a.b", "2\r"), Err("dnsConfig.options"));
    }

    #[test]
    fn omitted_search_domains_are_reported() {
        for (count, length, kept) in [(29, 5, 32), (30, 5, 32), (9, 250, 10), (1, 254, 3)] {
            let domains: Vec<String> = (0..count).map(|index| format!("{index:x>length$}")).collect();
            let node = format!("search {}", domains.join(" "));
            let (resolver, warnings) = resolve(&pod(""), &dns(), &node);
            let fits = kept == count + 3;
            assert_eq!(
                (resolver.searches.len(), warnings.is_empty(), node_searches_fit(&dns(), &node)),
                (kept, fits, fits)
            );
        }
    }

    #[test]
    fn omitted_name_servers_and_missing_cluster_dns_are_reported() {
        let node = "nameserver ::2\nnameserver ::3\nnameserver ::4\nnameserver ::5\n";
        let expected = [Warning::Servers("::2 ::3 ::4".into()), Warning::MissingClusterDns];
        assert_eq!(warnings(&pod(""), &ClusterDns::default(), node), expected);
        assert!(warnings(&pod("Default"), &ClusterDns::default(), NODE).is_empty());
    }

    #[test]
    fn options_are_unique_and_empty_values_have_no_colon() {
        let mut pod = pod("Default");
        assert_eq!(resolv_conf(&pod, &dns(), "options ndots:1\noptions ndots:3"), "options ndots:3\n");
        let option = PodDnsConfigOption { name: "rotate".into(), value: Some(String::new()) };
        pod.spec.as_mut().unwrap().dns_config.get_or_insert_default().options.push(option);
        assert_eq!(resolv_conf(&pod, &dns(), ""), "options rotate\n");
    }

    #[test]
    fn empty_cluster_domain_adds_no_search_domains() {
        let dns = ClusterDns { domain: String::new(), ..dns() };
        assert_eq!(resolve(&pod(""), &dns, NODE).0.searches, ["example.org"]);
    }

    #[test]
    fn long_fqdn_does_not_block_a_host_network_pod() {
        let mut pod = pod("");
        let spec = pod.spec.as_mut().unwrap();
        (spec.host_network, spec.set_hostname_as_fqdn, spec.subdomain) = (true, Some(true), "x".repeat(60));
        assert!(hostname(&pod, "cluster.local").is_ok());
    }

    #[test]
    fn node_file_ignores_comments_and_earlier_search_lines() {
        for (node, expected) in [
            ("search old.test\nsearch new.test. lan", "search new.test lan\n"),
            ("# nameserver ::2\n\tnameserver\t::3 # office", "nameserver ::3\n"),
            ("search lan\nsearch", ""),
        ] {
            assert_eq!(resolv_conf(&pod("Default"), &dns(), node), expected);
        }
    }
}
