//! StorageVersionMigrations, judged by the bytes in the store.

use std::{collections::BTreeMap, fs, time::Duration};

use api_client::{Client, DynamicObject, PatchKind, Selection, target_of};
use apiserver::storage::{EtcdStore, Store};
use forestay::{role::ProcessContext, up};
use forestay_config::{roles::Role, settings::Settings};
use forestay_pki::certificates::Holder;
use futures::future::join_all;
use model::condition;
use process_runtime::{
    shutdown::Shutdown,
    tls::{self, ClientTls},
};
use prost::Message;
use proto::{
    Kind, codec,
    etcdserverpb::RangeRequest,
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        core::v1::Secret,
        meta::v1::GroupResource,
        storagemigration::v1beta1::{StorageVersionMigration, StorageVersionMigrationSpec},
    },
    mvccpb::KeyValue,
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tests::{
    cluster::{admin_client, fake_node_settings},
    eventually, eventually_within,
};
use tokio::task::JoinHandle;

/// Timeout for hundreds of writes on a busy machine.
const LONG: Duration = Duration::from_secs(240);

/// Store, API server and controllers in this process. Unlike that of `up`, this store has a port.
struct Cluster {
    settings: Settings,
    client: Client,
    roles: Vec<(Shutdown, JoinHandle<anyhow::Result<()>>)>,
    _folder: TempDir,
}

impl Cluster {
    async fn start(flags: &[&str]) -> Self {
        process_runtime::telemetry::init(0);
        let folder = tempfile::tempdir().unwrap();
        let mut settings = fake_node_settings(folder.path(), flags);
        up::init(&settings).unwrap();
        settings.store = vec![format!("https://127.0.0.1:{}", settings.ports.store_port)];
        let start = |role: Role| {
            let (context, shutdown) = (ProcessContext::new(settings.clone()), Shutdown::new());
            (shutdown.clone(), tokio::spawn(async move { context.run(&role, shutdown).await }))
        };
        let roles = Vec::from([Role::RaftStore, Role::Apiserver, Role::Controllers].map(start));
        let client = admin_client(&settings).await;
        Self { settings, client, roles, _folder: folder }
    }

    async fn stop(mut self) -> anyhow::Result<()> {
        while let Some((shutdown, running)) = self.roles.pop() {
            shutdown.trigger();
            running.await??;
        }
        Ok(())
    }
}

/// The values below a prefix, as the store holds them.
async fn stored(cluster: &Cluster, prefix: &str) -> Vec<KeyValue> {
    let certificates = ProcessContext::new(cluster.settings.clone()).certificates();
    let identity = Some(certificates.identity(&Holder::StoreClient).unwrap());
    let tls = ClientTls { ca_pem: certificates.store_ca().unwrap(), identity };
    let store = EtcdStore::new([tls::channel(&cluster.settings.store, &tls).unwrap()]);
    let (key, range_end) = (prefix.to_owned().into(), format!("{prefix}~").into());
    store.range(RangeRequest { key, range_end, ..RangeRequest::default() }).await.unwrap().kvs
}

/// How many of the values have this text in them.
fn count(pairs: &[KeyValue], text: &str) -> usize {
    pairs.iter().filter(|pair| String::from_utf8_lossy(&pair.value).contains(text)).count()
}

async fn migrate(client: &Client, name: &str, group: &str, resource: &str) {
    let resource = Some(GroupResource { group: group.into(), resource: resource.into() });
    let mut migration =
        StorageVersionMigration { spec: Some(StorageVersionMigrationSpec { resource }), ..Default::default() };
    migration.meta_mut().name = name.into();
    client.create(&migration).await.unwrap();
    eventually_within(LONG, &format!("the migration {name} succeeds"), || async {
        let conditions = client.get::<StorageVersionMigration>("", name).await.unwrap().status?.conditions;
        assert!(!condition::is_true(&conditions, "Failed"), "{conditions:?}");
        condition::is_true(&conditions, "Succeeded").then_some(())
    })
    .await;
}

fn decoded<K: Kind>(object: &Value) -> K {
    let raw = codec::value_to_proto(codec::schema().message(K::MESSAGE).unwrap(), object).unwrap().bytes;
    <K as Message>::decode(&raw[..]).unwrap()
}

