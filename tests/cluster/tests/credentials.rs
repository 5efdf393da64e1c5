//! Credentials that a whole cluster issues: certificates for requests, tokens in Secrets, and their revocation.

use std::{fs, path::Path};

use api_client::{Client, Config, Error, PatchKind, Selection, Target, target};
use forestay::role::ProcessContext;
use forestay_config::settings::Settings;
use forestay_membership::join::token::{MachineKind, NAMESPACE, Token, TokenRecord, object_name};
use forestay_pki::certificates::{Certificates, Holder};
use process_runtime::tls::{ClientTls, Identity, Request, channel};
use proto::{
    Kind, Object,
    forestay::{
        cluster::v1::{self as cluster, cluster_client::ClusterClient},
        node::v1::{StatsRequest, node_client::NodeClient},
    },
    k8s::{
        certificates::v1::{
            CertificateSigningRequest, CertificateSigningRequestCondition, CertificateSigningRequestSpec,
        },
        coordination::v1::Lease,
        core::v1::{Node, Pod, Secret, ServiceAccount},
        meta::v1::DeleteOptions,
        rbac::v1::{ClusterRoleBinding, RoleBinding, RoleRef, Subject},
    },
};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use tests::{
    cluster::{Cluster, FAKE_NODE, Process, admin_client, arguments, settings_on, spaced_free_ports},
    eventually,
    masters::Master,
};
use tonic::{Code, transport::Channel};

/// Requests a certificate for this user, and waits until it is signed.
async fn certificate(client: &Client, key: &KeyPair, (user, group): (&str, &str), signer: &str) -> String {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, user);
    params.distinguished_name.push(DnType::OrganizationName, group);
    let spec = CertificateSigningRequestSpec {
        request: params.serialize_request(key).unwrap().pem().unwrap().into_bytes(),
        signer_name: format!("kubernetes.io/{signer}"),
        usages: vec!["client auth".into(), "digital signature".into()],
        ..Default::default()
    };
    let mut request = CertificateSigningRequest { spec: Some(spec), ..Default::default() };
    request.meta_mut().name = signer.into();
    let mut request = client.create(&request).await.unwrap();
    if signer == "kube-apiserver-client" {
        let approved = CertificateSigningRequestCondition {
            r#type: "Approved".into(),
            status: "True".into(),
            ..Default::default()
        };
        request.status.get_or_insert_default().conditions.push(approved);
        let approval = Target { subresource: "approval".into(), ..target::<CertificateSigningRequest>("", signer) };
        client.update_object(approval, Object::of(&request)).await.unwrap();
    }
    eventually("the request is signed", || async {
        let status = client.get::<CertificateSigningRequest>("", signer).await.ok()?.status?;
        (!status.certificate.is_empty()).then(|| String::from_utf8(status.certificate).unwrap())
    })
    .await
}

