//! The certificates of a cluster: two certificate authorities (CAs), created at the first start, and a certificate
//! for each role.
//!
//! The cluster CA signs for users, nodes and components. The store CA signs for the store and its clients only, so a
//! node's certificate gives no access to the store.

use std::{collections::BTreeMap, fs, net::IpAddr, path::PathBuf, time::Duration};

use apiserver_auth::revocation::{NODE_GROUP, NODE_USER};
use files::Durability;
use jiff::Timestamp;
use process_runtime::{
    ports_and_paths::Directories,
    tls::{Ca, Fingerprint, Identity, KUBELET_CLIENT, Subject, Usage, fingerprints, write_private},
};

use crate::{
    error::{Error, Result, cannot, failed, require},
    keyring::{self, Authority, Keyring},
};

/// The group of kubelets.
pub const NODES: &str = "system:nodes";
/// The group of nodes that run a proxy only. It may renew its certificates, and nothing else.
const NODES_WITHOUT_KUBELET: &str = "forestay:nodes-without-kubelet";
/// With the cluster domain. The names after it in the API's certificate come from flags.
const LAST_BUILT_IN_NAME: &str = "kubernetes.default.svc.";
const PROXY_USER: &str = "system:kube-proxy";
/// The holders on a master that are clients of the API, but for nodes.
const CLIENTS: [Holder; 4] = [Holder::Admin, Holder::Scheduler, Holder::Controllers, Holder::Proxy];
/// The administrator's certificate is copied to other machines, where nothing renews it.
const ADMIN_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);

/// The files of both CAs, which make a machine a master. Keys come first, as in [`Ca::load_or_create`].
const AUTHORITIES: [&str; 4] = ["ca.key", "ca.crt", "store-ca.key", "store-ca.crt"];
/// On a node: the authorities that it has trusted before. Its flags may still have a token of one.
const FORMER_AUTHORITIES: &str = "former-ca.crt";
const HOW_TO_MAKE: &str = "a certificate is missing: on a master, run `forestay init`; on a node, join a cluster";
const END_OF_CERTIFICATE: &str = "-----END CERTIFICATE-----";
const BUNDLE_HEAD: &str = "forestay master bundle 1";
const BUNDLE_FILE: &str = "file: ";

/// The holder of a certificate. Each has a certificate and a key file in the certificate directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// The cluster administrator, in the kubeconfig.
    Admin,
    /// The API server's server certificate.
    ApiServer,
    /// The API server as client of kubelets. The API refuses this certificate.
    ApiServerClient,
    Scheduler,
    Controllers,
    Proxy,
    /// A kubelet, as client of the API server and as server for it.
    Node(String),
    /// The store's server certificate.
    Store,
    /// The API server as client of the store.
    StoreClient,
}

impl Holder {
    fn file(&self) -> String {
        match self {
            Self::Admin => "admin".to_owned(),
            Self::ApiServer => "apiserver".to_owned(),
            Self::ApiServerClient => "apiserver-client".to_owned(),
            Self::Scheduler => "scheduler".to_owned(),
            Self::Controllers => "controllers".to_owned(),
            Self::Proxy => "proxy".to_owned(),
            Self::Node(name) => format!("node-{name}"),
            Self::Store => "store".to_owned(),
            Self::StoreClient => "store-client".to_owned(),
        }
    }

    /// How long its certificate is valid, where that of roles is for `of_roles`.
    pub fn lifetime(&self, of_roles: Duration) -> Duration {
        if *self == Self::Admin { ADMIN_LIFETIME } else { of_roles }
    }

    /// All holders of a master that runs these nodes. The API server's certificate decides when to renew, so it comes last: an
    /// interrupted renewal is repeated.
    pub(crate) fn all(nodes: &[String]) -> impl Iterator<Item = Self> {
        let others = CLIENTS.into_iter().chain([Self::ApiServerClient, Self::Store, Self::StoreClient]);
        others.chain(nodes.iter().cloned().map(Self::Node)).chain([Self::ApiServer])
    }

