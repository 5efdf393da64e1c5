//! Plugin registration: programs that extend a node, such as CSI drivers, create a socket in a folder. Each is asked what
//! it is, handed to the [`PluginHandler`] of its type, and told the outcome.

use std::{
    collections::{BTreeMap, HashMap},
    fs,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use process_runtime::{file_watch::FileWatch, shutdown::Shutdown};
use prost::Message;
use tokio::{sync::watch, task::JoinSet};
use tonic::transport::Channel;
use tracing::{info, warn};

pub use crate::grpc::client::connect;
use crate::{
    grpc::client::unary,
    plugin_api::pluginregistration::{InfoRequest, PluginInfo, RegistrationStatus, registration_server::SERVICE_NAME},
    retry::Retry,
};

/// How often the directory is read if inotify is unavailable.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// Delay before a failed registration is tried again.
const RETRY: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// How long a plugin may take to say what it is.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// What a plugin says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plugin {
    /// "CSIPlugin", "DRAPlugin" or "DevicePlugin".
    pub kind: String,
    pub name: String,
    /// The socket at which it does its work.
    pub endpoint: PathBuf,
    pub versions: Vec<String>,
}

/// Why a plugin is not registered.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub enum Rejection {
    /// Its name or API versions are not supported.
    Unsupported(String),
    /// A call to the plugin or the API server failed.
    Failed(String),
}

/// Takes the plugins of one type.
#[async_trait]
pub trait PluginHandler: Send + Sync + 'static {
    /// As in [`Plugin::kind`].
    fn kind(&self) -> &'static str;

    /// Called again when a plugin restarts, or the kubelet does.
    ///
    /// # Errors
    /// Why the plugin cannot be used. It is told, and asked again later.
    async fn register(&self, plugin: &Plugin) -> Result<(), Rejection>;

    /// The plugin is gone.
    async fn deregister(&self, plugin: &Plugin);
}

/// Takes care of all plugins with a socket in `folder` until `shutdown`.
pub async fn run(folder: PathBuf, handlers: Vec<Arc<dyn PluginHandler>>, shutdown: Shutdown) {
    let mut sockets: HashMap<PathBuf, watch::Sender<Option<SocketId>>> = HashMap::new();
    let mut registrations = JoinSet::new();
    let handlers: Arc<[_]> = handlers.into();
    let mut directory = FileWatch::recursive(vec![folder.clone()], SCAN_INTERVAL);
    loop {
        let mut found = BTreeMap::new();
        find_sockets(&folder, &mut found);
        for path in found.keys().filter(|path| !sockets.contains_key(*path)).cloned().collect::<Vec<_>>() {
            let (sender, socket) = watch::channel(None);
            registrations.spawn(keep_registered(path.clone(), socket, handlers.clone()));
            sockets.insert(path, sender);
        }
        for (path, sender) in &sockets {
            let present = found.get(path).copied();
            sender.send_if_modified(|known| std::mem::replace(known, present) != present);
        }
        tokio::select! {
            () = shutdown.triggered() => return,
            () = directory.changed() => {}
        }
    }
}

/// Tells a socket from a later one with the same path: inode and time of its creation.
pub type SocketId = (u64, i64, i64);

/// None if nothing is at this path.
pub fn socket_id(path: &Path) -> Option<SocketId> {
    fs::metadata(path).ok().map(|meta| (meta.ino(), meta.ctime(), meta.ctime_nsec()))
}

/// All sockets in a folder and those below it. Names that begin with a dot are not meant for the kubelet.
fn find_sockets(folder: &Path, found: &mut BTreeMap<PathBuf, SocketId>) {
    /// No socket with a longer path can be connected to.
    const PATH_BYTES_MAX: usize = 107;
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            if entry.file_name().to_string_lossy().starts_with('.') {
                continue;
            }
            if meta.is_dir() && entry.path().as_os_str().len() < PATH_BYTES_MAX {
                folders.push(entry.path());
            } else if meta.file_type().is_socket() {
                found.extend(socket_id(&entry.path()).map(|id| (entry.path(), id)));
            }
        }
    }
}

/// Registers the plugin behind one path, each time that it has a new socket there.
async fn keep_registered(
    path: PathBuf,
    mut socket: watch::Receiver<Option<SocketId>>,
    handlers: Arc<[Arc<dyn PluginHandler>]>,
) {
    let mut registered: Option<Plugin> = None;
    let mut retry = Retry::new(RETRY, RETRY_MAX);
    loop {
        let is_present = socket.borrow_and_update().is_some();
        let mut pause = Duration::MAX;
        let present = if is_present { register(&path, &handlers).await.map(Some) } else { Ok(None) };
        let present = present.unwrap_or_else(|why| {
            if retry.should_log(&why) {
                warn!(socket = %path.display(), error = why, "cannot register a plugin, retrying");
            }
            pause = retry.wait();
            None
        });
        if let Some(gone) = registered.take().filter(|before| present.as_ref() != Some(before)) {
            info!(name = gone.name, "a plugin disconnected");
            if let Some(handler) = handlers.iter().find(|handler| handler.kind() == gone.kind) {
                handler.deregister(&gone).await;
            }
        }
        if let Some(plugin) = &present {
            retry.reset();
            info!(name = plugin.name, r#type = plugin.kind, "plugin registered");
        }
        registered = present;
        tokio::select! {
            changed = socket.changed() => match changed {
                Ok(()) => _ = retry.reset(),
                Err(_) => return,
            },
            () = tokio::time::sleep(pause) => {}
        }
    }
}

async fn register(socket: &Path, handlers: &[Arc<dyn PluginHandler>]) -> Result<Plugin, String> {
    let channel = connect(socket);
    let info: PluginInfo = call(&channel, "GetInfo", InfoRequest {}).await?;
    let plugin = Plugin {
        kind: info.r#type,
        name: info.name,
        endpoint: if info.endpoint.is_empty() { socket.to_owned() } else { info.endpoint.into() },
        versions: info.supported_versions,
    };
    let handler = handlers.iter().find(|handler| handler.kind() == plugin.kind);
    let registered = match handler {
        Some(handler) => handler.register(&plugin).await.map_err(|error| error.to_string()),
        None => Err(format!("no handler registered for plugin type: {}", plugin.kind)),
    };
    let error = registered.as_ref().err().cloned().unwrap_or_default();
    let status = RegistrationStatus { plugin_registered: registered.is_ok(), error };
    let told = call(&channel, "NotifyRegistrationStatus", status).await;
    registered?;
    // It would wait for ever to be registered.
    if let (Err(_), Some(handler)) = (&told, handler) {
        handler.deregister(&plugin).await;
    }
    told.map(|()| plugin)
}

async fn call<A: Message + Default>(channel: &Channel, method: &str, request: impl Message) -> Result<A, String> {
    match tokio::time::timeout(ANSWER_MAX, unary(channel, SERVICE_NAME, method, request)).await {
        Ok(answer) => answer.map_err(|status| status.message().to_owned()),
        Err(_) => Err(format!("no response within {ANSWER_MAX:?}")),
    }
}

#[cfg(test)]
mod tests;
