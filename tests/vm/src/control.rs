//! The control socket of a testbed: lets other processes of its user run commands on machines, and inject faults.
//!
//! It speaks the agent's protocol ([`crate::agent`]). A request for the host of a machine goes to that machine's agent. One
//! for the host [`SOCKET`] is for the testbed itself: its command is a fault, `status` or `down`.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use anyhow::{Context as _, bail};
use clap::Parser;
use http_body_util::BodyExt;
use hyper::{Method, Request, Response, body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::{
    net::UnixListener,
    sync::{Mutex, Notify},
};

use crate::{
    Testbed,
    agent::{Body, CommandEvent, error_response, full_body, read_command},
    fault::FaultCommand,
    machine::CurrentAgent,
};

/// File name of the control socket in a testbed's folder, and the host name of the testbed itself.
pub const SOCKET: &str = "owner";

#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true)]
enum ControlCommand {
    #[command(flatten)]
    Fault(FaultCommand),
    Status,
    Down,
}

struct ControlServer {
    /// Locked while a fault is injected: there is one at a time.
    testbed: Arc<Mutex<Testbed>>,
    agents: BTreeMap<String, (Ipv4Addr, CurrentAgent)>,
    accelerator: &'static str,
    is_down: AtomicBool,
    down: Notify,
}

/// Serves the control socket until a client sends `down`.
///
/// # Errors
/// If the socket cannot be created.
pub async fn serve(testbed: Testbed, socket: &Path) -> anyhow::Result<()> {
    let listener = UnixListener::bind(socket).with_context(|| format!("listen on {}", socket.display()))?;
    let agents = testbed
        .machines()
        .map(|machine| (machine.spec().name.clone(), (machine.address(), machine.current_agent())))
        .collect();
    let accelerator = if testbed.is_emulated() { "emulation" } else { "kvm" };
    let testbed = Arc::new(Mutex::new(testbed));
    let server =
        Arc::new(ControlServer { testbed, agents, accelerator, is_down: AtomicBool::new(false), down: Notify::new() });
    loop {
        let stream = tokio::select! {
            accepted = listener.accept() => accepted?.0,
            () = server.down.notified() => return Ok(()),
        };
        let (server, connection_server) = (server.clone(), server.clone());
        tokio::spawn(async move {
            let service = service_fn(move |request| {
                let server = server.clone();
                async move { anyhow::Ok(server.handle(request).await.unwrap_or_else(|error| error_response(&error))) }
            });
            // The client may disconnect at any time.
            let _ = http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
            if connection_server.is_down.load(Ordering::Relaxed) {
                connection_server.down.notify_one();
            }
        });
    }
}

impl ControlServer {
    /// Does not lock the testbed, so it answers during a reboot.
    fn status(&self) -> Value {
        let machines = self
            .agents
            .iter()
            .map(|(name, (address, agent))| json!({"name": name, "address": address, "state": agent.state().name()}));
        json!({"accelerator": self.accelerator, "machines": machines.collect::<Value>()})
    }

    async fn handle(&self, request: Request<Incoming>) -> anyhow::Result<Response<Body>> {
        let host = request.uri().host().unwrap_or_default();
        if host == SOCKET {
            match ControlCommand::try_parse_from(read_command(&request)?)? {
                ControlCommand::Fault(fault) => {
                    let testbed = self.testbed.clone();
                    // In a task of its own: the client may disconnect, and half a reboot is a power cut.
                    tokio::spawn(async move { testbed.lock().await.execute(&fault).await }).await??;
                }
                ControlCommand::Status => {
                    let events = [CommandEvent::Output(self.status().to_string().into()), CommandEvent::End(0)];
                    return Ok(Response::new(full_body(events.map(|event| event.encode()).concat())));
                }
                ControlCommand::Down => self.is_down.store(true, Ordering::Relaxed),
            }
            return Ok(Response::new(full_body(CommandEvent::End(0).encode())));
        }
        let names = || self.agents.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        let (_, agent) =
            self.agents.get(host).with_context(|| format!("there is no machine {host}, but {}", names()))?;
        let agent = agent.get().with_context(|| format!("{host} is off"))?;
        if request.method() == Method::CONNECT {
            bail!("the control socket does not connect to ports of {host}");
        }
        let response = agent.forward(request.map(|body| body.map_err(Into::into).boxed())).await?;
        Ok(response.map(|body| body.map_err(Into::into).boxed()))
    }
}