    pub fn subject(&self, servers: &ServerNames) -> Subject {
        match self {
            Self::Admin => Subject::client("kubernetes-admin", &["system:masters"]),
            Self::ApiServer => Subject::server("kube-apiserver", servers.api()),
            Self::ApiServerClient => Subject::client(KUBELET_CLIENT, &["system:masters"]),
            Self::Scheduler => both("system:kube-scheduler", &[], servers.local()),
            Self::Controllers => both("system:kube-controller-manager", &[], servers.local()),
            Self::Proxy => both(PROXY_USER, &[], servers.local()),
            // Kubelets are reached by address only. A host name in the certificate could be used to impersonate
            // another machine.
            Self::Node(name) => both(&format!("{NODE_USER}{name}"), &[NODES], servers.local()),
            Self::Store => both("raft-store", &[], servers.local()),
            Self::StoreClient => Subject::client("system:apiserver", &[]),
        }
    }

    /// The authority that signs its certificate, and the certificates that are sent after that one.
    fn issuer<'a>(&self, keyring: &'a Keyring) -> (&'a Authority, String) {
        let (api, cluster, store) = (keyring.api_authority(), &keyring.cluster.signer, &keyring.store.signer);
        match self {
            // With the roots: machines that join know only the fingerprint of one.
            Self::ApiServer => (api, api.intermediates() + &keyring.cluster.trusted_pem()),
            Self::ApiServerClient => (cluster, cluster.intermediates()),
            Self::Store | Self::StoreClient => (store, store.intermediates()),
            _ => (cluster, String::new()),
        }
    }

    fn is_store_identity(&self) -> bool {
        matches!(self, Self::Store | Self::StoreClient)
    }
}

fn both(common_name: &str, organizations: &[&str], names: Vec<String>) -> Subject {
    Subject { names, usage: Usage::Both, ..Subject::client(common_name, organizations) }
}

/// The subjects of a joined node's kubelet and proxy. They name its address alone, so that it cannot answer as another
/// machine or on a loopback address, and both name the node, so that they are revoked with it.
pub fn node_subjects(node: &str, host: &str, has_kubelet: bool) -> [Subject; 2] {
    let group = if has_kubelet { NODES } else { NODES_WITHOUT_KUBELET };
    [
        both(&format!("{NODE_USER}{node}"), &[group], vec![host.to_owned()]),
        both(PROXY_USER, &[format!("{NODE_GROUP}{node}").as_str()], vec![host.to_owned()]),
    ]
}

/// The names and addresses that the certificates of this machine's servers contain (subject alternative names).
#[derive(Clone, Debug)]
pub struct ServerNames {
    pub host: String,
    pub addresses: Vec<IpAddr>,
    /// The first address of the Service range, which is that of the `default/kubernetes` Service.
    pub service: IpAddr,
    /// The cluster domain: "cluster.local".
    pub domain: String,
    /// Further names and addresses of the API alone, from flags.
    pub additional: Vec<String>,
}

impl ServerNames {
    fn local(&self) -> Vec<String> {
        let mut names = vec!["localhost".to_owned(), self.host.clone()];
        names.extend(self.addresses.iter().map(IpAddr::to_string));
        names
    }

    fn api(&self) -> Vec<String> {
        let mut names = self.local();
        names.push(self.service.to_string());
        names.extend(["kubernetes", "kubernetes.default", "kubernetes.default.svc"].map(str::to_owned));
        names.push(format!("{LAST_BUILT_IN_NAME}{}", self.domain));
        names.extend(self.additional.iter().cloned());
        names
    }

    /// Whether a certificate contains all addresses by which other machines may connect. Link-local ones are for this
    /// machine's pods.
    pub fn are_covered_by(&self, identity: &Identity) -> bool {
        self.reachable().all(|address| identity.is_valid_for(&address.to_string()))
    }

    fn reachable(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().copied().filter(|it| !matches!(it, IpAddr::V4(address) if address.is_link_local()))
    }
}

/// The certificate directory.
#[derive(Clone, Debug)]
pub struct Certificates {
    pub(crate) folder: PathBuf,
}

impl Certificates {
    pub fn of(directories: &Directories) -> Self {
        Self { folder: directories.pki() }
    }

