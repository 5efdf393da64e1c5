//! A registrar over a real socket, as plugins have it.

use process_runtime::shutdown::Tasks;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status, transport::Server};

use super::*;
use crate::plugin_api::pluginregistration::{
    PluginInfo, RegistrationStatusResponse,
    registration_server::{Registration, RegistrationServer},
};

/// A plugin's registrar: what it says, and where it notes what it is told.
pub struct Registrar {
    pub info: PluginInfo,
    pub told: watch::Sender<Option<RegistrationStatus>>,
}

#[async_trait]
impl Registration for Registrar {
    async fn get_info(&self, _: Request<InfoRequest>) -> Result<Response<PluginInfo>, Status> {
        Ok(Response::new(self.info.clone()))
    }

    async fn notify_registration_status(
        &self,
        status: Request<RegistrationStatus>,
    ) -> Result<Response<RegistrationStatusResponse>, Status> {
        self.told.send_replace(Some(status.into_inner()));
        Ok(Response::new(RegistrationStatusResponse {}))
    }
}

/// Serves a registrar until the shutdown, which removes its socket. Gives what it is told.
pub fn serve_registrar(
    socket: &Path,
    info: PluginInfo,
    shutdown: Shutdown,
) -> watch::Receiver<Option<RegistrationStatus>> {
    let (told, receiver) = watch::channel(None);
    let listener = UnixListener::bind(socket).unwrap();
    let socket = socket.to_owned();
    tokio::spawn(async move {
        let server = Server::builder().add_service(RegistrationServer::new(Registrar { info, told }));
        let stopped = async move { shutdown.triggered().await };
        server.serve_with_incoming_shutdown(UnixListenerStream::new(listener), stopped).await.unwrap();
        let _ = fs::remove_file(socket);
    });
    receiver
}

/// Notes the plugins that it gets. Refuses those whose name says so.
#[derive(Default)]
struct Noting(watch::Sender<Vec<String>>);

#[async_trait]
impl PluginHandler for Noting {
    fn kind(&self) -> &'static str {
        "CSIPlugin"
    }

    async fn register(&self, plugin: &Plugin) -> Result<(), Rejection> {
        self.0.send_modify(|noted| noted.push(format!("+{} {}", plugin.name, plugin.endpoint.display())));
        if plugin.name == "refused" { Err(Rejection::Failed("it is refused".to_owned())) } else { Ok(()) }
    }

    async fn deregister(&self, plugin: &Plugin) {
        self.0.send_modify(|noted| noted.push(format!("-{}", plugin.name)));
    }
}

impl Noting {
    async fn until(&self, last: &str) {
        let mut noted = self.0.subscribe();
        let is_last = |noted: &Vec<String>| noted.last().is_some_and(|noted| noted == last);
        let waited = tokio::time::timeout(Duration::from_secs(20), noted.wait_for(is_last)).await;
        assert!(waited.is_ok(), "{last}: {:?}", self.0.borrow());
    }
}

fn info(kind: &str, name: &str) -> PluginInfo {
    PluginInfo { r#type: kind.into(), name: name.into(), endpoint: "/csi.sock".into(), ..Default::default() }
}

#[tokio::test]
async fn a_plugin_is_registered_while_its_socket_is_there_and_told_so() {
    let folder = tempfile::tempdir().unwrap();
    let (tasks, shutdown, noting) = (Tasks::new(), Shutdown::new(), Arc::new(Noting::default()));
    tasks.spawn("registration", run(folder.path().to_owned(), vec![noting.clone()], shutdown.clone()));
    let socket = folder.path().join("one-reg.sock");
    for _ in ["first", "restarted"] {
        let stop = Shutdown::new();
        let mut told = serve_registrar(&socket, info("CSIPlugin", "one"), stop.clone());
        let status = told.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        assert!(status.plugin_registered && status.error.is_empty(), "{status:?}");
        noting.until("+one /csi.sock").await;
        stop.trigger();
        noting.until("-one").await;
    }
    for (kind, name, why) in [("CSIPlugin", "refused", "it is refused"), ("Other", "other", "no handler")] {
        let socket = folder.path().join(name);
        let mut told = serve_registrar(&socket, info(kind, name), shutdown.clone());
        let status = told.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        assert!(!status.plugin_registered && status.error.contains(why), "{status:?}");
    }
    shutdown.trigger();
    tasks.join(Duration::from_secs(5)).await;
}
