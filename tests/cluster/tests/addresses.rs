//! Names and addresses that change, on machines that are network namespaces.

use std::{fs, future::ready, net::Ipv4Addr};

use api_client::{Client, Config, PatchKind, Selection};
use process_runtime::{ports_and_paths::DATA_DIR, tls::PeerCertificate};
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{ConfigMap, Endpoints, Node, Service, ServicePort, ServiceSpec},
    },
};
use tests::{
    cluster::{FAKE_NODE, binary},
    eventually,
    machines::{Testbed, in_testbed, ip},
    masters::kill,
    satisfies,
};

const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
const VIRTUAL: &str = "10.88.1.100";

fn start(bed: &mut Testbed, machine: &str, line: &str) {
    let words: Vec<&str> = line.split_whitespace().chain(FAKE_NODE).collect();
    bed.machine_mut(machine).start(binary("forestay"), &words);
}

/// Repeats the command until it succeeds: an election may fail it.
async fn forestay(bed: &Testbed, machine: &str, line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    eventually(&format!("`forestay {line}` succeeds on {machine}"), || {
        let output = bed.machine(machine).command(&binary("forestay"), &words).output().unwrap();
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        ready(output.status.success().then(|| String::from_utf8(output.stdout).unwrap()))
    })
    .await
}