    /// Like [`Certificates::issue_all`], but keeps the present certificates if all of them still fit. So a start under a wrong
    /// clock does not replace good ones with some that are not valid under the right one.
    ///
    /// # Errors
    /// As [`Certificates::issue_all`].
    pub fn keep_or_issue_all(&self, servers: &ServerNames, nodes: &[String], lifetime: Duration) -> Result<()> {
        if self.folder.join(keyring::FILE).exists() {
            let _lock = keyring::lock(&self.folder)?;
            Keyring::load_or_create(&self.folder)?;
        }
        if self.fit(servers, nodes, lifetime, Timestamp::now()) {
            return Ok(());
        }
        // The first certificates replace nothing, and the next start issues them again if a power failure has damaged one.
        let is_first = !self.path(&Holder::ApiServer, "crt").exists();
        self.issue_with(servers, nodes, lifetime, if is_first { Durability::Unsynced } else { Durability::Durable })
    }

    fn fit(&self, servers: &ServerNames, nodes: &[String], lifetime: Duration, now: Timestamp) -> bool {
        let Ok(keyring) = self.keyring() else { return false };
        if self.additional_names() != servers.additional {
            return false;
        }
        let servers = ServerNames { addresses: servers.reachable().collect(), ..servers.clone() };
        Holder::all(nodes).all(|holder| {
            let mut subject = holder.subject(&servers);
            if !matches!(holder, Holder::ApiServer | Holder::Store) {
                // They are reached by address, and processes that share the directory differ in their host names.
                subject.names.retain(|name| *name != servers.host);
            }
            let (authority, chain) = holder.issuer(&keyring);
            self.identity(&holder).is_ok_and(|own| {
                authority.open().is_ok_and(|authority| authority.has_issued(&own, &subject, holder.lifetime(lifetime)))
                    && own.cert_pem.split_once(END_OF_CERTIFICATE).is_some_and(|(_, sent)| sent.trim() == chain.trim())
                    && self.read(self.path(&holder, "key")).is_ok_and(|key| key.contains("-----END"))
                    && own.validity().is_ok_and(|validity| !validity.is_due(now))
            })
        })
    }

    /// The [`ServerNames::additional`] that the API's certificate was issued with.
    pub fn additional_names(&self) -> Vec<String> {
        let names = self.identity(&Holder::ApiServer).ok().and_then(|own| own.certificate().ok()?.names());
        names.into_iter().flatten().skip_while(|name| !name.starts_with(LAST_BUILT_IN_NAME)).skip(1).collect()
    }

    /// When the first of these certificates needs renewal; `None` if one is missing or due at `now`.
    pub(crate) fn next_renewal(&self, holders: &[Holder], now: Timestamp) -> Option<Timestamp> {
        holders.iter().try_fold(Timestamp::MAX, |first, holder| {
            let validity = self.identity(holder).ok()?.validity().ok()?;
            (!validity.is_due(now)).then(|| first.min(validity.renewal()))
        })
    }

    /// The holders of this master that are clients of the API, with the nodes that it has certificates for.
    ///
    /// # Errors
    /// Where the directory cannot be read.
    pub fn clients(&self) -> Result<Vec<Holder>> {
        let files = fs::read_dir(&self.folder).map_err(cannot("read", &self.folder))?;
        let names = files.filter_map(|file| file.ok()?.file_name().into_string().ok());
        let nodes = names.filter_map(|name| Some(name.strip_prefix("node-")?.strip_suffix(".crt")?.to_owned()));
        Ok(CLIENTS.into_iter().chain(nodes.map(Holder::Node)).collect())
    }

    /// Creates missing CAs, and issues the certificates of all roles of a machine.
    ///
    /// # Errors
    /// Where the directory cannot be read or written.
    pub fn issue_all(&self, servers: &ServerNames, nodes: &[String], lifetime: Duration) -> Result<()> {
        self.issue_with(servers, nodes, lifetime, Durability::Durable)
    }

    fn issue_with(
        &self,
        servers: &ServerNames,
        nodes: &[String],
        lifetime: Duration,
        durability: Durability,
    ) -> Result<()> {
        let _lock = keyring::lock(&self.folder)?;
        let keyring = Keyring::load_or_create(&self.folder)?;
        for holder in Holder::all(nodes) {
            let (authority, chain) = holder.issuer(&keyring);
            let mut identity = authority.open()?.issue(&holder.subject(servers), holder.lifetime(lifetime))?;
            identity.cert_pem.push_str(&chain);
            self.write_with(&holder, &identity.cert_pem, &identity.key_pem, durability)?;
        }
        Ok(())
    }

