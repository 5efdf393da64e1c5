//! Locates kubeconfig files as kubectl does, and reads them.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use api_client::{
    Config, Impersonation,
    kubeconfig::{Kubeconfig, Overrides, TransportOverrides},
};
use process_runtime::{
    ports_and_paths::{self, Directories},
    tls::{Identity, Transport},
};

use crate::flags::Connection;

/// Written by `forestay service start`.
const DATA_DIR_FILE: &str = "/etc/forestay/data-dir";
const ROOT_ONLY: &str = "run this command with sudo. To give your user full access to this machine's cluster, run \
                         `sudo stay config view --raw --flatten | install -D -m 600 /dev/stdin ~/.kube/config`";

/// The lists of a kubeconfig, each with the key of an entry's settings and all settings that it may have.
pub const SETTINGS: [(&str, &str, &str); 3] = [
    (
        "clusters",
        "cluster",
        "server tls-server-name insecure-skip-tls-verify certificate-authority certificate-authority-data proxy-url \
         disable-compression extensions",
    ),
    (
        "users",
        "user",
        "client-certificate client-certificate-data client-key client-key-data token tokenFile as as-uid as-groups \
         as-user-extra username password auth-provider exec extensions",
    ),
    ("contexts", "context", "cluster user namespace extensions"),
];

/// The connection settings and default namespace of the chosen context.
#[derive(Clone, Debug, Default)]
pub struct Access {
    pub config: Config,
    pub namespace: Option<String>,
    /// About settings that no kubeconfig has.
    pub warnings: Vec<String>,
}

/// Finds and reads the kubeconfig; command line flags take precedence.
///
/// # Errors
/// Where no kubeconfig exists, one cannot be read, or the requested context, cluster or user is missing.
pub fn load(connection: &Connection) -> anyhow::Result<Access> {
    let paths = paths(connection);
    let present: Vec<&PathBuf> =
        paths.iter().filter(|path| connection.kubeconfig.is_some() || path.try_exists().unwrap_or(true)).collect();
    if present.is_empty() && env::var_os("KUBERNETES_SERVICE_HOST").is_some() && has_no_overrides(connection) {
        // In a pod, as its service account.
        let config = Config::in_cluster()?;
        let namespace = Some(config.namespace.clone()).filter(|namespace| !namespace.is_empty());
        return Ok(Access { config: with_timeout(config, connection), namespace, warnings: Vec::new() });
    }
    let admin = Directories::below(data_dir()).admin_kubeconfig();
    if present.contains(&&admin) && is_forbidden(&admin) {
        bail!("cannot read {}: permission denied; {ROOT_ONLY}", admin.display());
    }
    if present.is_empty() && connection.server.is_none() {
        let looked: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
        let alternative = match cfg!(target_os = "linux") {
            true if paths.contains(&admin) && is_forbidden(Path::new(DATA_DIR_FILE)) => ROOT_ONLY,
            true => "start a cluster with `forestay up`",
            false => "copy one from a master; running a cluster requires Linux",
        };
        bail!("no kubeconfig found (tried {}): pass --kubeconfig, or {alternative}", looked.join(", "));
    }
    let has_details = connection.as_uid.is_some() || !connection.as_group.is_empty();
    if connection.as_user.is_none() && !connection.as_user_extra.is_empty() {
        bail!("--as-user-extra requires --as to specify the user to impersonate");
    }
    if connection.as_user.is_none() && has_details {
        bail!("--as-group and --as-uid require --as to specify the user to impersonate");
    }
    let files = Kubeconfig::read(&present)?;
    refuse_plugins_in(Path::new(ports_and_paths::DATA_DIR), &files)?;
    refuse_plugins_in(&data_dir(), &files)?;
    let mut transport = TransportOverrides::default();
    transport.tls_server_name.clone_from(&connection.tls_server_name);
    transport.insecure_skip_tls_verify = connection.insecure_skip_tls_verify;
    let config = files.config_with(&overrides(connection)?, &transport)?;
    let transport = config.identity.as_ref().and_then(Identity::transport);
    if config.ca_pem.is_empty() && !transport.is_some_and(|transport| transport.is_unverified) {
        bail!("the kubeconfig has no certificate-authority for {}", config.servers.join(", "));
    }
    let namespace = Some(config.namespace.clone()).filter(|namespace| !namespace.is_empty());
    Ok(Access { config: with_timeout(config, connection), namespace, warnings: unknown_settings(&files) })
}

/// The data directory of this machine's services.
pub fn data_dir() -> PathBuf {
    let recorded = fs::read_to_string(DATA_DIR_FILE).ok().filter(|text| text.starts_with('/'));
    recorded.as_deref().unwrap_or(ports_and_paths::DATA_DIR).trim_end_matches('\n').into()
}

