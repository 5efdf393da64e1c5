use std::{fs, path::Path, time::Duration};

use apiserver_request::{WatchSet, status_error::StatusError};
use apiserver_storage::{EncryptedStore, Store, keys, kms_testing::TestPlugin};
use futures::StreamExt;
use proto::{
    Kind,
    etcdserverpb::RangeRequest,
    k8s::{
        core::v1::{ConfigMap, Secret, ServiceAccount},
        rbac::v1::{ClusterRole, PolicyRule},
        scheduling::v1::PriorityClass,
    },
};

use super::*;

const KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

fn configuration(resources: &str, providers: &str) -> String {
    format!(
        "apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [{resources}]
  providers:
{providers}
  - identity: {{}}
"
    )
}

/// The beginning of a value as the store has it.
async fn stored(store: &MemoryStore, key: &str) -> String {
    let key = Bytes::copy_from_slice(key.as_bytes());
    let found = store.range(RangeRequest { key, ..RangeRequest::default() }).await.unwrap().kvs.remove(0).value;
    String::from_utf8_lossy(&found[..found.len().min(30)]).replace('\0', ".")
}

/// How a watch of a role ends, which has no change before.
async fn watch_end(cluster: &Cluster, name: &str, from: u64) -> StatusError {
    let resource = cluster.target::<ClusterRole>("", "").resource;
    let set = WatchSet { resource, namespace: String::new(), name: name.into(), selection: Default::default(), from };
    let mut batches = cluster.api().watch(&cluster.request(), vec![set]).await.unwrap();
    loop {
        match batches.next().await.expect("it ends with an error") {
            Ok(batch) => assert!(batch.changes.is_empty(), "{name} has a change"),
            Err(error) => return error,
        }
    }
}

/// The master's watches missed such changes, and its caches took them for deletions.
#[tokio::test(start_paused = true)]
async fn a_master_without_the_new_key_ends_watches_and_keeps_what_its_caches_have() {
    let folder = tempfile::tempdir().unwrap();
    let old = format!("  - aescbc: {{keys: [{{name: old, secret: {KEY}}}]}}");
    let new = format!("  - secretbox: {{keys: [{{name: new, secret: {KEY}}}]}}");
    let write = |file: &Path, providers: &str| fs::write(file, configuration("'*.*'", providers)).unwrap();
    let memory = MemoryStore::new();
    let master = async |file: &Path| {
        write(file, &old);
        let store = EncryptedStore::open(Arc::new(memory.clone()), file.to_owned()).unwrap();
        cluster_on(ApiOptions::default(), memory.clone(), Arc::new(store)).await
    };
    let files = [folder.path().join("late.yaml"), folder.path().join("early.yaml")];
    let (late, early) = (master(&files[0]).await, master(&files[1]).await);
    let role = |verb: &str| {
        let rule = PolicyRule {
            verbs: vec![verb.into()],
            api_groups: vec![String::new()],
            resources: vec!["pods".into()],
            ..Default::default()
        };
        ClusterRole { rules: vec![rule], ..ClusterRole::default() }
    };
    for name in ["changed", "deleted"] {
        late.create(&named("", name, role("get"))).await.unwrap();
    }
    late.create(&named("", "urgent", PriorityClass { value: 7, ..Default::default() })).await.unwrap();
    let from = late.api().watch_cache.head();

    write(&files[1], &format!("{new}\n{old}"));
    tokio::time::sleep(Duration::from_secs(10)).await;
    let mut class = early.get::<PriorityClass>("", "urgent").await.unwrap();
    class.description = "new".into();
    early.update(&class).await.unwrap();
    early.update(&named("", "changed", role("list"))).await.unwrap();
    let updated = early.update(&named("", "deleted", role("list"))).await.unwrap();
    let updated = updated.meta().resource_version.parse().unwrap();
    assert!(late.api().watch_cache.wait_for_revision(updated, Duration::from_secs(5)).await);
    let verbs = |name: &str| Some(late.api().authorizer.rules_of_role("", name)?.remove(0).verbs.remove(0));
    let description = || Some(late.api().admission.cache().get::<PriorityClass>("", "urgent")?.description.clone());
    assert_eq!([verbs("changed"), verbs("deleted")], [Some("get".into()), Some("get".into())]);
    assert_eq!(description().as_deref(), Some(""));
    assert_eq!(watch_end(&late, "changed", from).await.code(), 410);

    // A deletion is one, although the last state cannot be read.
    early.delete::<ClusterRole>("", "deleted", DeleteOptions::default()).await.unwrap();
    assert_eq!(watch_end(&late, "deleted", updated).await.code(), 410);
    assert_eq!([verbs("changed"), verbs("deleted")], [Some("get".into()), None]);

    // The key arrives.
    write(&files[0], &format!("{old}\n{new}"));
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert_eq!(verbs("changed").as_deref(), Some("list"));
    assert_eq!(description().as_deref(), Some("new"));
}

