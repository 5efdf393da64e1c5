//! A host name is served only by the namespace that owns it.

use gateway_table::{HostOwners, Route};

use super::{harness::*, tls::Identity};

/// The namespace `shop` has backend `a`. The namespace `tenant` sends whatever it can get to backend `b`.
async fn shared_gateway() -> Proxy {
    let mut proxy = Proxy::start(Vec::new()).await;
    let claims = Route {
        single_label_wildcards: true,
        ..route(&["www.shop.test", "claimed.test", "*.wide.test"], vec![rule("/", "a")])
    };
    let routes = [
        ("Ingress/shop/web/host".into(), claims),
        ("Ingress/tenant/all/".into(), route(&[], vec![rule("/", "b")])),
        ("HTTPRoute/tenant/top".into(), route(&["*.test"], vec![rule("/", "b")])),
    ];
    let reserved =
        [("shop.test", "shop"), ("*.shop.test", "shop"), ("shop.example", "shop"), ("lent.shop.test", "tenant")];
    proxy
        .change(|table| {
            table.routes = routes.into();
            let listener = table.listeners.get_mut("web").unwrap();
            listener.exclusive_hosts = true;
            listener.reserved_hosts =
                reserved.map(|(host, owner)| (host.into(), HostOwners { namespaces: vec![owner.into()] })).into();
        })
        .await;
    proxy
}

#[tokio::test]
async fn owned_host_does_not_reach_another_namespace() {
    let proxy = shared_gateway().await;
    for (hosts, expected) in [
        (&["shop.test", "Login.Shop.test.:80", "a.b.shop.test", "shop.example", "a.b.wide.test"][..], "404 Not"),
        (&["www.shop.test", "claimed.test", "a.wide.test"], "<a>"),
        (&["free.test", "free.example", "lent.shop.test"], "<b>"),
    ] {
        for host in hosts {
            has(format!("{host}: {}", proxy.send("GET /.well-known/acme-challenge/x", host, "").await), &[expected]);
        }
    }
}

#[tokio::test]
async fn owned_host_gets_no_certificate_of_another_namespace() {
    let mut proxy = shared_gateway().await;
    for (host, key, hostnames, is_presented) in [
        ("login.shop.test", "Secret/tenant/tls/hosts", &["*.test"][..], false),
        ("www.shop.test", "Secret/tenant/tls/hosts", &["*.test"], false),
        ("claimed.test", "Secret/tenant/tls/hosts", &["*.test"], false),
        ("lent.shop.test", "Secret/shop/tls/hosts", &["*.shop.test"], false),
        ("free.test", "Secret/tenant/tls/hosts", &["*.test"], true),
        ("claimed.test", "Secret/shop/tls/hosts", &["*.test"], true),
        ("www.shop.test", "www.shop.test", &["www.shop.test"], true),
        ("www.shop.test", "Secret/kube-system/default", &[], true),
    ] {
        let identity = Identity::new(host);
        proxy
            .change(|table| {
                identity.install(table, hostnames);
                table.certificates = [(key.into(), table.certificates[host].clone())].into();
            })
            .await;
        assert_eq!(identity.get(&proxy, None, host).await.contains("HTTP/1.1"), is_presented, "{key} for {host}");
    }
}