fn is_forbidden(path: &Path) -> bool {
    fs::File::open(path).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// A master can write its kubeconfig, and must not have root run a command outside its sandbox that way.
fn refuse_plugins_in(data_dir: &Path, files: &Kubeconfig) -> anyhow::Result<()> {
    for (name, (path, entry)) in files.entries("users") {
        if !entry["user"]["exec"].is_null() && std::path::absolute(path)?.starts_with(data_dir) {
            bail!(
                "{}: the user {name:?} uses an exec credential plugin, but Forestay never writes such an entry to this file; if you added the entry, move it to a separate kubeconfig",
                path.display()
            );
        }
    }
    Ok(())
}

fn with_timeout(mut config: Config, connection: &Connection) -> Config {
    if !connection.request_timeout.is_zero() {
        let identity = config.identity.take().unwrap_or_else(|| Identity::new(String::new(), String::new()));
        let transport = identity.transport().cloned().unwrap_or_default();
        let request_timeout = Some(connection.request_timeout);
        config.identity = Some(identity.with_transport(Transport { request_timeout, ..transport }));
    }
    config
}

fn unknown_settings(files: &Kubeconfig) -> Vec<String> {
    let mut warnings = Vec::new();
    for (list, field, known) in SETTINGS {
        for (name, (path, entry)) in files.entries(list) {
            let keys = entry[field].as_object().into_iter().flat_map(|settings| settings.keys());
            for key in keys.filter(|key| !known.split(' ').any(|known| known == *key)) {
                warnings.push(format!("{}: the {field} {name:?} has an unknown setting {key:?}", path.display()));
            }
        }
    }
    warnings
}

/// The kubeconfig files of a command, whether they exist or not.
pub fn paths(connection: &Connection) -> Vec<PathBuf> {
    let home = env::var("HOME").or_else(|_| env::var("USERPROFILE")).ok();
    places(connection.kubeconfig.as_deref(), env::var("KUBECONFIG").ok().as_deref(), home.as_deref())
}

/// Whether the command line says nothing about the cluster or the user.
fn has_no_overrides(connection: &Connection) -> bool {
    let namespace = connection.namespace.clone();
    let Connection { request_timeout, verbosity, warnings_as_errors, .. } = *connection;
    *connection == Connection { namespace, request_timeout, verbosity, warnings_as_errors, ..Connection::default() }
}

fn overrides(connection: &Connection) -> anyhow::Result<Overrides> {
    let pair = |text: &String| {
        let pair = text.split_once('=').with_context(|| format!("--as-user-extra expects KEY=VALUE, not {text:?}"));
        pair.map(|(key, value)| (key.to_owned(), value.to_owned()))
    };
    Ok(Overrides {
        context: connection.context.clone(),
        cluster: connection.cluster.clone(),
        user: connection.user.clone(),
        server: connection.server.clone(),
        certificate_authority: connection.certificate_authority.clone(),
        client_certificate: connection.client_certificate.clone(),
        client_key: connection.client_key.clone(),
        token: connection.token.clone(),
        impersonation: Impersonation {
            user: connection.as_user.clone().unwrap_or_default(),
            groups: connection.as_group.clone(),
            uid: connection.as_uid.clone().unwrap_or_default(),
            extra: connection.as_user_extra.iter().map(pair).collect::<anyhow::Result<_>>()?,
        },
    })
}

/// Candidate files, in order of precedence: the flag, `$KUBECONFIG`, the default files.
fn places(flag: Option<&str>, variable: Option<&str>, home: Option<&str>) -> Vec<PathBuf> {
    if let Some(path) = flag {
        return vec![path.into()];
    }
    let named: Vec<PathBuf> =
        env::split_paths(variable.unwrap_or_default()).filter(|path| !path.as_os_str().is_empty()).collect();
    if !named.is_empty() {
        return named;
    }
    let own = home.map(|home| Path::new(home).join(".kube/config"));
    // The user's kubeconfig takes precedence over the one that a master writes on its machine.
    match own {
        Some(own) if own.exists() => vec![own],
        // Masters run only on Linux, and on Windows any user could create that path.
        own if !cfg!(target_os = "linux") => own.into_iter().collect(),
        own => own.into_iter().chain([Directories::below(data_dir()).admin_kubeconfig()]).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_reach_the_connection_or_bring_a_warning() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let cluster =
            "{server: 'https://m.test:1', insecure-skip-tls-verify: true, proxy-url: 'http://p.test', proxy_url: x}";
        std::fs::write(file.path(), format!("clusters: [{{name: c, cluster: {cluster}}}]")).unwrap();
        let line = format!("stay version --kubeconfig={} --cluster=c --request-timeout=2s", file.path().display());
        let access = load(&crate::args::parse(line.split(' ')).unwrap().connection).unwrap();
        let transport = access.config.identity.as_ref().unwrap().transport().unwrap();
        assert!(transport.is_unverified && transport.proxy.is_some() && transport.request_timeout.is_some());
        assert!(matches!(&access.warnings[..], [one] if one.ends_with("unknown setting \"proxy_url\"")));
    }

    #[test]
    fn the_first_place_that_applies_wins() {
        assert_eq!(places(Some("x"), Some("a:b"), Some("/home")), [PathBuf::from("x")]);
        assert_eq!(places(None, Some("a::b"), Some("/home")), [PathBuf::from("a"), PathBuf::from("b")]);
        let without_any = [PathBuf::from("/home/none/.kube/config"), data_dir().join("admin.kubeconfig")];
        assert_eq!(places(None, None, Some("/home/none")), without_any);
    }

    #[test]
    fn a_kubeconfig_in_the_data_directory_runs_no_command() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("admin.kubeconfig");
        std::fs::write(&path, "users: [{name: u, user: {exec: {command: id}}}]").unwrap();
        let files = Kubeconfig::read(&[&path]).unwrap();
        assert!(
            refuse_plugins_in(folder.path(), &files).is_err() && refuse_plugins_in(Path::new("/other"), &files).is_ok()
        );
    }
}
