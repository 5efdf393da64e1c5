//! The node's addresses, of which the advertised one may change while the kubelet runs.

use std::net::IpAddr;

use objects::ip_family::Family;
use tokio::sync::watch;

/// One address of each IP family. Clones see the same changes.
#[derive(Clone, Debug, Default)]
pub struct NodeIps {
    at_start: Vec<IpAddr>,
    advertised: Option<watch::Receiver<IpAddr>>,
}

impl NodeIps {
    /// The value of `advertised` replaces the address of its family.
    pub fn new(at_start: Vec<IpAddr>, advertised: Option<watch::Receiver<IpAddr>>) -> Self {
        Self { at_start, advertised }
    }

    pub fn get(&self) -> Vec<IpAddr> {
        let advertised = self.advertised.as_ref().map(|advertised| *advertised.borrow());
        let present = |ip: &IpAddr| advertised.filter(|now| Family::of(*now) == Family::of(*ip)).unwrap_or(*ip);
        self.at_start.iter().map(present).collect()
    }

    pub fn of(&self, family: Family) -> Option<IpAddr> {
        self.get().into_iter().find(|ip| Family::of(*ip) == family)
    }

    /// Waits for a change that this clone has not waited for yet.
    pub async fn changed(&mut self) {
        if let Some(advertised) = &mut self.advertised
            && advertised.changed().await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_address_replaces_that_of_its_family() {
        let [old, new, other]: [IpAddr; 3] = ["10.0.0.1", "10.0.0.2", "fd00::1"].map(|ip| ip.parse().unwrap());
        let advertised = watch::Sender::new(old);
        let ips = NodeIps::new(vec![old, other], Some(advertised.subscribe()));
        advertised.send_replace(new);
        assert_eq!(ips.get(), [new, other]);
    }
}
