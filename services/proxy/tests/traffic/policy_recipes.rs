//! The well-known recipes for network policies, with a connection from everybody to everybody.

use std::{collections::BTreeSet, net::UdpSocket, thread};

use eventually::blocking::eventually;
use proto::{Kind, k8s::networking::v1::NetworkPolicy};

use crate::{
    policies::{is_open, patience, shop},
    testbed::{self, OUTSIDE, Testbed, in_namespace},
};

/// What is tried in a recipe: who connects to whom. The node stands for health checks.
const CLIENTS: [&str; 6] = ["web", "api", "db", "monitor", OUTSIDE, "node"];
const SERVERS: [&str; 5] = ["web", "api", "db", "monitor", OUTSIDE];

struct Recipe {
    name: &'static str,
    policies: &'static str,
    /// The connections that fail: "client-server".
    denied: &'static str,
}

/// The well-known recipes for network policies, in `shop` with the pods web, api and db, and `ops` with monitor.
const RECIPES: [Recipe; 17] = [
    Recipe {
        name: "deny all traffic to an application",
        policies: "
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: []}",
        denied: "api-web db-web monitor-web outside-web",
    },
    Recipe {
        name: "limit traffic to an application",
        policies: "
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{from: [{podSelector: {matchLabels: {app: api}}}]}]}",
        denied: "db-web monitor-web outside-web",
    },
    Recipe {
        name: "allow all traffic to an application, whatever else denies it",
        policies: "
metadata: {name: none, namespace: shop}
spec: {podSelector: {}, ingress: []}
---
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{}]}",
        denied: "web-api db-api monitor-api outside-api web-db api-db monitor-db outside-db",
    },
    Recipe {
        name: "deny all traffic to a namespace by default",
        policies: "
metadata: {name: none, namespace: shop}
spec: {podSelector: {}, policyTypes: [Ingress]}",
        denied: "api-web db-web monitor-web outside-web web-api db-api monitor-api outside-api web-db api-db \
                 monitor-db outside-db",
    },
    Recipe {
        name: "deny traffic from other namespaces",
        policies: "
metadata: {name: own, namespace: shop}
spec: {podSelector: {}, ingress: [{from: [{podSelector: {}}]}]}",
        denied: "monitor-web outside-web monitor-api outside-api monitor-db outside-db",
    },
    Recipe {
        name: "allow traffic from all namespaces",
        policies: "
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{from: [{namespaceSelector: {}}]}]}",
        denied: "outside-web",
    },
    Recipe {
        name: "allow traffic from a namespace",
        policies: "
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{namespaceSelector: {matchLabels: {purpose: operations}}}]}]",
        denied: "api-web db-web outside-web",
    },
    Recipe {
        name: "allow traffic from some pods of another namespace",
        policies: "
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress:
  - from:
    - namespaceSelector: {matchLabels: {purpose: operations}}
      podSelector: {matchLabels: {type: monitoring}}
---
metadata: {name: api, namespace: shop}
spec:
  podSelector: {matchLabels: {app: api}}
  ingress:
  - from:
    - namespaceSelector: {matchLabels: {purpose: operations}}
      podSelector: {matchLabels: {type: backup}}",
        denied: "api-web db-web outside-web web-api db-api monitor-api outside-api",
    },
    Recipe {
        name: "allow traffic from outside, but not from other pods",
        policies: "
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress: [{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.244.0.0/16]}}]}]",
        denied: "api-web db-web monitor-web",
    },
    Recipe {
        name: "allow traffic only to a port",
        policies: "
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{ports: [{port: 5000}]}]}
---
metadata: {name: api, namespace: shop}
spec:
  podSelector: {matchLabels: {app: api}}
  ingress: [{ports: [{port: 8000, endPort: 8100}], from: [{podSelector: {matchLabels: {app: web}}}]}]
---
metadata: {name: db, namespace: shop}
spec: {podSelector: {matchLabels: {app: db}}, ingress: [{ports: [{port: web}]}]}",
        denied: "api-web db-web monitor-web outside-web db-api monitor-api outside-api",
    },
    Recipe {
        name: "allow traffic by its protocol",
        policies: "
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, ingress: [{ports: [{protocol: TCP}]}]}
---
metadata: {name: api, namespace: shop}
spec: {podSelector: {matchLabels: {app: api}}, ingress: [{ports: [{protocol: UDP}, {protocol: SCTP}]}]}",
        denied: "web-api db-api monitor-api outside-api",
    },
    Recipe {
        name: "allow traffic from several kinds of pods",
        policies: "
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  ingress:
  - from: [{podSelector: {matchLabels: {app: api}}}, {podSelector: {matchLabels: {app: db, role: search}}}]",
        denied: "db-web monitor-web outside-web",
    },
    Recipe {
        name: "deny all traffic from an application",
        policies: "
metadata: {name: web, namespace: shop}
spec: {podSelector: {matchLabels: {app: web}}, policyTypes: [Egress], egress: []}",
        denied: "web-api web-db web-monitor web-outside",
    },
    Recipe {
        name: "limit egress to DNS",
        policies: "
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  policyTypes: [Egress]
  egress: [{ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]}]",
        denied: "web-api web-db web-monitor web-outside",
    },
    Recipe {
        name: "deny all traffic from a namespace by default",
        policies: "
metadata: {name: none, namespace: shop}
spec: {podSelector: {}, policyTypes: [Egress]}",
        denied: "web-api web-db web-monitor web-outside api-web api-db api-monitor api-outside db-web db-api db-monitor \
                 db-outside",
    },
    Recipe {
        name: "deny traffic that leaves the cluster",
        policies: "
metadata: {name: inside, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  policyTypes: [Egress]
  egress: [{ports: [{port: 53, protocol: UDP}]}, {to: [{namespaceSelector: {}}]}]",
        denied: "web-outside",
    },
    Recipe {
        name: "allow egress to a range, and to a named port",
        policies: "
metadata: {name: web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: web}}
  policyTypes: [Egress]
  egress:
  - to: [{ipBlock: {cidr: 192.168.78.0/24}}]
  - {to: [{podSelector: {matchLabels: {app: api}}}], ports: [{port: web}]}
  - {to: [{podSelector: {matchLabels: {app: db}}}], ports: [{port: other}]}",
        denied: "web-db web-monitor",
    },
];

