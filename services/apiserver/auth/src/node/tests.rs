use apiserver_request::testing::from_yaml;
use expect_test::expect;
use objects::selector::{Fields, Labels};
use proto::{
    Resource,
    codec::schema,
    k8s::core::v1::{PersistentVolume, Pod},
};

use super::*;

/// A graph of these objects.
fn graph(pods: &[&str], volumes: &[&str]) -> NodeGraph {
    let graph = NodeGraph::default();
    for pod in pods {
        put(&graph, &from_yaml::<Pod>(pod));
    }
    for volume in volumes {
        put(&graph, &from_yaml::<PersistentVolume>(volume));
    }
    graph
}

fn put<K: Resource>(graph: &NodeGraph, object: &K) {
    let (info, meta) = (schema().resource(K::GROUP, K::PLURAL).unwrap(), object.meta());
    graph.set(info, &meta.namespace, &meta.name, Some(&object.encode_to_vec()));
}

fn cluster() -> NodeGraph {
    graph(
        &[
            "
            metadata: {namespace: shop, name: web}
            spec:
              nodeName: n1
              serviceAccountName: robot
              containers: [{name: c, envFrom: [{secretRef: {name: password}}, {configMapRef: {name: settings}}]}]
              volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
            ",
            "
            metadata: {namespace: shop, name: db}
            spec: {nodeName: n2, containers: [{name: c, envFrom: [{secretRef: {name: other}}]}]}
            ",
            "
            metadata: {namespace: shop, name: mirror, annotations: {kubernetes.io/config.mirror: x}}
            spec: {nodeName: n1, containers: [{name: c, envFrom: [{secretRef: {name: other}}]}]}
            ",
        ],
        &["
          metadata: {name: volume}
          spec:
            claimRef: {namespace: shop, name: data}
            csi: {driver: d, volumeHandle: v, nodeStageSecretRef: {namespace: storage, name: key}}
          "],
    )
}

/// Decides requests of node n1, one per line: `VERB RESOURCE[/SUBRESOURCE] NAMESPACE/NAME [SELECTOR]`.
fn check(graph: &NodeGraph, requests: &str, expected: expect_test::Expect) {
    let mut answers = String::new();
    for line in requests.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (resource, subresource) = words[1].split_once('/').unwrap_or((words[1], ""));
        let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
        let (namespace, name) = words[2].split_once('/').unwrap();
        let selector = words.get(3).copied().unwrap_or_default();
        let (fields, labels) = if resource == "persistentvolumes" { ("", selector) } else { (selector, "") };
        let (fields, labels) = (Fields::parse(fields).unwrap(), Labels::parse(labels).unwrap());
        let request = Attributes {
            verb: words[0],
            group,
            version: "v1",
            resource,
            subresource,
            namespace,
            name,
            fields: Some(&fields),
            labels: Some(&labels),
        };
        let answer = match authorize(graph, "n1", &request) {
            Ok(Decision::Allow) => "yes".to_owned(),
            Ok(Decision::AllowOnNode(node)) => format!("if it is on {node}"),
            Err(why) if why.is_empty() => "no".to_owned(),
            Err(why) => format!("no: {why}"),
        };
        answers.push_str(&format!("{line}: {answer}\n"));
    }
    expected.assert_eq(&answers);
}