fn encryption(keys: &[&str]) -> String {
    let keys: Vec<Value> =
        keys.iter().map(|name| json!({"name": name, "secret": format!("{name}{}=", "A".repeat(40))})).collect();
    let resources = json!([{"resources": ["secrets"], "providers": [{"aesgcm": {"keys": keys}}]}]);
    json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources})
        .to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_migration_stores_all_secrets_with_the_new_key_and_changes_nothing_else() {
    // More than a page.
    const SECRETS: usize = 210;
    const PREFIX: &str = "/registry/secrets/default/";
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("encryption.yaml");
    fs::write(&file, encryption(&["old"])).unwrap();
    let cluster = Cluster::start(&[&format!("--encryption-provider-config={}", file.display())]).await;
    let client = &cluster.client;
    let secret = |name: String| -> Secret {
        decoded(&json!({"metadata": {"namespace": "default", "name": name}, "data": {"a": "Yg=="}}))
    };
    let secrets: Vec<Secret> = (0..SECRETS).map(|at| secret(format!("s{at}"))).collect();
    for some in secrets.chunks(16) {
        let created = join_all(some.iter().map(|secret| client.create(secret))).await;
        assert!(created.iter().all(Result::is_ok), "{created:?}");
    }
    let contents = || async {
        let (secrets, _) = client.list::<Secret>("default", Selection::default()).await.unwrap();
        let without_revision = |mut secret: Secret| {
            secret.meta_mut().resource_version.clear();
            (secret.meta().name.clone(), secret)
        };
        secrets.into_iter().map(without_revision).collect::<BTreeMap<_, _>>()
    };
    let before = contents().await;

    fs::write(&file, encryption(&["new", "old"])).unwrap();
    eventually("the server writes with the new key", || async {
        client.patch::<Secret>("default", "s0", "", PatchKind::Merge, b"{}").await.unwrap();
        (count(&stored(&cluster, PREFIX).await, "k8s:enc:aesgcm:v1:new:") == 1).then_some(())
    })
    .await;
    migrate(client, "first", "", "secrets").await;
    let migrated = stored(&cluster, PREFIX).await;
    assert_eq!((migrated.len(), count(&migrated, "k8s:enc:aesgcm:v1:new:")), (SECRETS, SECRETS));
    assert!(contents().await == before);
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_migration_a_former_storage_version_can_be_removed() {
    const NAME: &str = "gadgets.example.com";
    const PREFIX: &str = "/registry/example.com/gadgets/";
    let cluster = Cluster::start(&[]).await;
    let client = &cluster.client;
    let version = |name: &str, storage: bool| {
        let schema = json!({"type": "object", "properties": {"size": {"type": "integer"}}});
        json!({"name": name, "served": true, "storage": storage, "schema": {"openAPIV3Schema": schema}})
    };
    let definition: CustomResourceDefinition = decoded(&json!({
        "metadata": {"name": NAME},
        "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"plural": "gadgets", "kind": "Gadget"},
            "versions": [version("v1", true)],
        },
    }));
    client.create(&definition).await.unwrap();
    let gadgets = eventually("gadgets are served", || async {
        client.resources().await.unwrap().into_iter().find(|resource| resource.plural == "gadgets")
    })
    .await;
    for name in ["a", "b"] {
        let mut gadget = DynamicObject::new(&gadgets, "default", name);
        gadget.fields.insert("size".into(), json!(3));
        client.create_object(target_of(&gadgets, "default", name), gadget.to_object().unwrap()).await.unwrap();
    }
    let set_versions = |versions: Value| async move {
        let patch = json!({"spec": {"versions": versions}}).to_string();
        client.patch::<CustomResourceDefinition>("", NAME, "", PatchKind::Merge, patch.as_bytes()).await
    };
    set_versions(json!([version("v1", false), version("v2", true)])).await.unwrap();
    assert!(set_versions(json!([version("v2", true)])).await.unwrap_err().is_invalid());
    // Field managers name the version that they wrote, so only the envelope tells the stored one.
    let is_in = |pair: &KeyValue, version: &str| String::from_utf8_lossy(&pair.value[..24]).contains(version);
    assert!(stored(&cluster, PREFIX).await.iter().all(|pair| is_in(pair, "example.com/v1")));

    migrate(client, "gadgets", "example.com", "gadgets").await;
    let migrated = stored(&cluster, PREFIX).await;
    assert!(migrated.iter().all(|pair| is_in(pair, "example.com/v2")), "{migrated:?}");
    assert_eq!(count(&migrated, r#""size":3"#), 2);
    migrate(client, "again", "example.com", "gadgets").await;
    assert_eq!(stored(&cluster, PREFIX).await, migrated, "what is up to date is not written");
    let status = set_versions(json!([version("v2", true)])).await.unwrap().status.unwrap();
    assert_eq!(status.stored_versions, ["v2"]);
    assert_eq!(condition::find(&status.conditions, "StorageMigrating").unwrap().reason, "MigrationSucceeded");
    cluster.stop().await.unwrap();
}