/// What a command prints, whether it succeeds or not.
fn output(bed: &Testbed, machine: &str, program: &str, line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let output = bed.machine(machine).command(&binary(program), &words).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

async fn join_line(bed: &Testbed, kind: &str) -> String {
    forestay(bed, "m1", &format!("token create --print-join-command --for {kind}")).await.replacen("forestay", "", 1)
}

fn renumber(bed: &mut Testbed, machine: &str, host: u8) {
    bed.machine_mut(machine).renumber(Ipv4Addr::new(10, 88, 1, host));
}

fn log(bed: &Testbed, machine: &str) -> String {
    fs::read_to_string(bed.folder().join(format!("{machine}.forestay.log"))).unwrap()
}

async fn until_logged(bed: &Testbed, machine: &str, text: &str) {
    eventually(&format!("{machine} logs {text:?}"), || ready(log(bed, machine).contains(text).then_some(()))).await;
}

/// Waits until the API answers at `host`, with a certificate for it.
async fn api_at(bed: &Testbed, host: &str) -> Client {
    eventually(&format!("the API answers at {host}"), || async {
        let config = Config::from_kubeconfig(bed.machine("m1").path(DATA_DIR).join("admin.kubeconfig")).ok()?;
        let client =
            Client::from_channel(Config { servers: vec![format!("https://{host}:6443")], ..config }.channel().ok()?);
        client.list::<Node>("", Selection::default()).await.ok()?;
        Some(client)
    })
    .await
}

async fn until_node_at(client: &Client, name: &str, address: &str) {
    eventually(&format!("node {name} is at {address}"), || async {
        let addresses = client.get::<Node>("", name).await.ok()?.status?.addresses;
        addresses.iter().any(|known| known.address == address).then_some(())
    })
    .await;
}

async fn until_endpoints(client: &Client, expected: &[&str]) {
    eventually(&format!("the API's endpoints are {expected:?}"), || async {
        let subsets = client.get::<Endpoints>("default", "kubernetes").await.ok()?.subsets;
        let listed = subsets.iter().flat_map(|subset| &subset.addresses).map(|address| address.ip.as_str());
        listed.eq(expected.iter().copied()).then_some(())
    })
    .await;
}

/// Waits until each master votes, and is a member at its present address.
async fn until_members(bed: &Testbed) {
    eventually("the membership has the masters' addresses", || {
        let listed = output(bed, "m1", "forestay", "members").replace("leads", "votes");
        let expected = MASTERS.map(|name| format!("{name}\tvotes\thttps://{}:2380\n", bed.machine(name).address));
        ready((listed == expected.concat()).then_some(()))
    })
    .await;
}

fn doctor(bed: &Testbed) -> String {
    output(bed, "m1", "stay", &format!("--kubeconfig {DATA_DIR}/admin.kubeconfig doctor"))
}

async fn until_doctor_names(bed: &Testbed, cause: &str) {
    let is_first = |report: &String| report.lines().next().is_some_and(|line| line.contains(cause));
    eventually(&format!("doctor reports {cause:?} first"), async || satisfies(doctor(bed), is_first)).await;
}

fn is_certified(bed: &Testbed, machine: &str, file: &str, name: &str) -> bool {
    let pem = fs::read_to_string(bed.machine(machine).path(DATA_DIR).join(file)).unwrap();
    PeerCertificate::from_pem(&pem).unwrap().is_valid_for(name)
}

/// Three masters at 10.88.1.1 to 3, and a machine w1. Returns the command line of those that joined.
async fn three_masters(bed: &mut Testbed, flags: &str) -> String {
    bed.start(&[("m1", 1), ("m2", 1), ("m3", 1), ("w1", 1)]);
    start(bed, "m1", &format!("master --init {flags}"));
    api_at(bed, "10.88.1.1").await;
    let join = join_line(bed, "master").await;
    start(bed, "m2", &join);
    start(bed, "m3", &join);
    until_members(bed).await;
    join
}

#[test]
fn one_machine_follows_its_names_and_its_address() {
    in_testbed(async |bed| {
        bed.start(&[("m1", 1), ("w1", 1)]);
        start(bed, "m1", "up --tls-san=k8s.example");
        api_at(bed, "10.88.1.1").await;
        assert!(is_certified(bed, "m1", "pki/apiserver.crt", "k8s.example"));
        assert!(!is_certified(bed, "m1", "pki/node-m1.crt", "k8s.example"));

        // Like an address of NAT, it leads to the machine and is on none of its interfaces.
        bed.machine("m1").run("ip", &["route", "add", "local", "10.88.9.9", "dev", "lo"]);
        ip("route add 10.88.9.9 via 10.88.1.1");
        forestay(bed, "m1", "settings set tls-san=k8s.example,10.88.9.9,10.88.1.2").await;
        api_at(bed, "10.88.9.9").await;
        let node = join_line(bed, "node").await;
        start(bed, "w1", &node);
        until_logged(bed, "w1", "10.88.1.2 is an API server address").await;
        forestay(bed, "m1", "settings unset tls-san").await;
        eventually("the name is gone", || {
            ready((!is_certified(bed, "m1", "pki/apiserver.crt", "k8s.example")).then_some(()))
        })
        .await;
        assert!(!log(bed, "m1").contains("restart requested"));

        let process = bed.machine("m1").process("forestay");
        // The second move begins where the first has ended, and not where the process began.
        for host in [41, 42] {
            let address = format!("10.88.1.{host}");
            renumber(bed, "m1", host);
            let client = api_at(bed, &address).await;
            until_node_at(&client, "m1", &address).await;
            until_endpoints(&client, &[&address]).await;
            assert!(is_certified(bed, "m1", "pki/node-m1.crt", &address));
            for name in objects::fencing::LEASES {
                eventually("the Lease names the address", || async {
                    let holder = client.get::<Lease>("kube-system", name).await.ok()?.spec?.holder_identity?;
                    holder.contains(&address).then_some(())
                })
                .await;
            }
        }
        assert_eq!(bed.machine("m1").process("forestay"), process);
        assert!(!log(bed, "m1").contains("restart requested"));
    });
}

#[test]
fn a_node_follows_the_master_on_its_machine() {
    in_testbed(async |bed| {
        bed.start(&[("m1", 1)]);
        start(bed, "m1", "master --init --tls-san=10.88.1.1");
        let client = api_at(bed, "10.88.1.1").await;
        let line =
            format!("{} {} --data-dir={DATA_DIR}/node", binary("forestay").display(), join_line(bed, "node").await);
        bed.machine_mut("m1").start("env", &line.split_whitespace().chain(FAKE_NODE).collect::<Vec<_>>());
        until_node_at(&client, "m1", "10.88.1.1").await;
        eventually("the master gives its node the role", || async {
            client.get::<Node>("", "m1").await.ok()?.metadata?.labels.remove(objects::label::CONTROL_PLANE_ROLE)
        })
        .await;
        renumber(bed, "m1", 41);
        until_node_at(&api_at(bed, "10.88.1.41").await, "m1", "10.88.1.41").await;
    });
}

#[test]
fn doctor_names_a_pinned_address_that_is_gone() {
    in_testbed(async |bed| {
        bed.start(&[("m1", 1), ("w1", 1)]);
        start(bed, "m1", "up --advertise-address=10.88.1.1");
        let client = api_at(bed, "10.88.1.1").await;
        let node = format!("{} --advertise-address=10.88.1.2", join_line(bed, "node").await);
        start(bed, "w1", &node);
        until_node_at(&client, "w1", "10.88.1.2").await;
        bed.machine_mut("w1").stop("forestay");
        renumber(bed, "w1", 42);
        start(bed, "w1", &node);
        until_logged(bed, "w1", "ignoring --join 10.88.1.1:6443 and --token").await;
        until_doctor_names(bed, "node w1 no longer has its address 10.88.1.2").await;
        bed.machine("w1").run("ip", &["address", "add", "10.88.1.2/24", "dev", "eth0"]);
        eventually("doctor sees it back", || ready((!doctor(bed).contains("no longer has")).then_some(()))).await;
        renumber(bed, "m1", 41);
        until_doctor_names(bed, "m1 no longer has its address 10.88.1.1").await;
    });
}

#[test]
fn all_masters_move_at_once_and_keep_every_write() {
    in_testbed(async |bed| {
        let join = three_masters(bed, "").await;
        let node = join_line(bed, "node").await;
        start(bed, "w1", &node);
        let client = api_at(bed, "10.88.1.1").await;
        until_node_at(&client, "w1", "10.88.1.4").await;
        let mut map = ConfigMap::default();
        map.meta_mut().namespace = "default".into();
        map.meta_mut().generate_name = "before".into();
        let written = eventually("a write succeeds", || async { client.create(&map).await.ok() }).await;

        kill(bed.machine("m3").process("forestay"));
        for (name, host) in [("m1", 11), ("m2", 12), ("m3", 13), ("w1", 14)] {
            renumber(bed, name, host);
        }
        until_doctor_names(bed, "master m1 has moved from https://10.88.1.1:2380 to https://10.88.1.11:2380").await;
        // One that runs and one that does not; the third is found.
        forestay(bed, "m1", "reconnect 10.88.1.12").await;
        forestay(bed, "m3", "reconnect 10.88.1.11").await;
        start(bed, "m3", &join);
        until_members(bed).await;
        for host in ["10.88.1.11", "10.88.1.12", "10.88.1.13"] {
            let client = api_at(bed, host).await;
            let read = || async { client.get::<ConfigMap>("default", &written.meta().name).await.ok() };
            assert_eq!(eventually("the write is read", read).await, written);
        }
        until_logged(bed, "m3", "ignoring --join 10.88.1.1:6443 and --token").await;

        forestay(bed, "w1", "reconnect 10.88.1.13").await;
        let client = api_at(bed, "10.88.1.11").await;
        until_node_at(&client, "w1", "10.88.1.14").await;
        eventually("w1 has a new certificate", || {
            ready(is_certified(bed, "w1", "pki/node-w1.crt", "10.88.1.14").then_some(()))
        })
        .await;
        until_endpoints(&client, &["10.88.1.11", "10.88.1.12", "10.88.1.13"]).await;
        for machine in ["m1", "m2", "w1"] {
            assert!(!log(bed, machine).contains("restart requested"), "{machine}");
        }
        bed.machine_mut("m1").stop("forestay");
        start(bed, "m1", "master --init");
        until_logged(bed, "m1", "ignoring --init").await;
    });
}

#[test]
fn masters_that_swap_addresses_find_each_other_unaided() {
    in_testbed(async |bed| {
        three_masters(bed, "").await;
        renumber(bed, "m1", 2);
        renumber(bed, "m2", 1);
        until_members(bed).await;
        for host in ["10.88.1.1", "10.88.1.2"] {
            api_at(bed, host).await;
        }
    });
}

#[test]
fn a_witness_votes_at_its_new_address_also_for_a_master_without_a_quorum() {
    in_testbed(async |bed| {
        bed.start(&[("m1", 1), ("m2", 1), ("pi", 1)]);
        start(bed, "m1", "master --init");
        api_at(bed, "10.88.1.1").await;
        let (as_master, as_witness) = (join_line(bed, "master").await, join_line(bed, "witness").await);
        start(bed, "m2", &as_master);
        start(bed, "pi", &as_witness);
        let until_it_votes = async |bed: &Testbed| {
            let expected = format!("https://{}:2380", bed.machine("pi").address);
            let votes = |line: &str| line.starts_with("pi\t") && !line.contains("learns") && line.contains(&expected);
            let listed = || ready(output(bed, "m1", "forestay", "members").lines().any(votes).then_some(()));
            eventually(&format!("the membership has {expected}"), listed).await;
        };
        let known = |bed: &Testbed| {
            fs::read_to_string(bed.machine("pi").path(DATA_DIR).join("witness/settings.json")).unwrap_or_default()
        };
        let until_it_knows = async |bed: &Testbed, text: &str| {
            eventually(&format!("the witness knows {text}"), || ready(known(bed).contains(text).then_some(()))).await;
        };
        until_it_votes(bed).await;
        until_it_knows(bed, r#""https://10.88.1.1:6443","https://10.88.1.2:6443""#).await;
        renumber(bed, "pi", 13);
        until_it_votes(bed).await;

        // All at once: the witness's announcements reach nobody.
        for (machine, host) in [("m1", 21), ("m2", 22), ("pi", 23)] {
            renumber(bed, machine, host);
        }
        for machine in ["m1", "pi"] {
            forestay(bed, machine, "reconnect 10.88.1.21,10.88.1.22").await;
        }
        until_it_votes(bed).await;
        until_it_knows(bed, r#"["https://10.88.1.21:6443","https://10.88.1.22:6443"]"#).await;

        let client = api_at(bed, "10.88.1.21").await;
        kill(bed.machine("m2").process("forestay"));
        renumber(bed, "pi", 33);
        until_it_votes(bed).await;
        let written = || async { client.create(&tests::load::config_map("after")).await.ok() };
        eventually("one master and the witness commit a write", written).await;
        assert_eq!(log(bed, "pi").matches("witness serving").count(), 1, "it has restarted");
    });
}

#[test]
fn the_virtual_address_leaves_a_master_that_is_cut_off_or_killed() {
    in_testbed(async |bed| {
        three_masters(bed, &format!("--virtual-address={VIRTUAL}")).await;
        api_at(bed, VIRTUAL).await;
        let holders = |bed: &Testbed| -> Vec<&'static str> {
            let holds = |name: &&str| bed.machine(name).run("nft", &["list", "tables"]).contains("forestay_virtual");
            MASTERS.into_iter().filter(holds).collect()
        };
        let node = join_line(bed, "node").await;
        start(bed, "w1", &format!("{node} --advertise-address={VIRTUAL}"));
        until_logged(bed, "w1", "is an API server address").await;
        let [first] = eventually("one master holds it", || ready(<[&str; 1]>::try_from(holders(bed)).ok())).await;
        eventually("the address of a master is refused", || {
            let said = output(bed, "m1", "forestay", "settings set virtual-address=10.88.1.2");
            ready(said.contains("10.88.1.2 belongs to master m2").then_some(()))
        })
        .await;

        // A holder that is cut off does not know at once that another one has taken over.
        bed.machine(first).unplug();
        eventually("another one takes it", || ready(holders(bed).into_iter().find(|name| *name != first))).await;
        bed.machine(first).reconnect();
        for host in ["10.88.1.1", "10.88.1.2", "10.88.1.3", VIRTUAL] {
            api_at(bed, host).await;
        }
        let [first] = eventually("one holder is left", || ready(<[&str; 1]>::try_from(holders(bed)).ok())).await;
        kill(bed.machine(first).process("forestay"));
        bed.machine_mut(first).wait("forestay");
        api_at(bed, VIRTUAL).await;

        // The address of another machine is left to it.
        start(bed, first, "master");
        api_at(bed, "10.88.1.1").await;
        forestay(bed, "m1", "settings set virtual-address=10.88.1.4").await;
        until_doctor_names(bed, "cannot reach the API at the virtual address 10.88.1.4").await;
        api_at(bed, VIRTUAL).await;
        forestay(bed, "m1", "settings unset previous-virtual-addresses").await;
        eventually("no master holds one", || ready(holders(bed).is_empty().then_some(()))).await;
    });
}

/// The capabilities of the systemd unit, and those that docs/operate/addresses.md adds.
#[test]
fn a_master_holds_the_virtual_address_with_two_capabilities_and_says_when_it_lacks_them() {
    in_testbed(async |bed| {
        bed.start(&[("m1", 1)]);
        let start_with = |bed: &mut Testbed, capabilities: &str| {
            let line = format!(
                "--no-new-privs --inh-caps=-all --bounding-set={capabilities} {} master --init --virtual-address={VIRTUAL}",
                binary("forestay").display()
            );
            bed.machine_mut("m1").start("setpriv", &line.split_whitespace().collect::<Vec<_>>());
        };
        start_with(bed, "-all");
        api_at(bed, "10.88.1.1").await;
        until_doctor_names(bed, "master m1 cannot hold the virtual address").await;
        bed.machine_mut("m1").stop("setpriv");
        start_with(bed, "-all,+net_admin,+net_raw");
        api_at(bed, VIRTUAL).await;
    });
}

async fn create_load_balancer(client: &Client, port: i32, external_ips: Vec<String>) {
    let ports = vec![ServicePort { port, ..ServicePort::default() }];
    let spec = ServiceSpec { r#type: "LoadBalancer".into(), ports, external_ips, ..ServiceSpec::default() };
    let mut service = Service { spec: Some(spec), ..Service::default() };
    (service.meta_mut().namespace, service.meta_mut().name) = ("default".into(), format!("port-{port}"));
    eventually("the Service is created", || async { client.create(&service).await.ok() }).await;
}

#[test]
fn load_balancer_pool_skips_masters_and_witness() {
    in_testbed(async |bed| {
        bed.start(&[("m1", 1), ("m2", 1), ("pi", 1)]);
        start(bed, "m1", "master --init --load-balancer-addresses=10.88.1.1-10.88.1.9");
        let client = api_at(bed, "10.88.1.1").await;
        create_load_balancer(&client, 80, Vec::new()).await;
        let address = || async {
            let service = client.get::<Service>("default", "port-80").await.ok()?;
            model::load_balancer::addresses(&service).next().map(|address| address.to_string())
        };
        assert_eq!(eventually("the Service has an address", address).await, "10.88.1.2");

        let (as_master, as_witness) = (join_line(bed, "master").await, join_line(bed, "witness").await);
        start(bed, "m2", &as_master);
        start(bed, "pi", &as_witness);
        eventually("the Service moves to a free address", || async { address().await.filter(|it| it == "10.88.1.4") })
            .await;
    });
}

#[test]
fn node_reaches_master_whose_address_services_have() {
    in_testbed(async |bed| {
        bed.start(&[("m1", 1), ("w1", 1)]);
        start(bed, "m1", "master --init --node-load-balancer=false");
        let client = api_at(bed, "10.88.1.1").await;
        create_load_balancer(&client, 6443, vec!["10.88.1.1".into()]).await;
        // Version 0.3 allocated such addresses. Without a pool, the Service keeps them.
        create_load_balancer(&client, 80, Vec::new()).await;
        let status = serde_json::json!({"status": {
            "loadBalancer": {"ingress": [{"ip": "10.88.1.1"}, {"ip": "10.88.1.200"}]},
            "conditions": [{
                "type": model::load_balancer::ALLOCATED, "status": "True", "reason": "IPAllocated", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            }],
        }});
        client
            .patch::<Service>("default", "port-80", "status", PatchKind::Merge, status.to_string().as_bytes())
            .await
            .unwrap();

        let line = join_line(bed, "node").await + " --runtime=fake --proxy-mode=nftables";
        let words: Vec<&str> = line.split_whitespace().collect();
        for is_locked_out in [false, true] {
            if is_locked_out {
                bed.machine_mut("w1").stop("forestay");
                let stale = "flush chain ip forestay_announce guard; add rule ip forestay_announce guard ip daddr 10.88.1.1 reject";
                bed.machine("w1").run("nft", &[stale]);
            }
            bed.machine_mut("w1").start(binary("forestay"), &words);
            let node = bed.machine("w1");
            eventually("the proxy has written its rules", || {
                let rules = node.run("nft", &["list", "ruleset"]);
                let has_filter = rules.lines().any(|rule| rule.contains("daddr != ") && rule.contains("10.88.1.200"));
                ready((has_filter && rules.contains("10.96.0.1 ")).then_some(()))
            })
            .await;
            node.run("timeout", &["10", "bash", "-c", ": </dev/tcp/10.88.1.1/6443"]);
        }
    });
}