#[tokio::test(start_paused = true)]
async fn secrets_are_encrypted_in_the_store_and_written_again_with_a_new_key() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("encryption.yaml");
    fs::write(&file, configuration("secrets", &format!("  - aescbc: {{keys: [{{name: old, secret: {KEY}}}]}}")))
        .unwrap();
    let memory = MemoryStore::new();
    let store: Arc<dyn Store> = Arc::new(EncryptedStore::open(Arc::new(memory.clone()), file.clone()).unwrap());
    let cluster = cluster_on(ApiOptions::default(), memory.clone(), store).await;

    let mut secret = named("default", "s", Secret::default());
    secret.data.insert("password".into(), b"hidden".to_vec());
    let created = cluster.create(&secret).await.unwrap();
    cluster.create(&named("default", "m", ConfigMap::default())).await.unwrap();
    let place = "/registry/secrets/default/s";
    assert!(stored(&memory, place).await.starts_with("k8s:enc:aescbc:v1:old:"));
    assert!(stored(&memory, "/registry/configmaps/default/m").await.starts_with("k8s."));
    assert!(stored(&memory, keys::SIGNING_KEYS).await.starts_with("k8s:enc:aescbc:v1:old:"));
    assert_eq!(cluster.get::<Secret>("default", "s").await.unwrap(), created);
    assert_eq!(
        cluster.list::<Secret>("default", ListOptions::default()).await.unwrap(),
        std::slice::from_ref(&created)
    );

    // An update without a change writes nothing, unless the key has been replaced.
    let same = cluster.update(&created).await.unwrap();
    assert_eq!(same.meta().resource_version, created.meta().resource_version);
    let providers = format!(
        "  - secretbox: {{keys: [{{name: new, secret: {KEY}}}]}}\n  - aescbc: {{keys: [{{name: old, secret: {KEY}}}]}}"
    );
    fs::write(&file, configuration("secrets", &providers)).unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    let rewritten = cluster.update(&created).await.unwrap();
    assert_ne!(rewritten.meta().resource_version, created.meta().resource_version);
    assert!(stored(&memory, place).await.starts_with("k8s:enc:secretbox:v1:new:"));
    assert_eq!(cluster.get::<Secret>("default", "s").await.unwrap().data, secret.data);
    assert!(stored(&memory, keys::SIGNING_KEYS).await.starts_with("k8s:enc:secretbox:v1:new:"), "written by itself");

    // Without the key nobody can read it, and the error says why.
    fs::write(&file, configuration("secrets", &format!("  - aescbc: {{keys: [{{name: old, secret: {KEY}}}]}}")))
        .unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    let error = cluster.get::<Secret>("default", "s").await.unwrap_err();
    assert!(error.message().contains("was encrypted with a key that is not in"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_kms_plugin_keeps_the_key_and_may_change_it() {
    let folder = tempfile::tempdir().unwrap();
    let (file, socket) = (folder.path().join("encryption.yaml"), folder.path().join("kms.sock"));
    let kms = format!("  - kms: {{apiVersion: v2, name: vault, endpoint: 'unix://{}'}}", socket.display());
    fs::write(&file, configuration("secrets", &kms)).unwrap();
    let (plugin, memory) = (TestPlugin::start(&socket), MemoryStore::new());
    let server = async || {
        let store = EncryptedStore::open(Arc::new(memory.clone()), file.clone()).unwrap();
        cluster_on(ApiOptions::default(), memory.clone(), Arc::new(store)).await
    };
    let cluster = server().await;
    let mut secret = named("default", "s", Secret::default());
    secret.data.insert("password".into(), b"hidden".to_vec());
    let created = cluster.create(&secret).await.unwrap();
    assert!(stored(&memory, "/registry/secrets/default/s").await.starts_with("k8s:enc:kms:v2:vault:"));
    assert_eq!((cluster.get::<Secret>("default", "s").await.unwrap(), plugin.decrypted()), (created.clone(), 0));

    // Another server has the seed decrypted, once for all that was encrypted with it.
    let other = server().await;
    assert_eq!(other.get::<Secret>("default", "s").await.unwrap(), created);
    assert_eq!(plugin.decrypted(), 1);

    plugin.set_key("two");
    tokio::time::sleep(Duration::from_secs(61)).await;
    let rewritten = cluster.update(&created).await.unwrap();
    assert_ne!(rewritten.meta().resource_version, created.meta().resource_version, "the key has changed");
    let same = cluster.update(&rewritten).await.unwrap();
    assert_eq!(same.meta().resource_version, rewritten.meta().resource_version);

    plugin.fail("sealed");
    tokio::time::sleep(Duration::from_secs(241)).await;
    let error = cluster.create(&named("default", "late", Secret::default())).await.unwrap_err();
    assert!(error.message().contains("the KMS plugin \"vault\" cannot encrypt: the plugin reports: sealed"), "{error}");
    assert_eq!(cluster.get::<Secret>("default", "s").await.unwrap().data, secret.data, "reads go on");
    let health = cluster.api().objects.store().plugin_health();
    assert_eq!(health.unwrap().unwrap_err().to_string(), "vault: the plugin reports: sealed");
    let metrics = cluster.api().objects.store().metrics_text().await;
    assert!(metrics.contains("method_name=\"/v2.KeyManagementService/Status\""), "{metrics}");
}

#[tokio::test(start_paused = true)]
async fn server_starts_without_an_undecryptable_account_and_names_its_watch_set() {
    let folder = tempfile::tempdir().unwrap();
    let (file, memory) = (folder.path().join("encryption.yaml"), MemoryStore::new());
    let use_key = |name: &str| {
        let provider = format!("  - aescbc: {{keys: [{{name: {name}, secret: {KEY}}}]}}");
        fs::write(&file, configuration("serviceaccounts", &provider)).unwrap();
    };
    let server = async |key: &str| {
        use_key(key);
        let store = EncryptedStore::open(Arc::new(memory.clone()), file.clone()).unwrap();
        cluster_on(ApiOptions::default(), memory.clone(), Arc::new(store)).await
    };
    server("lost").await.create(&named("default", "reader", ServiceAccount::default())).await.unwrap();

    let cluster = server("other").await;
    cluster.create(&named("default", "m", ConfigMap::default())).await.unwrap();
    let is_cached = || cluster.api().admission.cache().get::<ServiceAccount>("default", "reader").is_some();
    assert!(!is_cached());
    let set = |resource| WatchSet {
        resource,
        namespace: String::new(),
        name: String::new(),
        selection: Default::default(),
        from: 0,
    };
    let sets =
        vec![set(cluster.target::<Secret>("", "").resource), set(cluster.target::<ServiceAccount>("", "").resource)];
    let mut batches = cluster.api().watch(&cluster.request(), sets).await.unwrap();
    let Some(Err(error)) = batches.next().await else { panic!("the watch did not fail") };
    let cause = error.into_grpc_status().details.unwrap().causes.remove(0);
    assert_eq!((&*cause.reason, &*cause.message), ("UnreadableWatchSet", "1"));

    use_key("lost");
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert!(is_cached() && cluster.api().skipped.keys().is_empty());
}