/// The connections that fail, all tried at once.
fn denied(testbed: &Testbed) -> BTreeSet<String> {
    let servers = SERVERS.map(|server| (server, format!("{}:8080", testbed.pod(server).address)));
    let failures = |client: &'static str| {
        let servers = servers.clone();
        let all = move || {
            let others = servers.into_iter().filter(|(server, _)| *server != client);
            // They are in the network namespace of the thread that starts them.
            let tries = others.map(|(server, address)| thread::spawn(move || (server, is_open(&address))));
            let tries: Vec<_> = tries.collect();
            tries.into_iter().map(|tried| tried.join().unwrap()).collect::<Vec<_>>()
        };
        let tried = if client == "node" { all() } else { testbed.pod(client).run(all) };
        tried.into_iter().filter(|(_, is_open)| !is_open).map(move |(server, _)| format!("{client}-{server}"))
    };
    thread::scope(|scope| {
        // The node's thread is this one: it has the node's network.
        let others: Vec<_> =
            CLIENTS[..5].iter().map(|client| scope.spawn(|| failures(client).collect::<Vec<String>>())).collect();
        let of_node: Vec<String> = failures("node").collect();
        others.into_iter().flat_map(|client| client.join().unwrap()).chain(of_node).collect()
    })
}

#[test]
fn policies_hold_as_in_the_well_known_recipes() {
    in_namespace(async |testbed: &mut Testbed| {
        testbed::add_rules_of_others();
        shop(testbed);
        testbed.start().await;
        eventually("all is open", || denied(testbed).is_empty());
        // The table stays from one recipe to the next.
        testbed.apply::<NetworkPolicy>(
            "metadata: {name: nobody, namespace: ops}\nspec: {podSelector: {matchLabels: {app: nobody}}}",
        );
        let remove_all = |testbed: &Testbed, namespace: &str| {
            for policy in testbed.api().list::<NetworkPolicy>() {
                testbed.api().remove::<NetworkPolicy>(namespace, &policy.meta().name);
            }
        };
        for Recipe { name, policies, denied: expected } in RECIPES {
            testbed.apply::<NetworkPolicy>(policies);
            let expected: BTreeSet<String> = expected.split_whitespace().map(str::to_owned).collect();
            let mut found = BTreeSet::new();
            for _ in 0..50 {
                found = denied(testbed);
                if found == expected {
                    break;
                }
            }
            assert_eq!(found, expected, "{name}");
            remove_all(testbed, "shop");
        }
        eventually("all is open again", || denied(testbed).is_empty());
        remove_all(testbed, "ops");
        // Without policies nothing is left in the kernel.
        eventually("the table is gone", || !testbed::packet_filter().contains("table inet forestay_policies"));
    });
}

/// DNS servers may be pods.
#[test]
fn egress_that_is_limited_to_dns_reaches_port_53_alone() {
    in_namespace(async |testbed: &mut Testbed| {
        shop(testbed);
        testbed.start().await;
        let servers = testbed.pod("db").run(|| [53, 54].map(|port| UdpSocket::bind(("0.0.0.0", port)).unwrap()));
        servers.iter().for_each(|server| server.set_read_timeout(Some(patience())).unwrap());
        let db = testbed.pod("db").address.clone();
        let is_reached = |port: u16| {
            let target = (db.clone(), port);
            testbed.pod("web").run(move || UdpSocket::bind("0.0.0.0:0").unwrap().send_to(b"?", target).unwrap());
            servers[usize::from(port - 53)].recv_from(&mut [0; 8]).is_ok()
        };
        eventually("all ports are open", || is_reached(53) && is_reached(54));
        let dns = RECIPES.iter().find(|recipe| recipe.name == "limit egress to DNS").unwrap();
        testbed.apply::<NetworkPolicy>(dns.policies);
        eventually("other ports are closed", || !is_reached(54));
        eventually("DNS is open", || is_reached(53));
    });
}
