//! Decides whether a machine's routes conflict with the cluster's address ranges.

use ipnet::IpNet;

/// An address range of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterRange {
    Services(IpNet),
    Pods(IpNet),
}

/// A route that Forestay did not create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostRoute {
    pub destination: IpNet,
    /// The kernel created the route for the subnet of an interface (`proto kernel`).
    pub is_connected: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}: {fix}")]
pub struct RouteConflict {
    /// The node cannot start. Other conflicts are warnings.
    pub is_fatal: bool,
    pub problem: String,
    pub fix: String,
}

/// A wider route, such as a VPN's, is only a warning, because the cluster's more specific routes take precedence. Routes
/// within the pod CIDR are not conflicts: they lead to pods.
pub fn check(range: ClusterRange, route: HostRoute) -> Option<RouteConflict> {
    let HostRoute { destination, is_connected } = route;
    let (network, name, flag) = match range {
        ClusterRange::Services(network) => (network, "service range", "--service-cidr"),
        ClusterRange::Pods(network) => (network, "pod CIDR", "--pod-cidr"),
    };
    let is_fatal = match range {
        _ if destination.prefix_len() == 0 => return None,
        ClusterRange::Pods(_) if network.contains(&destination) => return None,
        ClusterRange::Services(_) if network.contains(&destination) => true,
        _ if destination.contains(&network) => is_connected,
        _ => return None,
    };
    let condition = if is_fatal { String::new() } else { format!("if other hosts use addresses in {network}, ") };
    Some(RouteConflict {
        is_fatal,
        problem: format!("the {name} {network} overlaps the route {destination} on this machine"),
        fix: format!("{condition}choose another range with {flag}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wider_routes_are_fatal_only_for_connected_subnets() {
        let network = "10.96.0.0/16".parse().unwrap();
        for (destination, is_connected, expected) in [
            ("0.0.0.0/0", false, [None, None]),
            ("0.0.0.0/1", false, [Some(false), Some(false)]),
            ("128.0.0.0/1", false, [None, None]),
            ("10.0.0.0/8", false, [Some(false), Some(false)]),
            ("10.0.0.0/8", true, [Some(true), Some(true)]),
            ("10.96.0.0/16", false, [Some(true), None]),
            ("10.96.3.0/24", false, [Some(true), None]),
            ("::/1", false, [None, None]),
        ] {
            let route = HostRoute { destination: destination.parse().unwrap(), is_connected };
            let ranges = [ClusterRange::Services(network), ClusterRange::Pods(network)];
            assert_eq!(ranges.map(|range| check(range, route).map(|found| found.is_fatal)), expected, "{route:?}");
        }
    }
}
