//! How device plugins register: by a call to `kubelet.sock`, next to which they have their own sockets, or by a socket
//! in the folder of [plugin registration](crate::plugin_registration).

use std::{
    fs, io,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use files::file_tree::UntrustedFile;
use kubelet_host::{grpc::server::serve_unix, path_name::RelativePath};
use nix::fcntl::{Flock, FlockArg};
use process_runtime::shutdown::Shutdown;
use tokio::net::UnixListener;
use tonic::{Request, Response, Status, service::Routes};
use tracing::{info, warn};

use super::DeviceManager;
use crate::{
    plugin_api::v1beta1::{
        Empty, RegisterRequest,
        registration_server::{Registration, RegistrationServer},
    },
    plugin_registration::{Plugin, PluginHandler, Rejection},
};

const VERSION: &str = "v1beta1";
/// Plugins notice a restarted kubelet by this socket, which is new then.
const SOCKET: &str = "kubelet.sock";

/// Serves the registration in `folder` until `shutdown`. `beside` runs under the same lock, so in one kubelet of a machine.
pub async fn serve(folder: PathBuf, devices: Arc<DeviceManager>, beside: impl Future<Output = ()>, shutdown: Shutdown) {
    let (_lock, listener) = match listen(&folder) {
        Ok(Some(listening)) => listening,
        Ok(None) => {
            let message =
                "device plugins are disabled because another kubelet on this machine owns the registration socket";
            return warn!(folder = %folder.display(), message);
        }
        Err(error) => return warn!(folder = %folder.display(), %error, "device plugins cannot register"),
    };
    info!(socket = %folder.join(SOCKET).display(), "accepting device plugin registrations");
    let service = RegistrationServer::new(RegistrationService { folder: folder.clone(), devices });
    let serving = async move {
        if let Err(error) = serve_unix(Routes::new(service), listener, shutdown).await {
            warn!(%error, "device plugins can no longer register");
        }
        let _ = fs::remove_file(folder.join(SOCKET));
    };
    tokio::join!(serving, beside);
}

/// Makes the socket, and removes those of plugins: their plugins register again. None if another kubelet has the folder.
fn listen(folder: &Path) -> io::Result<Option<(Flock<fs::File>, UnixListener)>> {
    fs::create_dir_all(folder)?;
    let file = fs::File::options().create(true).truncate(false).write(true).open(folder.join(LOCK))?;
    let Ok(lock) = Flock::lock(file, FlockArg::LockExclusiveNonblock) else { return Ok(None) };
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_socket() {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(Some((lock, UnixListener::bind(folder.join(SOCKET))?)))
}

/// The kubelet that serves the folder holds a lock on this file.
const LOCK: &str = "kubelet.lock";

/// Whether a kubelet that runs has the folder.
pub fn is_served(folder: &Path) -> bool {
    UntrustedFile::at(&folder.join(LOCK))
        .and_then(|file| file.stream())
        .is_ok_and(|file| Flock::lock(file, FlockArg::LockExclusiveNonblock).is_err())
}

/// Removes what a stopped kubelet has left in the folder.
pub fn remove_files(folder: &Path) {
    for name in [SOCKET, LOCK] {
        let _ = fs::remove_file(folder.join(name));
    }
}

struct RegistrationService {
    folder: PathBuf,
    devices: Arc<DeviceManager>,
}

#[async_trait]
impl Registration for RegistrationService {
    async fn register(&self, request: Request<RegisterRequest>) -> Result<Response<Empty>, Status> {
        let RegisterRequest { version, endpoint, resource_name, .. } = request.into_inner();
        if version != VERSION {
            let message = format!("requested API version {version:?} is not supported by kubelet: use {VERSION:?}");
            return Err(Status::invalid_argument(message));
        }
        let endpoint = RelativePath::parse("endpoint", &endpoint).map_err(Status::invalid_argument)?;
        let registered = self.devices.connect(&resource_name, &self.folder.join(endpoint)).await;
        registered.map(|()| Response::new(Empty {})).map_err(|error| {
            warn!(resource = resource_name, error, "rejected a device plugin");
            Status::failed_precondition(error)
        })
    }
}

/// Takes the device plugins of plugin registration.
pub struct DevicePluginHandler(pub Arc<DeviceManager>);

#[async_trait]
impl PluginHandler for DevicePluginHandler {
    fn kind(&self) -> &'static str {
        "DevicePlugin"
    }

    async fn register(&self, plugin: &Plugin) -> Result<(), Rejection> {
        if !plugin.versions.iter().any(|version| version == VERSION) {
            let supported = plugin.versions.join(" ");
            return Err(Rejection::Unsupported(format!(
                "manager version, {VERSION}, is not among plugin supported versions [{supported}]"
            )));
        }
        self.0.connect(&plugin.name, &plugin.endpoint).await.map_err(Rejection::Failed)
    }

    /// Its connection ends, too.
    async fn deregister(&self, _: &Plugin) {}
}
