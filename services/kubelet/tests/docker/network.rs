//! Pod network, Services and DNS.

use std::path::Path;

use expect_test::expect;
use proto::k8s::{
    core::v1::{ContainerPort, Pod, Service, ServicePort, ServiceSpec},
    discovery::v1::{Endpoint, EndpointPort, EndpointSlice},
    meta::v1::DeleteOptions,
};

use crate::{
    builders::{first, host_path, named, share},
    testbed::{Testbed, in_testbed, pod},
};

#[test]
fn pods_reach_each_other_and_a_dead_pods_address_fails_at_once() {
    in_testbed(async |testbed: &Testbed| {
        testbed
            .client
            .create(&pod("one", &[("a", "mkdir /www; echo one > /www/index.html; httpd -f -p 80 -h /www")]))
            .await
            .unwrap();
        testbed.client.create(&pod("two", &[("a", "sleep 1000")])).await.unwrap();
        let one = testbed.until_ready("one").await.status.unwrap().pod_ip;
        testbed.until_ready("two").await;
        testbed.until_shell_prints("two", "a", &format!("wget -q -O - http://{one}/"), "one").await;
        let ipv6 = std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
        assert!(!ipv6.contains("fsp"), "IPv4 pods add no IPv6 addresses to the node: {ipv6}");
        testbed.client.delete::<Pod>("default", "one", DeleteOptions::default()).await.unwrap();
        testbed.until_gone("one").await;
        let failed = tokio::net::TcpStream::connect((one.as_str(), 80)).await.unwrap_err();
        assert!(matches!(failed.raw_os_error(), Some(libc::EHOSTUNREACH | libc::ENETUNREACH)), "{failed}");
    });
}

#[test]
fn a_host_port_answers_on_all_addresses_of_the_node() {
    in_testbed(async |testbed: &Testbed| {
        let mut web = pod("web", &[("a", "mkdir /www; echo found > /www/index.html; httpd -f -p 80 -h /www")]);
        first(&mut web).ports = vec![ContainerPort { container_port: 80, host_port: 8099, ..Default::default() }];
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        for address in ["192.0.2.10:8099", "127.0.0.1:8099"] {
            assert!(testbed.get(address).await.contains("found"), "{address}");
        }
    });
}

#[test]
fn a_pod_finds_a_service_by_its_name() {
    in_testbed(async |testbed: &Testbed| {
        let (stop_proxy, proxy) = testbed.start_proxy();
        let script = "mkdir /www; echo found > /www/index.html; httpd -f -p 8080 -h /www";
        testbed.client.create(&pod("web", &[("a", script)])).await.unwrap();
        testbed.client.create(&pod("client", &[("a", "sleep 1000")])).await.unwrap();
        let web = testbed.until_ready("web").await.status.unwrap().pod_ip;
        testbed.until_ready("client").await;

        put_service(testbed, "hello", "10.96.0.20", &[(&web, "")]);

        for name in ["hello", "hello.default", "hello.default.svc", "hello.default.svc.cluster.local"] {
            testbed.until_shell_prints("client", "a", &format!("wget -q -O - http://{name}/"), "found").await;
        }
        let answer = testbed.shell("client", "a", "nslookup hello.default.svc.cluster.local").await;
        assert!(answer.contains("10.96.0.10:53") && answer.contains("Address: 10.96.0.20"), "{answer}");
        stop_proxy.trigger();
        proxy.await.unwrap().unwrap();
    });
}