    /// Writes a certificate and its key. The certificate file contains the key too, so that both change atomically.
    ///
    /// # Errors
    /// Where the directory cannot be written.
    pub fn write_identity(&self, holder: &Holder, cert_pem: &str, key_pem: &str) -> Result<()> {
        self.write_with(holder, cert_pem, key_pem, Durability::Durable)
    }

    fn write_with(&self, holder: &Holder, cert_pem: &str, key_pem: &str, durability: Durability) -> Result<()> {
        for (extension, text) in [("key", key_pem.to_owned()), ("crt", format!("{}\n{key_pem}", cert_pem.trim_end()))] {
            let path = self.path(holder, extension);
            files::write(&path, text, 0o600, durability).map_err(cannot("write", &path))?;
        }
        Ok(())
    }

    /// Writes the cluster CA's certificate, without its key.
    ///
    /// # Errors
    /// As [`Certificates::write_identity`].
    pub fn write_cluster_ca(&self, cert_pem: &str) -> Result<()> {
        fs::create_dir_all(&self.folder).map_err(cannot("create", &self.folder))?;
        match self.cluster_ca() {
            Ok(present) if present == cert_pem => return Ok(()),
            Ok(present) => {
                write_private(&self.folder.join(FORMER_AUTHORITIES), &(self.former_authorities() + &present))?
            }
            Err(_) => {}
        }
        Ok(write_private(&self.folder.join("ca.crt"), cert_pem)?)
    }

    fn former_authorities(&self) -> String {
        fs::read_to_string(self.folder.join(FORMER_AUTHORITIES)).unwrap_or_default()
    }

    /// Whether this is the cluster's authority, or was before a rotation.
    pub fn has_trusted(&self, authority: &Fingerprint) -> Result<bool> {
        let dropped = self.keyring().map(|keyring| keyring.cluster.dropped.concat()).unwrap_or_default();
        Ok(fingerprints(&[dropped, self.former_authorities(), self.cluster_ca()?].concat())?.contains(authority))
    }

    /// # Errors
    /// Where this machine is no master.
    pub fn keyring(&self) -> Result<Keyring> {
        Keyring::load(&self.folder)
    }

    /// The private key of the cluster CA, in PEM format.
    ///
    /// # Errors
    /// Where it is missing: this machine is no master.
    pub fn cluster_key(&self) -> Result<String> {
        let path = self.folder.join("ca.key");
        fs::read_to_string(&path)
            .map_err(failed(format!("cannot read {} (only masters have the CA keys)", path.display())))
    }

    /// The CAs with their keys, and the keys of Secrets, as one text: what a machine needs to become a master of this cluster.
    ///
    /// # Errors
    /// Where one is missing: this machine is no master.
    pub fn export_bundle(&self) -> Result<String> {
        let mut bundle = format!("{BUNDLE_HEAD}\n");
        for (name, text) in self.keyring()?.files() {
            bundle.push_str(&format!("{BUNDLE_FILE}{name}\n{}\n", text.trim_end()));
        }
        Ok(bundle)
    }

    /// Writes the CAs of a bundle. Existing ones must be identical.
    ///
    /// # Errors
    /// Where the text is no bundle, or this machine belongs to another cluster.
    pub fn import_bundle(&self, bundle: &str) -> Result<()> {
        let (files, sent) = (parse_bundle(bundle)?, keyring_in(bundle)?);
        for (name, text) in files.iter().filter(|(name, _)| *name != keyring::FILE) {
            let path = self.folder.join(name);
            let present = fs::read_to_string(&path).ok();
            require(present.is_none_or(|present| present == *text), Error::OtherCluster(path))?;
        }
        let _lock = keyring::lock(&self.folder)?;
        // The later one has all keys of the other.
        if let Some(latest) = Keyring::saved(&self.folder)?.into_iter().chain(sent).max_by_key(|one| one.generation) {
            return latest.save(&self.folder);
        }
        for (name, text) in &files {
            write_private(&self.folder.join(name), text)?;
        }
        Ok(())
    }

