//! Clusters of several machines, in network namespaces on this one: pod network, Services and faults.
#![allow(clippy::unwrap_used)]

/// By this name `tests/run` knows them: they want the machine for themselves.
mod many_machines {
    mod addresses;
    mod backups;
    mod crashes;
    mod disasters;
    mod images;
    mod ip_families;
    mod k3s;
    mod keys;
    mod kubelet_answers;
    mod load_balancers;
    mod migration;
    mod nat;
    mod released;
    mod stock_kubelet;
    mod upgrades;
    mod volumes;
    mod ways;
    mod webhook;
    mod why;
    mod workloads;

    use std::{
        collections::BTreeSet,
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    };

    use api_client::{Client, Selection};
    use process_runtime::{
        ports_and_paths::{DATA_DIR, STORE_PEER},
        shutdown::Shutdown,
    };
    use proto::{
        Kind,
        k8s::{
            coordination::v1::Lease,
            core::v1::{ConfigMap, ContainerPort, Node, Pod, Service, ServicePort, ServiceSpec},
            intstr::IntOrString,
            meta::v1::{DeleteOptions, LabelSelector, ObjectMeta},
            networking::v1::{NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicySpec},
        },
    };
    use tests::{
        cluster::binary,
        eventually,
        load::write_maps,
        machines::{
            Testbed,
            cluster::{Cluster, PORT, WebResponse, controller, ip_of, web_on, web_response},
            in_testbed,
        },
    };

    /// So often one asks where each of three backends answers at random: all but one run in a million hear all.
    const TIMES: usize = 40;
    const HOST_PORT: u16 = 18080;
    /// Each request starts a CGI process, so continuous requests would occupy a core.
    const REQUEST_INTERVAL: Duration = Duration::from_millis(20);

    fn meta(name: &str, app: &str) -> Option<ObjectMeta> {
        let labels = [("app".to_owned(), app.to_owned())].into();
        Some(ObjectMeta { name: name.into(), namespace: "default".into(), labels, ..ObjectMeta::default() })
    }