/// Follows the Kubernetes DNS specification 1.1.0. Uses the resolv.conf of the pod.
#[test]
fn dns_answers_in_a_pod_follow_the_specification() {
    // The pod has no dig, so the machine's is used with its libraries. Those of other architectures may lie beside them.
    let libraries = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let dig =
        format!("{libraries}/ld-linux* --library-path {libraries} /usr/bin/dig +search +noall +answer +authority");
    if !Path::new("/usr/bin/dig").exists() {
        return skips::skip("dig", "no dig (Debian: apt-get install dnsutils)");
    }
    in_testbed(async |testbed: &Testbed| {
        let (stop_proxy, proxy) = testbed.start_proxy();
        let mut client = pod("client", &[("a", "sleep 1000")]);
        share(&mut client, "usr", host_path(Path::new("/usr")), "/usr");
        testbed.client.create(&client).await.unwrap();
        testbed.until_ready("client").await;

        put_service(testbed, "web", "10.96.0.20", &[("10.244.7.1", "")]);
        put_service(testbed, "db", "None", &[("10.244.7.2", "db-0")]);
        let front = ServiceSpec {
            r#type: "ExternalName".into(),
            external_name: "web.default.svc.cluster.local".into(),
            ..Default::default()
        };
        testbed.api.put(&named(Service { spec: Some(front), ..Default::default() }, "front"));
        testbed
            .until_shell_prints(
                "client",
                "a",
                &format!("{dig} +short front"),
                "web.default.svc.cluster.local.\n10.96.0.20",
            )
            .await;

        let mut reported = String::new();
        for question in [
            "web",
            "web AAAA",
            "front.default",
            "db",
            "db-0.db",
            "_http._tcp.db SRV",
            "-x 10.96.0.20",
            "-x 10.244.7.2",
            "none.default.svc.cluster.local",
        ] {
            reported += &format!("{question}\n");
            let answer = testbed.shell("client", "a", &format!("{dig} {question}")).await;
            for line in answer.lines().filter(|line| !line.is_empty()) {
                // The serial number is the API's revision, so it is left out.
                let words = line.split_whitespace().enumerate().filter(|(at, _)| !(line.contains("SOA") && *at == 6));
                reported += &format!("  {}\n", words.map(|(_, word)| word).collect::<Vec<_>>().join(" "));
            }
        }
        expect![[r#"
            web
              web.default.svc.cluster.local. 5 IN A 10.96.0.20
            web AAAA
              cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 7200 1800 86400 5
            front.default
              front.default.svc.cluster.local. 5 IN CNAME web.default.svc.cluster.local.
              web.default.svc.cluster.local. 5 IN A 10.96.0.20
            db
              db.default.svc.cluster.local. 5 IN A 10.244.7.2
            db-0.db
              db-0.db.default.svc.cluster.local. 5 IN A 10.244.7.2
            _http._tcp.db SRV
              _http._tcp.db.default.svc.cluster.local. 5 IN SRV 0 100 8080 db-0.db.default.svc.cluster.local.
            -x 10.96.0.20
              20.0.96.10.in-addr.arpa. 5 IN PTR web.default.svc.cluster.local.
            -x 10.244.7.2
              2.7.244.10.in-addr.arpa. 5 IN PTR db-0.db.default.svc.cluster.local.
            none.default.svc.cluster.local
              cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 7200 1800 86400 5
        "#]]
        .assert_eq(&reported);
        stop_proxy.trigger();
        proxy.await.unwrap().unwrap();
    });
}

/// Creates a Service with endpoints, each with its host name.
pub fn put_service(testbed: &Testbed, name: &str, cluster_ip: &str, endpoints: &[(&str, &str)]) {
    let port = ServicePort { name: "http".into(), port: 80, protocol: "TCP".into(), ..Default::default() };
    let spec = ServiceSpec { cluster_ip: cluster_ip.into(), ports: vec![port], ..Default::default() };
    let endpoint = |(address, hostname): &(&str, &str)| Endpoint {
        addresses: vec![(*address).into()],
        hostname: Some((*hostname).into()).filter(|name: &String| !name.is_empty()),
        ..Default::default()
    };
    let port = EndpointPort {
        name: Some("http".into()),
        port: Some(8080),
        protocol: Some("TCP".into()),
        ..Default::default()
    };
    let slice = EndpointSlice {
        address_type: "IPv4".into(),
        endpoints: endpoints.iter().map(endpoint).collect(),
        ports: vec![port],
        ..Default::default()
    };
    testbed.api.put(&named(slice, name));
    testbed.api.put(&named(Service { spec: Some(spec), ..Default::default() }, name));
}