fn client_with(settings: &Settings, cert_pem: String, key: &KeyPair) -> Client {
    let ca_pem = Certificates::of(&settings.directories()).cluster_ca().unwrap();
    let tls = ClientTls { ca_pem, identity: Some(Identity::new(cert_pem, key.serialize_pem())) };
    Client::from_channel(channel(&[format!("https://127.0.0.1:{}", settings.ports.api_port)], &tls).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_requested_certificate_is_a_user_with_the_rights_of_its_group() {
    let cluster = Cluster::start(&[]).await;
    let (admin, key) = (&cluster.client, KeyPair::generate().unwrap());
    let signed = certificate(admin, &key, ("ann", "developers"), "kube-apiserver-client").await;
    let ann = client_with(&cluster.settings, signed, &key);
    let pods = || ann.list::<Pod>("default", Selection::default());
    let refusal = pods().await.unwrap_err().to_string();
    assert!(refusal.contains("User \"ann\" cannot list resource \"pods\""), "{refusal}");

    let group = "rbac.authorization.k8s.io".to_owned();
    let developers =
        Subject { kind: "Group".into(), name: "developers".into(), api_group: group.clone(), ..Default::default() };
    let view = RoleRef { api_group: group, kind: "ClusterRole".into(), name: "view".into() };
    let mut binding = RoleBinding { subjects: vec![developers], role_ref: Some(view), ..Default::default() };
    (binding.meta_mut().namespace, binding.meta_mut().name) = ("default".into(), "developers".into());
    admin.create(&binding).await.unwrap();
    eventually("the group may read pods", || async { pods().await.ok().map(drop) }).await;

    // Nobody approves this one: the administrator may ask for certificates of kubelets.
    let kubelet = ("system:node:w1", "system:nodes");
    certificate(admin, &key, kubelet, "kube-apiserver-client-kubelet").await;
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_gets_the_token_of_an_account_that_comes_later_and_goes_with_it() {
    let cluster = Cluster::start(&[]).await;
    let client = &cluster.client;
    let mut secret = Secret { r#type: "kubernetes.io/service-account-token".into(), ..Default::default() };
    let meta = secret.meta_mut();
    (meta.namespace, meta.name) = ("default".into(), "builder".into());
    meta.annotations.insert("kubernetes.io/service-account.name".into(), "builder".into());
    client.create(&secret).await.unwrap();
    let mut account = ServiceAccount::default();
    (account.meta_mut().namespace, account.meta_mut().name) = ("default".into(), "builder".into());
    client.create(&account).await.unwrap();
    eventually("the Secret has a token", || async {
        let secret = client.get::<Secret>("default", "builder").await.ok()?;
        secret.data.get("token").filter(|token| !token.is_empty()).map(drop)
    })
    .await;
    client.delete::<ServiceAccount>("default", "builder", DeleteOptions::default()).await.unwrap();
    eventually("the Secret is gone", || async {
        client.get::<Secret>("default", "builder").await.err().filter(api_client::Error::is_not_found).map(drop)
    })
    .await;
    cluster.stop().await.unwrap();
}

/// A copy of a machine's certificate, as a thief has it: it does not follow the files.
fn copy_of(settings: &Settings, holder: &Holder) -> Identity {
    let own = Certificates::of(&settings.directories()).identity(holder).unwrap();
    Identity::new(own.cert_pem, own.key_pem)
}

fn connect(settings: &Settings, port: u16, identity: Option<&Identity>) -> Channel {
    let ca_pem = Certificates::of(&settings.directories()).cluster_ca().unwrap();
    channel(&[format!("https://127.0.0.1:{port}")], &ClientTls { ca_pem, identity: identity.cloned() }).unwrap()
}

/// Waits until the API refuses a certificate, and returns why.
async fn until_refused(settings: &Settings, identity: &Identity) -> String {
    eventually("the certificate is refused", || async {
        let client = Client::from_channel(connect(settings, settings.ports.api_port, Some(identity)));
        match client.get::<Node>("", "any").await {
            Err(Error::Unauthorized(status)) => Some(status.message),
            _ => None,
        }
    })
    .await
}

/// Waits for a Node with another uid than `earlier`.
async fn until_registered(client: &Client, name: &str, earlier: &str) -> String {
    eventually(&format!("node {name} registers"), || async {
        Some(client.get::<Node>("", name).await.ok()?.meta().uid.clone()).filter(|uid| uid != earlier)
    })
    .await
}

fn start_node(settings: &Settings, joining: &[String], log: &Path) -> Process {
    let flags: Vec<&str> = FAKE_NODE.into_iter().chain(joining.iter().map(String::as_str)).collect();
    Process::forestay(&arguments("node", settings, &flags), log)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_node_stays_out_until_it_joins_with_a_token() {
    let folder = tempfile::tempdir().unwrap();
    // The node looks at its Node four times in a grace period.
    let master = Master::create_cluster(folder.path(), "a", &["--node-grace-seconds=4"]).await;
    let admin = ProcessContext::new(master.settings.clone()).client_as(&Holder::Admin).unwrap();
    let mut settings = settings_on(&folder.path().join("w1"), spaced_free_ports(), &FAKE_NODE);
    settings.node_name = Some("w1".to_owned());
    let (joining, log) = (master.join_flags("node"), folder.path().join("w1.log"));
    let mut running = start_node(&settings, &joining, &log);
    let first = until_registered(&admin, "w1", "").await;
    let stolen = [Holder::Node("w1".to_owned()), Holder::Proxy].map(|holder| copy_of(&settings, &holder));
    assert!(stolen.iter().all(|identity| !identity.is_valid_for("localhost")));
    eventually("the node sends heartbeats", || async { admin.get::<Lease>("kube-node-lease", "w1").await.ok() }).await;

    // It runs, and the token in its flags is still valid.
    admin.delete::<Node>("", "w1", DeleteOptions::default()).await.unwrap();
    for identity in &stolen {
        assert!(until_refused(&master.settings, identity).await.contains("node w1 was deleted"));
    }
    eventually("the node misses its Node, and logs why it is refused", || async {
        let is_refusal = |line: &str| line.contains("kubelet::node::status") && line.contains("node w1 was deleted");
        fs::read_to_string(&log).ok()?.lines().any(is_refusal).then_some(())
    })
    .await;
    assert_eq!(running.terminate(), Some(0));
    assert!(admin.get::<Node>("", "w1").await.unwrap_err().is_not_found());

    fs::remove_file(&log).unwrap();
    let mut running = start_node(&settings, &[], &log);
    eventually("the node names the remedy", || async {
        fs::read_to_string(&log).ok()?.contains("forestay token create --print-join-command").then_some(())
    })
    .await;
    assert!(admin.get::<Node>("", "w1").await.unwrap_err().is_not_found());
    running.kill();

    let _running = start_node(&settings, &joining, &log);
    until_registered(&admin, "w1", &first).await;
    until_refused(&master.settings, &stolen[0]).await;
    assert!(master.run(&["revocations", "list"]).contains("user:system:node:w1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewal_needs_a_node_and_a_right() {
    let cluster = Cluster::start(&[]).await;
    let (settings, admin) = (&cluster.settings, &cluster.client);
    let key = KeyPair::generate().unwrap();
    let signed = certificate(admin, &key, ("system:node:w1", "system:nodes"), "kube-apiserver-client-kubelet").await;
    let node = connect(settings, settings.ports.api_port, Some(&Identity::new(signed, key.serialize_pem())));
    let renew = async |address: &str| {
        let [kubelet_request, proxy_request] = [(); 2].map(|()| Request::create().unwrap().request_pem);
        let (name, address) = ("w1".to_owned(), address.to_owned());
        let request =
            cluster::JoinNodeRequest { token: None, name, address, kubelet_request, proxy_request, behind_nat: false };
        ClusterClient::new(node.clone()).join_node(request).await.err().map(|status| status.message().to_owned())
    };
    let until_refused_for = async |why: &str| {
        eventually(why, || async { renew("127.0.0.1").await.filter(|said| said.contains(why)) }).await;
    };
    until_refused_for("the cluster has no node w1").await;
    let mut object = Node::default();
    object.meta_mut().name = "w1".to_owned();
    admin.create(&object).await.unwrap();
    assert_eq!(renew("127.0.0.1").await, None);
    assert!(renew("192.0.2.100").await.unwrap().contains("to use a new address"));
    admin.delete::<ClusterRoleBinding>("", "forestay:node-renewal", DeleteOptions::default()).await.unwrap();
    until_refused_for("nodes/renewal").await;
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_with_the_authority_replaces_its_revoked_certificates_and_copies_stay_out() {
    let cluster = Cluster::start(&[]).await;
    let (settings, name) = (&cluster.settings, cluster.settings.node_name());
    let is_served = async |identity: &Identity| {
        let mut kubelet = NodeClient::new(connect(settings, settings.ports.kubelet_port, Some(identity)));
        kubelet.stats(StatsRequest::default()).await.is_ok()
    };
    let for_kubelets = copy_of(settings, &Holder::ApiServerClient);
    eventually("the kubelet has started", || async { is_served(&for_kubelets).await.then_some(()) }).await;
    assert!(until_refused(settings, &for_kubelets).await.contains("for kubelets only"));
    let first = until_registered(&cluster.client, &name, "").await;
    let [node, admin] = [Holder::Node(name.clone()), Holder::Admin].map(|holder| copy_of(settings, &holder));
    let marks = br#"{"metadata": {"labels": {"disk": "ssd"}},
        "spec": {"unschedulable": true, "taints": [{"key": "only", "effect": "PreferNoSchedule"}]}}"#;
    cluster.client.patch::<Node>("", &name, "", PatchKind::Merge, marks).await.unwrap();
    cluster.client.delete::<Node>("", &name, DeleteOptions::default()).await.unwrap();
    until_refused(settings, &node).await;
    until_registered(&cluster.client, &name, &first).await;
    let returned = cluster.client.get::<Node>("", &name).await.unwrap();
    let spec = returned.spec.clone().unwrap_or_default();
    assert!(!returned.meta().labels.contains_key("disk"), "{returned:?}");
    assert!(!spec.unschedulable && spec.taints.iter().all(|taint| taint.key != "only"), "{spec:?}");

    let revoke = async |identity: &Identity| {
        let name = format!("serial:{}", admin.certificate().unwrap().serial_number().unwrap());
        let mut master = cluster::revocations_client::RevocationsClient::new(connect(
            settings,
            settings.ports.api_port,
            Some(identity),
        ));
        master
            .create(cluster::CreateRevocationRequest { name, reason: "stolen".into() })
            .await
            .err()
            .map(|it| it.code())
    };
    assert_eq!(revoke(&copy_of(settings, &Holder::Scheduler)).await, Some(Code::PermissionDenied));
    // The answer may be lost with its connection.
    revoke(&admin).await;
    until_refused(settings, &admin).await;
    eventually("admin.kubeconfig has a new certificate", || async {
        let client = Client::from_channel(Config::from_kubeconfig(cluster.kubeconfig()).ok()?.channel().ok()?);
        client.get::<Node>("", &name).await.ok()
    })
    .await;
    let replaced = copy_of(settings, &Holder::Admin);
    eventually("the kubelet tells the two apart", || async {
        (is_served(&replaced).await && !is_served(&admin).await).then_some(())
    })
    .await;
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_written_secret_is_a_token_for_masters() {
    let folder = tempfile::tempdir().unwrap();
    let master = Master::create_cluster(folder.path(), "a", &[]).await;
    let admin = ProcessContext::new(master.settings.clone()).client_as(&Holder::Admin).unwrap();
    let gets_keys = async |token: &Token| {
        let token = Some(cluster::Token { id: token.id.clone(), secret: token.secret.clone() });
        let mut client = ClusterClient::new(connect(&master.settings, master.settings.ports.api_port, None));
        let answer = client.join_master(cluster::JoinMasterRequest { token }).await;
        answer.map(|answer| answer.into_inner().authorities.contains("PRIVATE KEY")).map_err(|status| status.code())
    };
    let stored = async |token: &Token| admin.get::<Secret>(NAMESPACE, &object_name(&token.id)).await.unwrap();
    let create = |kind| master.run(&["token", "create", "--for", kind]).parse::<Token>().unwrap();
    let refused = Err(Code::Unauthenticated);

    let made_up = Token::create(create("node").authority);
    admin.create(&TokenRecord::of(&made_up, MachineKind::Master, None, String::new()).to_secret()).await.unwrap();
    assert_eq!(gets_keys(&made_up).await, refused);

    let of_node = create("node");
    let mut promoted = stored(&of_node).await;
    promoted.data.insert("for".into(), b"master".to_vec());
    admin.update(&promoted).await.unwrap();
    assert_eq!(gets_keys(&of_node).await, refused);

    let real = create("master");
    assert_eq!(gets_keys(&real).await, Ok(true));
    let mut copy = stored(&real).await;
    master.run(&["token", "delete", &real.id]);
    copy.meta_mut().resource_version.clear();
    admin.create(&copy).await.unwrap();
    assert_eq!(gets_keys(&real).await, refused);
}

/// Requests the certificates of node w7, with a token or as a renewal. Returns the kubelet's and the proxy's.
async fn request_w7(
    settings: &Settings,
    token: Option<&Token>,
    present: Option<&Identity>,
    has_kubelet: bool,
) -> Result<[Identity; 2], Code> {
    let [kubelet, proxy] = [(); 2].map(|()| Request::create().unwrap());
    let mut request = tonic::Request::new(cluster::JoinNodeRequest {
        token: token.map(|token| cluster::Token { id: token.id.clone(), secret: token.secret.clone() }),
        name: "w7".into(),
        address: "127.0.0.1".into(),
        kubelet_request: kubelet.request_pem,
        proxy_request: proxy.request_pem,
        behind_nat: false,
    });
    if !has_kubelet {
        request.metadata_mut().insert("forestay-without-kubelet", "true".parse().unwrap());
    }
    let response = ClusterClient::new(connect(settings, settings.ports.api_port, present)).join_node(request).await;
    let issued = response.map_err(|status| status.code())?.into_inner();
    Ok([
        Identity::new(issued.kubelet_certificate, kubelet.key_pem),
        Identity::new(issued.proxy_certificate, proxy.key_pem),
    ])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn earlier_holder_of_a_node_name_is_listed_gains_no_group_and_is_revoked_by_a_join() {
    let directory = tempfile::tempdir().unwrap();
    let master = Master::create_cluster(directory.path(), "a", &[]).await;
    let (settings, admin) = (&master.settings, admin_client(&master.settings).await);
    let token: Token = master.run(&["token", "create"]).parse().unwrap();
    let [joined, _] = request_w7(settings, Some(&token), None, true).await.unwrap();
    let [earlier, proxy] = request_w7(settings, None, Some(&joined), false).await.unwrap();
    let listed = master.run(&["keys", "nodes"]);
    assert!(listed.contains(&token.id) && listed.contains("no Node object"), "{listed}");
    assert!(master.stay(&["doctor"]).0.contains("holds the certificates for node w7"));

    let mut node = Node::default();
    node.meta_mut().name = "w7".to_owned();
    admin.create(&node).await.unwrap();
    assert_eq!(request_w7(settings, None, Some(&earlier), true).await.err(), Some(Code::PermissionDenied));
    assert_eq!(request_w7(settings, None, Some(&earlier), false).await.err(), Some(Code::PermissionDenied));

    let [later, _] = request_w7(settings, Some(&token), None, true).await.unwrap();
    for identity in [&joined, &earlier, &proxy] {
        until_refused(settings, identity).await;
    }
    assert_eq!(request_w7(settings, None, Some(&earlier), false).await.err(), Some(Code::Unauthenticated));
    request_w7(settings, None, Some(&later), true).await.unwrap();
    admin.delete::<Node>("", "w7", DeleteOptions::default()).await.unwrap();
    until_refused(settings, &later).await;
    assert!(!master.run(&["keys", "nodes"]).contains("w7"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ca_rotation_invalidates_join_tokens_on_the_server() {
    let directory = tempfile::tempdir().unwrap();
    let master = Master::create_cluster(directory.path(), "a", &[]).await;
    let (settings, admin) = (&master.settings, admin_client(&master.settings).await);
    let create = || master.run(&["token", "create"]).parse::<Token>().unwrap();
    let rejection = async |token: &Token| request_w7(settings, Some(token), None, true).await.err();
    let record = |token: &Token| TokenRecord::of(token, MachineKind::Node, None, String::new());
    let old = create();
    let of_0_3 = Token::create(old.authority);
    admin.create(&TokenRecord { ca: None, ..record(&of_0_3) }.to_secret()).await.unwrap();
    assert_eq!(rejection(&of_0_3).await, None);

    master.run(&["keys", "rotate-authorities", "--keep-old"]);
    let new = create();
    master.run(&["keys", "rotate-authorities"]);
    let listed = master.run(&["token", "list"]);
    assert!(listed.lines().count() == 2 && listed.contains(&new.id), "{listed}");
    // As if its deletion were undone.
    admin_client(settings).await.create(&record(&old).to_secret()).await.unwrap();
    assert_eq!(rejection(&old).await, Some(Code::Unauthenticated));
    assert_eq!(rejection(&of_0_3).await, Some(Code::Unauthenticated));
    assert_eq!(rejection(&new).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_admin_role_cannot_change_settings_by_impersonation() {
    let directory = tempfile::tempdir().unwrap();
    let master = Master::create_cluster(directory.path(), "a", &[]).await;
    let (settings, admin) = (&master.settings, admin_client(&master.settings).await);
    let (output, code) =
        master.stay(&["create", "clusterrolebinding", "ann", "--clusterrole=cluster-admin", "--user=ann"]);
    assert_eq!(code, Some(0), "{output}");
    let key = KeyPair::generate().unwrap();
    let signed = certificate(&admin, &key, ("ann", "developers"), "kube-apiserver-client").await;
    let ann = connect(settings, settings.ports.api_port, Some(&Identity::new(signed, key.serialize_pem())));
    let values = [("eviction-seconds".to_owned(), "301".to_owned())].into();
    let mut request = tonic::Request::new(cluster::ChangeSettingsRequest { values });
    request.metadata_mut().insert("impersonate-user", "somebody".parse().unwrap());
    request.metadata_mut().insert("impersonate-group", "system:masters".parse().unwrap());
    let status =
        cluster::configuration_client::ConfigurationClient::new(ann).change_settings(request).await.unwrap_err();
    assert!(status.code() == Code::PermissionDenied && status.message().contains("client certificate"), "{status}");
}