    /// Copies the certificates of a node on this machine to the node's own directory, without any CA key.
    ///
    /// # Errors
    /// Where a certificate is missing, or the directory cannot be written.
    pub fn copy_to_node(&self, node: &str, other: &Self) -> Result<()> {
        let _lock = keyring::lock(&self.folder)?;
        other.write_cluster_ca(&self.cluster_ca()?)?;
        for holder in [Holder::Node(node.to_owned()), Holder::Proxy] {
            let identity = self.identity(&holder)?;
            other.write_identity(&holder, &identity.cert_pem, &identity.key_pem)?;
        }
        Ok(())
    }

    /// A certificate with its key, as written by [`Certificates::issue_all`].
    ///
    /// # Errors
    /// Where it is missing or unreadable; says how to create it.
    pub fn identity(&self, holder: &Holder) -> Result<Identity> {
        let identity =
            Identity::read(&self.path(holder, "crt"), &self.path(holder, "key")).map_err(failed(HOW_TO_MAKE))?;
        Ok(identity.with_trust_file(&self.folder.join(if holder.is_store_identity() {
            "store-ca.crt"
        } else {
            "ca.crt"
        })))
    }

    /// The CA that signs for API servers, components, nodes and users. During a rotation the other trusted one follows.
    ///
    /// # Errors
    /// As [`Certificates::identity`].
    pub fn cluster_ca(&self) -> Result<String> {
        self.read(self.folder.join("ca.crt"))
    }

    /// The cluster CA with its key, which only masters have.
    ///
    /// # Errors
    /// Where the files cannot be read, or do not hold a certificate and its key.
    pub fn cluster_authority(&self) -> Result<Option<Ca>> {
        if let Some(keyring) = Keyring::saved(&self.folder)? {
            return keyring.cluster.signer.open().map(Some);
        }
        // `load_or_create` would create what is missing.
        if !["ca.key", "ca.crt"].iter().all(|name| self.folder.join(name).exists()) {
            return Ok(None);
        }
        Ok(Some(Ca::load_or_create(&self.folder, "ca", "forestay").map_err(failed("cannot open the cluster CA"))?))
    }

    /// The CA that signs for the store and its clients.
    ///
    /// # Errors
    /// As [`Certificates::identity`].
    pub fn store_ca(&self) -> Result<String> {
        self.read(self.folder.join("store-ca.crt"))
    }

    fn path(&self, holder: &Holder, extension: &str) -> PathBuf {
        self.folder.join(format!("{}.{extension}", holder.file()))
    }

    fn read(&self, path: PathBuf) -> Result<String> {
        fs::read_to_string(&path).map_err(cannot("read", &path)).map_err(failed(HOW_TO_MAKE))
    }
}

/// The keyring in a bundle, which a cluster has once it has encrypted or rotated.
pub fn keyring_in(bundle: &str) -> Result<Option<Keyring>> {
    let files = parse_bundle(bundle)?;
    files.iter().find(|(name, _)| *name == keyring::FILE).map(|(_, text)| Keyring::from_json(text)).transpose()
}

/// The files of a bundle, in the order they must be written.
fn parse_bundle(bundle: &str) -> Result<Vec<(&'static str, String)>> {
    let mut lines = bundle.lines();
    require(lines.next() == Some(BUNDLE_HEAD), Error::NotABundle)?;
    let mut texts: BTreeMap<&str, String> = BTreeMap::new();
    let mut current = None;
    for line in lines {
        match (line.strip_prefix(BUNDLE_FILE), current) {
            (Some(name), _) => current = Some(name),
            (None, Some(name)) => {
                let text: &mut String = texts.entry(name).or_default();
                text.push_str(line);
                text.push('\n');
            }
            (None, None) => return Err(Error::MalformedBundle),
        }
    }
    let files =
        AUTHORITIES.map(|name| texts.remove(name).map(|text| (name, text)).ok_or(Error::IncompleteBundle(name)));
    let saved = texts.remove(keyring::FILE).map(|text| Ok((keyring::FILE, text)));
    saved.into_iter().chain(files).collect()
}

#[cfg(test)]
#[path = "certificates_tests.rs"]
mod tests;