    /// Creates a Service with a node port for the application `web`. Returns its address and the node port.
    async fn service(client: &Client) -> (String, i32) {
        let target = IntOrString { int_val: PORT, ..IntOrString::default() };
        let port = ServicePort { port: 80, target_port: Some(target), ..ServicePort::default() };
        let selector = [("app".to_owned(), "web".to_owned())].into();
        let spec = ServiceSpec { r#type: "NodePort".into(), selector, ports: vec![port], ..ServiceSpec::default() };
        let made =
            client.create(&Service { metadata: meta("web", "web"), spec: Some(spec), status: None }).await.unwrap();
        let spec = made.spec.unwrap();
        (spec.cluster_ip, spec.ports[0].node_port)
    }

    fn names(responses: &BTreeSet<WebResponse>) -> BTreeSet<&str> {
        responses.iter().map(|answer| answer.pod.as_str()).collect()
    }

    /// The node's routes to other nodes' pods.
    fn routes(testbed: &Testbed, machine: &str) -> Vec<String> {
        let told = testbed.machine(machine).run("ip", &["route", "show", "proto", "245"]);
        told.lines().map(|line| line.trim().to_owned()).collect()
    }

    async fn until_routes(testbed: &Testbed, machine: &str, count: usize) {
        let is_so = || std::future::ready((routes(testbed, machine).len() == count).then_some(()));
        eventually(&format!("{machine} has routes to {count} nodes"), is_so).await;
    }

    /// Two nodes are neighbours; the third stands behind a router that knows no pod.
    #[test]
    fn pods_and_services_are_reached_across_machines() {
        in_testbed(async |testbed| {
            testbed.start(&[("m1", 0), ("w1", 0), ("w2", 0), ("w3", 1)]);
            let nodes = ["w1", "w2", "w3"];
            let flags = ["--node-grace-seconds=12", "--eviction-seconds=1"];
            let mut cluster = Cluster::start(testbed, &["m1"], &nodes, &flags).await;
            for node in nodes {
                until_routes(cluster.testbed, node, 2).await;
            }
            let (address, node_port) = service(&cluster.client).await;
            for node in nodes {
                cluster.client.create(&web_on(node, &format!("on-{node}"), "web")).await.unwrap();
            }
            let pods = cluster.ready("web", 3).await;

            pods_reach_each_other(&cluster, &pods).await;
            packets_fit_the_tunnel(&cluster, &pods).await;
            services_are_reachable_from_everywhere(&cluster, &pods, &address, node_port).await;
            host_ports_lead_to_their_pod(&cluster, &pods[1]).await;
            a_restarted_node_changes_nothing(&mut cluster, &pods).await;
            policies_hold_for_pods_of_other_nodes(&cluster, &pods[1..]).await;
            let lost = a_lost_nodes_pods_run_elsewhere(&mut cluster, &address).await;
            let left: Vec<&str> = nodes.into_iter().filter(|node| *node != lost).collect();
            a_reset_leaves_nothing(&mut cluster, left[1], left[0]).await;
        });
    }

    async fn pods_reach_each_other(cluster: &Cluster<'_>, pods: &[Pod]) {
        for from in pods {
            for to in pods {
                let responses = cluster.responses_to_pod(from, &format!("{}:{PORT}", ip_of(to)), 1).await;
                let expected = WebResponse { pod: to.meta().name.clone(), client: ip_of(from).to_owned() };
                assert_eq!(responses, [expected].into(), "{} asks {}", from.meta().name, to.meta().name);
            }
        }
        let way = |to: &Pod| cluster.testbed.machine("w1").run("ip", &["route", "get", ip_of(to)]);
        assert!(way(&pods[1]).contains("via 10.88.0.3 dev eth0"), "{}", way(&pods[1]));
        assert!(way(&pods[2]).contains("via 10.88.1.4 dev fstunnel"), "{}", way(&pods[2]));
    }

    /// The largest packet of a pod gets to the far node without being cut, inside and outside of the tunnel.
    async fn packets_fit_the_tunnel(cluster: &Cluster<'_>, pods: &[Pod]) {
        // 20 bytes for IP and 8 for ICMP make 1450.
        let ping = format!("ip link show eth0; ping -c 1 -W 10 -s 1422 {}", ip_of(&pods[2]));
        let said = cluster.run_in_pod(&pods[0], &ping).await;
        assert!(said.contains("mtu 1450") && said.contains("1 packets received"), "{said}");
        for node in ["w1", "w3"] {
            let counts = cluster.testbed.machine(node).run("cat", &["/proc/net/snmp"]);
            let mut lines = counts.lines().filter(|line| line.starts_with("Ip:")).map(str::split_whitespace);
            let (names, values) = (lines.next().unwrap(), lines.next().unwrap());
            let cut = names.zip(values).find(|(name, _)| *name == "FragCreates").unwrap().1;
            assert_eq!(cut, "0", "{node} cut packets");
        }
    }

    async fn services_are_reachable_from_everywhere(
        cluster: &Cluster<'_>,
        pods: &[Pod],
        address: &str,
        node_port: i32,
    ) {
        let all: BTreeSet<&str> = pods.iter().map(|pod| pod.meta().name.as_str()).collect();
        eventually("the service has its three pods on each node", || async {
            let told = ["w1", "w2", "w3"].map(|node| cluster.responses_to_machine(node, address, TIMES));
            told.iter().all(|responses| names(responses) == all).then_some(())
        })
        .await;
        for pod in pods {
            let responses = cluster.responses_to_pod(pod, address, TIMES).await;
            // Itself among them, which sees its node instead.
            assert_eq!(names(&responses), all, "{} asks the service", pod.meta().name);
            let others = responses.iter().filter(|answer| answer.pod != pod.meta().name);
            assert!(others.into_iter().all(|answer| answer.client == ip_of(pod)), "{responses:?}");
        }
        for node in ["w1", "w2", "w3"] {
            let door = format!("{}:{node_port}", cluster.testbed.machine(node).address);
            let mut responses = BTreeSet::new();
            for _ in 0..TIMES {
                responses.insert(web_response(&door).await.expect("a node port answers"));
            }
            assert_eq!(names(&responses), all, "{node}'s port");
        }
    }

    async fn host_ports_lead_to_their_pod(cluster: &Cluster<'_>, far: &Pod) {
        let mut pod = web_on("w1", "port", "port");
        let port = ContainerPort { host_port: HOST_PORT.into(), container_port: PORT, ..ContainerPort::default() };
        pod.spec.as_mut().unwrap().containers[0].ports = vec![port];
        cluster.client.create(&pod).await.unwrap();
        let pod = cluster.ready("port", 1).await.remove(0);
        let door = format!("{}:{HOST_PORT}", cluster.testbed.machine("w1").address);
        let outside = web_response(&door).await.expect("the host port answers");
        assert_eq!((outside.pod.as_str(), outside.client.as_str()), ("port", "10.88.0.254"));
        for from in [&pod, far] {
            let responses = cluster.responses_to_pod(from, &door, 1).await;
            assert_eq!(names(&responses), ["port"].into(), "{} asks the host port", from.meta().name);
        }
        cluster.client.delete::<Pod>("default", "port", DeleteOptions::default()).await.unwrap();
        eventually("the host port is closed", || async { web_response(&door).await.is_none().then_some(()) }).await;
    }

    /// Not even under another host name.
    async fn a_restarted_node_changes_nothing(cluster: &mut Cluster<'_>, pods: &[Pod]) {
        let before = routes(cluster.testbed, "w1");
        cluster.testbed.machine_mut("w1").start("ip", &["monitor", "route"]);
        cluster.testbed.machine_mut("w1").stop("forestay");
        pods_reach_each_other(cluster, pods).await;
        cluster.testbed.machine("w1").run("hostname", &["renamed"]);
        cluster.start_node("w1");
        cluster.client.create(&web_on("w1", "late", "late")).await.unwrap();
        let late = cluster.ready("late", 1).await.remove(0);
        assert!(cluster.client.get::<Node>("", "renamed").await.unwrap_err().is_not_found());
        let in_volume = cluster.run_in_pod(&pods[0], "cat /var/run/secrets/kubernetes.io/serviceaccount/namespace");
        assert_eq!(in_volume.await, "default", "the pod has lost its folder");
        assert!(pods.iter().all(|pod| ip_of(pod) != ip_of(&late)), "an address was given out twice");
        assert_eq!(cluster.responses_to_pod(&late, &format!("{}:{PORT}", ip_of(&pods[0])), 1).await.len(), 1);
        assert_eq!(routes(cluster.testbed, "w1"), before);
        cluster.testbed.machine_mut("w1").stop("ip");
        let changes = std::fs::read_to_string(cluster.testbed.folder().join("w1.ip.log")).unwrap();
        let is_ours = |line: &str| line.contains("10.244.") && line.contains("proto 245");
        assert!(!changes.lines().any(is_ours), "{changes}");
    }

    /// A policy for the pods of an application, which lets in those of `peers`.
    fn policy(name: &str, app: &str, peers: &[&str]) -> NetworkPolicy {
        let selector = |app: &str| {
            let match_labels = [("app".to_owned(), app.to_owned())].into();
            Some(LabelSelector { match_labels, ..LabelSelector::default() })
        };
        let rule = |peer: &&str| NetworkPolicyIngressRule {
            from: vec![NetworkPolicyPeer { pod_selector: selector(peer), ..NetworkPolicyPeer::default() }],
            ..NetworkPolicyIngressRule::default()
        };
        let spec = NetworkPolicySpec {
            pod_selector: selector(app),
            ingress: peers.iter().map(rule).collect(),
            ..NetworkPolicySpec::default()
        };
        NetworkPolicy { metadata: meta(name, app), spec: Some(spec) }
    }

    /// Waits until one pod gets an answer from another, or none within a second: policies drop packets silently.
    async fn until_reaches(cluster: &Cluster<'_>, from: &Pod, to: &Pod, is_reached: bool) {
        let ask = format!("timeout 1 wget -q -O - http://{}:{PORT}/cgi-bin/who; true", ip_of(to));
        let (client, server) = (from.meta().name.as_str(), to.meta().name.as_str());
        eventually(&format!("{client} reaches {server}: {is_reached}"), || async {
            (cluster.run_in_pod(from, &ask).await.starts_with(server) == is_reached).then_some(())
        })
        .await;
    }

    /// The pod `late` of w1 is closed, then opened for `clients`: one on a neighbour, one behind the tunnel.
    async fn policies_hold_for_pods_of_other_nodes(cluster: &Cluster<'_>, clients: &[Pod]) {
        let late = cluster.ready("late", 1).await.remove(0);
        for client in clients {
            until_reaches(cluster, client, &late, true).await;
        }
        for (name, peers) in [("deny", &[][..]), ("allow", &["web"][..])] {
            cluster.client.create(&policy(name, "late", peers)).await.unwrap();
            for client in clients {
                until_reaches(cluster, client, &late, !peers.is_empty()).await;
            }
        }
    }

    /// Simulates a power failure of a node that runs one of three pods, and waits until all run elsewhere. Returns its
    /// name.
    async fn lose_a_node(cluster: &mut Cluster<'_>, app: &str) -> String {
        let node_of = |pod: &Pod| pod.spec.as_ref().unwrap().node_name.clone();
        let lost = node_of(&cluster.ready(app, 3).await[0]);
        cluster.testbed.kill(&lost);
        cluster.until_node(&lost, false).await;
        eventually("its pods run elsewhere", || async {
            cluster.ready(app, 3).await.iter().all(|pod| node_of(pod) != lost).then_some(())
        })
        .await;
        lost
    }

    async fn a_lost_nodes_pods_run_elsewhere(cluster: &mut Cluster<'_>, service: &str) -> String {
        cluster.client.create(&controller("many", 3)).await.unwrap();
        let lost = lose_a_node(cluster, "many").await;
        let remaining = ["w1", "w2"].into_iter().find(|node| *node != lost).unwrap();
        let gone = format!("on-{lost}");
        eventually("only pods that live answer", || async {
            let responses = cluster.responses_to_machine(remaining, service, TIMES);
            (responses.len() == 2 && !names(&responses).contains(gone.as_str())).then_some(())
        })
        .await;
        // It may come back until somebody says that it will not.
        assert_eq!(routes(cluster.testbed, remaining).len(), 2);
        cluster.client.delete::<Node>("", &lost, DeleteOptions::default()).await.unwrap();
        until_routes(cluster.testbed, remaining, 1).await;
        lost
    }

    /// `forestay reset` removes everything from the machine, and the last node removes its routes once the Node is deleted.
    async fn a_reset_leaves_nothing(cluster: &mut Cluster<'_>, node: &str, last: &str) {
        cluster.testbed.machine_mut(node).stop("forestay");
        let machine = cluster.testbed.machine(node);
        machine.run(binary("forestay"), &["reset"]);
        assert_eq!(machine.run("docker", &["ps", "-aq"]), "", "containers are left");
        let words = "ip -brief link; ip route show table all; nft list tables; iptables -S; ls /var/lib";
        let left = machine.run("sh", &["-ec", words]);
        for ours in ["fsp", "fstunnel", "10.244.", "10.96.", "forestay"] {
            assert!(!left.contains(ours), "{ours} is left:\n{left}");
        }
        cluster.client.delete::<Node>("", node, DeleteOptions::default()).await.unwrap();
        until_routes(cluster.testbed, last, 0).await;
    }

    /// Sends requests until `stop`. Returns the number of failures.
    async fn keep_asking(door: String, stop: Shutdown) -> usize {
        let mut failures = 0;
        while !stop.is_triggered() {
            failures += usize::from(web_response(&door).await.is_none());
            tokio::time::sleep(REQUEST_INTERVAL).await;
        }
        failures
    }

    async fn until_written(count: &AtomicUsize) {
        let before = count.load(Ordering::SeqCst);
        let is_so = || std::future::ready((count.load(Ordering::SeqCst) > before + 20).then_some(()));
        eventually("writes go on", is_so).await;
    }

    /// Pods reach the API through their node's API proxy, even if a master has failed.
    async fn pods_reach_the_api(cluster: &Cluster<'_>, pod: &Pod) {
        // A master has to say itself that this is no TLS.
        let ask = "for n in $(seq 20); do echo GET / | timeout 20 busybox nc 10.96.0.1 443 | busybox wc -c; done";
        let said = cluster.run_in_pod(pod, ask).await;
        let responses = said.lines().filter(|line| line.trim().parse::<usize>().is_ok_and(|bytes| bytes > 0));
        assert_eq!(responses.count(), 20, "{said}");
    }

    /// A master that is cut off from the others still has its clients. They must connect to masters with a quorum.
    async fn nodes_leave_a_master_without_a_quorum(cluster: &Cluster<'_>, master: &str, nodes: &[&str]) {
        for node in nodes {
            let known = cluster.testbed.machine(node).path(DATA_DIR).join("known-masters");
            eventually(&format!("{node} has heard of all masters"), || async {
                std::fs::read_to_string(&known).ok().filter(|known| known.lines().count() == 3)
            })
            .await;
        }
        let machine = cluster.testbed.machine(master);
        let port = STORE_PEER.default;
        let drop = |side: &str| format!("nft add rule inet cut in iifname eth0 tcp {side} {port} drop");
        let words = [
            "nft add table inet cut",
            "nft add chain inet cut in '{ type filter hook input priority 0; }'",
            &drop("dport"),
            &drop("sport"),
        ];
        machine.run("sh", &["-ec", &words.join(";")]);
        eventually("it knows of no leader", || async {
            let members = cluster.members(master);
            (!members.is_empty() && members.values().all(|part| part != "leads")).then_some(())
        })
        .await;
        let renewed = async |node: &str| {
            let lease = cluster.client.get::<Lease>("kube-node-lease", node).await.ok()?;
            lease.spec?.renew_time
        };
        for node in nodes {
            let before = eventually("the lease is read", || renewed(node)).await;
            eventually(&format!("{node} renews its lease elsewhere"), || async {
                (renewed(node).await? != before).then_some(())
            })
            .await;
        }
        machine.run("nft", &["delete", "table", "inet", "cut"]);
    }

    #[test]
    fn writes_and_services_survive_failures_of_masters_and_nodes() {
        in_testbed(async |testbed| {
            let (masters, nodes) = (["m1", "m2", "m3"], ["w1", "w2", "w3"]);
            testbed.start(&[masters, nodes].concat().iter().map(|name| (*name, 0)).collect::<Vec<_>>());
            // Longer than a node may need to find that its master's power failed.
            let flags = ["--node-grace-seconds=12", "--eviction-seconds=1"];
            let mut cluster = Cluster::start(testbed, &masters, &nodes, &flags).await;
            cluster.leader(&masters).await;
            nodes_leave_a_master_without_a_quorum(&cluster, masters[0], &nodes).await;
            let leader = cluster.leader(&masters).await;
            let (_, node_port) = service(&cluster.client).await;
            cluster.client.create(&controller("web", 3)).await.unwrap();
            let pods = cluster.ready("web", 3).await;
            let door = format!("{}:{node_port}", cluster.testbed.machine("w1").address);
            eventually("the service answers", || web_response(&door)).await;

            let (stop, count) = (Shutdown::new(), Arc::new(AtomicUsize::new(0)));
            let writing = tokio::spawn(write_maps(cluster.client.clone(), count.clone(), stop.clone()));
            let requests = tokio::spawn(keep_asking(door, stop.clone()));
            until_written(&count).await;

            // A minority is cut off, and comes back.
            let follower = *masters.iter().find(|master| **master != leader).unwrap();
            cluster.testbed.machine(follower).unplug();
            until_written(&count).await;
            cluster.testbed.machine(follower).reconnect();

            // The leading master's power fails.
            cluster.testbed.kill(&leader);
            pods_reach_the_api(&cluster, &pods[0]).await;
            let rest: Vec<&str> = masters.into_iter().filter(|master| *master != leader).collect();
            cluster.leader(&rest).await;
            until_written(&count).await;

            stop.trigger();
            assert_eq!(requests.await.unwrap(), 0, "the service did not answer while masters were away");
            let written = writing.await.unwrap();
            let (maps, _) = cluster.client.list::<ConfigMap>("default", Selection::default()).await.unwrap();
            let found: BTreeSet<String> = maps.iter().map(|map| map.meta().name.clone()).collect();
            let missing: Vec<&String> = written.iter().filter(|name| !found.contains(*name)).collect();
            assert!(missing.is_empty(), "acknowledged writes are lost: {missing:?}");

            // With the masters that are left.
            let lost = lose_a_node(&mut cluster, "web").await;
            let living = *nodes.iter().find(|node| **node != lost).unwrap();
            let door = format!("{}:{node_port}", cluster.testbed.machine(living).address);
            eventually("the service answers with a node less", || web_response(&door)).await;
        });
    }

    /// Waits until `stay doctor` finds no problem on a machine, and `stay status` lists this number of masters.
    async fn until_well(cluster: &Cluster<'_>, name: &str, masters: usize) {
        let stay = |verb| {
            let words = ["--kubeconfig", "/var/lib/forestay/admin.kubeconfig", verb];
            let output = cluster.testbed.machine(name).command(&binary("stay"), &words).output().unwrap();
            (output.status.success(), String::from_utf8(output.stdout).unwrap())
        };
        eventually(&format!("all is well on {name}"), || async {
            let ((is_well, _), (_, seen)) = (stay("doctor"), stay("status"));
            (is_well && seen.matches("votes").count() == masters - 1 && seen.contains("leads")).then_some(())
        })
        .await;
    }

    /// Follows docs/operate/dedicated-masters.md, then recovers masters as in docs/operate/disaster-recovery.md. Processes
    /// are started directly instead of by `deploy/install` and systemd.
    #[test]
    fn the_commands_of_three_masters_md_work() {
        in_testbed(async |testbed| {
            let masters = ["m1", "m2", "m3"];
            testbed.start(&[("m1", 0), ("m2", 0), ("m3", 0), ("w1", 0), ("m4", 0)]);
            let mut cluster = Cluster::start(testbed, &masters, &["w1"], &[]).await;
            cluster.leader(&masters).await;
            cluster.client.create(&web_on("w1", "web", "web")).await.unwrap();
            let before = cluster.ready("web", 1).await;
            until_well(&cluster, "m1", 3).await;
            let forestay = |cluster: &Cluster<'_>, name: &str, line: &str| {
                cluster.testbed.machine(name).run(binary("forestay"), &line.split(' ').collect::<Vec<_>>())
            };
            forestay(&cluster, "m1", "backup --to /run/backup-1");

            for name in masters {
                cluster.testbed.machine_mut(name).stop("forestay");
                cluster.testbed.machine_mut(name).start(binary("forestay"), &["master"]);
                until_well(&cluster, name, 3).await;
            }

            cluster.testbed.kill("m3");
            forestay(&cluster, "m1", "members --remove m3");
            let join = |cluster: &mut Cluster<'_>, name: &str| {
                let line = forestay(cluster, "m1", "token create --for master --print-join-command");
                let words: Vec<&str> = line.split_whitespace().skip(1).collect();
                cluster.testbed.machine_mut(name).start(binary("forestay"), &words);
            };
            join(&mut cluster, "m4");
            until_well(&cluster, "m4", 3).await;

            for name in ["m2", "m4"] {
                cluster.testbed.machine_mut(name).stop("forestay");
            }
            forestay(&cluster, "m1", "recover --powered-off m2,m3,m4");
            until_well(&cluster, "m1", 1).await;

            cluster.testbed.machine_mut("m1").stop("forestay");
            forestay(&cluster, "m1", "reset --force");
            forestay(&cluster, "m1", "restore --from /run/backup-1 --powered-off m2,m3");
            cluster.testbed.machine_mut("m1").start(binary("forestay"), &["master"]);
            until_well(&cluster, "m1", 1).await;
            for name in ["m2", "m4"] {
                forestay(&cluster, name, "reset");
                join(&mut cluster, name);
            }
            until_well(&cluster, "m2", 3).await;
            let after = cluster.ready("web", 1).await;
            let containers = |pods: &[Pod]| pods[0].status.clone().unwrap().container_statuses[0].container_id.clone();
            assert_eq!(containers(&before), containers(&after), "the pod ran on all the while");
        });
    }
}