#[test]
fn a_node_reads_only_what_its_own_pods_use() {
    check(
        &cluster(),
        "
        get secrets shop/password
        watch secrets shop/password
        get secrets shop/other
        list secrets shop/
        update secrets shop/password
        get secrets storage/key
        get configmaps shop/settings
        get configmaps default/settings
        get persistentvolumeclaims shop/data
        update persistentvolumeclaims/status shop/data
        get persistentvolumes /volume
        list persistentvolumes / forestay.dev/node=n1
        list persistentvolumes / forestay.dev/node=n2
        create serviceaccounts/token shop/robot
        create serviceaccounts/token shop/default
        ",
        expect![[r#"
            get secrets shop/password: yes
            watch secrets shop/password: yes
            get secrets shop/other: no: no relationship found between node 'n1' and this object
            list secrets shop/: no: No Object name found
            update secrets shop/password: no: can only read resources of this type
            get secrets storage/key: yes
            get configmaps shop/settings: yes
            get configmaps default/settings: no: no relationship found between node 'n1' and this object
            get persistentvolumeclaims shop/data: yes
            update persistentvolumeclaims/status shop/data: yes
            get persistentvolumes /volume: yes
            list persistentvolumes / forestay.dev/node=n1: yes
            list persistentvolumes / forestay.dev/node=n2: no: can only get individual resources of this type
            create serviceaccounts/token shop/robot: yes
            create serviceaccounts/token shop/default: no: no relationship found between node 'n1' and this object
        "#]],
    );
}

#[test]
fn a_node_writes_only_its_own_objects() {
    check(
        &cluster(),
        "
        get pods shop/web
        update pods/status shop/web
        list pods / spec.nodeName=n1
        list pods / spec.nodeName=n2
        list pods /
        create pods/eviction shop/web
        create pods/eviction shop/db
        create pods/binding shop/web
        create nodes /
        patch nodes/status /n1
        patch nodes/status /n2
        delete nodes /n1
        get nodes /n1
        update leases.coordination.k8s.io kube-node-lease/n1
        update leases.coordination.k8s.io kube-node-lease/n2
        update leases.coordination.k8s.io kube-system/n1
        update csinodes.storage.k8s.io /n2
        create events shop/
        list services /
        list deployments.apps /
        ",
        expect![[r#"
            get pods shop/web: if it is on n1
            update pods/status shop/web: if it is on n1
            list pods / spec.nodeName=n1: yes
            list pods / spec.nodeName=n2: no: can only list/watch pods with spec.nodeName field selector
            list pods /: no: can only list/watch pods with spec.nodeName field selector
            create pods/eviction shop/web: yes
            create pods/eviction shop/db: no: node n1 can only evict pods with spec.nodeName set to itself
            create pods/binding shop/web: no
            create nodes /: yes
            patch nodes/status /n1: yes
            patch nodes/status /n2: no: node "n1" is not allowed to modify node "n2"
            delete nodes /n1: no
            get nodes /n1: yes
            update leases.coordination.k8s.io kube-node-lease/n1: yes
            update leases.coordination.k8s.io kube-node-lease/n2: no: can only access node lease with the same name as the requesting node
            update leases.coordination.k8s.io kube-system/n1: no: can only access leases in the "kube-node-lease" system namespace
            update csinodes.storage.k8s.io /n2: no: can only access CSINode with the same name as the requesting node
            create events shop/: yes
            list services /: yes
            list deployments.apps /: no
        "#]],
    );
}

#[test]
fn a_node_updates_only_volumes_whose_folders_it_has() {
    let local = |name: &str, node: &str| {
        format!(
            "
            metadata:
              name: {name}
              labels: {{forestay.dev/node: {node}}}
              annotations: {{pv.kubernetes.io/provisioned-by: forestay.dev/local-folder}}
            "
        )
    };
    check(
        &graph(&[], &[&local("own", "n1"), &local("other", "n2"), "metadata: {name: remote}"]),
        "
        update persistentvolumes /own
        update persistentvolumes /other
        update persistentvolumes /remote
        update persistentvolumes /gone
        update persistentvolumes/status /own
        patch persistentvolumes /own
        delete persistentvolumes /own
        ",
        expect![[r#"
            update persistentvolumes /own: yes
            update persistentvolumes /other: no: no relationship found between node 'n1' and this object
            update persistentvolumes /remote: no: no relationship found between node 'n1' and this object
            update persistentvolumes /gone: yes
            update persistentvolumes/status /own: no: can only get individual resources of this type
            patch persistentvolumes /own: no: can only get individual resources of this type
            delete persistentvolumes /own: no: can only get individual resources of this type
        "#]],
    );
}

#[test]
fn access_ends_with_the_last_pod_that_needs_it() {
    let graph = cluster();
    let (pods, volumes) = (schema().resource("", "pods").unwrap(), schema().resource("", "persistentvolumes").unwrap());
    let reads = |namespace, name| graph.uses("n1", UsedKind::Secret, namespace, name);
    let mut second: Pod = from_yaml("{metadata: {namespace: shop, name: second}, spec: {nodeName: n1}}");
    second.spec.get_or_insert_default().image_pull_secrets =
        vec![proto::k8s::core::v1::LocalObjectReference { name: "password".into() }];
    put(&graph, &second);
    graph.set(pods, "shop", "web", None);
    assert!(reads("shop", "password"), "the second pod uses it");
    assert!(!reads("storage", "key"), "no pod uses the volume");
    graph.set(pods, "shop", "second", None);
    graph.set(pods, "shop", "db", None);
    graph.set(volumes, "", "volume", None);
    assert!(!reads("shop", "password"));
    assert!(graph.is_empty());
}
