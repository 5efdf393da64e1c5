//! The flags of a server of k3s, and those that it gives to Kubernetes for them.

/// An annotation of each Node: the command line and the configuration files, as a list of words in JSON.
pub const NODE_ARGS: &str = "k3s.io/node-args";

/// Names, without their dashes, and values.
#[derive(Default)]
pub struct Server(Vec<(String, String)>);

impl Server {
    /// `None` for an agent.
    pub fn parse(annotation: &str) -> Option<Self> {
        let words: Vec<String> = serde_json::from_str(annotation).ok()?;
        let is_command = |word: &&String| ["server", "agent"].contains(&word.as_str());
        words.iter().find(is_command).filter(|command| *command == "server")?;
        // The value of a flag for Kubernetes may begin with dashes, and is then split at its `=` as well.
        let (mut flags, mut words) = (Vec::new(), words.iter().peekable());
        while let Some(word) = words.next() {
            let Some(name) = word.strip_prefix('-').map(|name| name.trim_start_matches('-')) else { continue };
            let mut value =
                words.next_if(|next| name.ends_with("-arg") || !next.starts_with('-')).cloned().unwrap_or_default();
            if value.starts_with("--") && !value.contains('=') {
                value.extend(words.next_if(|next| !next.starts_with('-')).map(|rest| format!("={rest}")));
            }
            flags.push((name.to_owned(), value));
        }
        Some(Self(flags))
    }

    pub fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// What the operator has added for a program of Kubernetes, each as `--name=value`.
    pub fn extra_flags(&self, program: &str) -> Vec<String> {
        self.values(&format!("{program}-arg")).map(|flag| format!("--{}", flag.trim_start_matches('-'))).collect()
    }

    /// Those flags of kube-apiserver and kube-controller-manager that say what the cluster's networks and tokens are.
    pub fn kubernetes_flags(&self, domain: &str) -> Vec<String> {
        let all = |name, default: &str| {
            let given = self.values(name).collect::<Vec<_>>().join(",");
            if given.is_empty() { default.to_owned() } else { given }
        };
        let issuer = format!("https://kubernetes.default.svc.{domain}");
        let address =
            ["advertise-address", "node-external-ip", "node-ip"].into_iter().find_map(|name| self.values(name).next());
        let mut flags = vec![
            format!("--cluster-cidr={}", all("cluster-cidr", "10.42.0.0/16")),
            format!("--service-cluster-ip-range={}", all("service-cidr", "10.43.0.0/16")),
            format!("--secure-port={}", self.values("https-listen-port").last().unwrap_or("6443")),
            format!("--api-audiences={issuer},k3s"),
            format!("--service-account-issuer={issuer}"),
        ];
        flags.extend(
            address.and_then(|list| list.split(',').next()).map(|first| format!("--advertise-address={first}")),
        );
        flags.extend(
            self.values("service-node-port-range").last().map(|range| format!("--service-node-port-range={range}")),
        );
        // An added flag replaces that of k3s. `name+=value` comes after it, `name-=value` before.
        let own = flags.clone();
        for flag in
            ["kube-apiserver", "kube-controller-manager"].into_iter().flat_map(|program| self.extra_flags(program))
        {
            let Some((name, value)) = flag.split_once('=').filter(|(name, _)| *name != "--secure-port") else {
                continue;
            };
            let plain = format!("{}={value}", name.trim_end_matches(['+', '-']));
            flags.retain(|earlier| !(own.contains(earlier) && earlier.starts_with(&format!("{name}="))));
            flags.insert(if name.ends_with('-') { 0 } else { flags.len() }, plain);
        }
        flags
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(words: &str) -> Option<String> {
        let annotation = serde_json::to_string(&words.split(' ').collect::<Vec<_>>()).unwrap();
        Server::parse(&annotation)
            .map(|server| server.kubernetes_flags("d").join(" ").replace("https://kubernetes.default.svc.d", "OWN"))
    }

    #[test]
    fn a_server_has_defaults_and_an_agent_says_nothing() {
        assert_eq!(
            flags("server").unwrap(),
            "--cluster-cidr=10.42.0.0/16 --service-cluster-ip-range=10.43.0.0/16 --secure-port=6443 --api-audiences=OWN,k3s --service-account-issuer=OWN"
        );
        assert_eq!(flags("agent --node-name server"), None);
    }

    #[test]
    fn node_port_range_is_passed_on_once() {
        let given = "server --service-node-port-range 80-32767";
        assert!(flags(given).unwrap().ends_with("OWN --service-node-port-range=80-32767"));
        let replaced = flags(&format!("{given} --kube-apiserver-arg service-node-port-range=1-9")).unwrap();
        assert!(replaced.ends_with("OWN --service-node-port-range=1-9"), "{replaced}");
    }

    #[test]
    fn given_flags_replace_the_defaults() {
        let given = "server --cluster-init --cluster-cidr 10.1.0.0/16 --cluster-cidr fd00::/56 --node-ip 10.0.0.1,fd01::1 \
            --https-listen-port 7443 --kube-apiserver-arg --api-audiences a --kube-apiserver-arg service-account-issuer-=https://new \
            --kube-controller-manager-arg node-cidr-mask-size=22";
        assert_eq!(
            flags(given).unwrap(),
            "--service-account-issuer=https://new --cluster-cidr=10.1.0.0/16,fd00::/56 --service-cluster-ip-range=10.43.0.0/16 \
            --secure-port=7443 --service-account-issuer=OWN --advertise-address=10.0.0.1 --api-audiences=a --node-cidr-mask-size=22"
        );
    }
}
