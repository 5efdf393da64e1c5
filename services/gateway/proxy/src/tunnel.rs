//! Copies bytes in both directions, for WebSockets and for TLS and TCP routes.

use std::{
    future::poll_fn,
    io,
    mem::MaybeUninit,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use http::HeaderValue;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf, split};

use crate::{
    connections::Connection, exchange::Exchange, failure::Failure, forward::Attempts, limits::REQUEST_BYTES,
    pool::Stream, state::Session,
};

const COPY_BUFFER_BYTES: usize = 16 * 1024;

/// Passes an accepted upgrade from the request to the task of its connection.
pub type PendingUpgrade = Arc<Mutex<Option<Upgrade>>>;

pub struct Upgrade {
    pub client: OnUpgrade,
    pub backend: OnUpgrade,
    pub exchange: Box<Exchange>,
}

impl Upgrade {
    pub async fn run(mut self) {
        let Ok((client, backend)) = tokio::try_join!(self.client, self.backend) else { return };
        copy(Box::new(TokioIo::new(client)), Box::new(TokioIo::new(backend)), &mut self.exchange).await;
    }
}

/// Serves a TLS or TCP route. `received` was already read from the client.
pub async fn serve(session: Session, client: Box<dyn Stream>, server_name: &str, received: Vec<u8>) {
    let mut exchange = Exchange::new(Arc::new(session), None);
    if let Ok(host) = HeaderValue::from_str(server_name) {
        exchange.host = host;
    }
    match Box::pin(connect(&mut exchange, server_name, received)).await {
        Ok(backend) => copy(client, backend, &mut exchange).await,
        Err(failure) => exchange.failure = Some(failure),
    }
}

async fn connect(exchange: &mut Exchange, server_name: &str, received: Vec<u8>) -> Result<Box<dyn Stream>, Failure> {
    let session = exchange.session.clone();
    let (rule, backend) = {
        let config = session.worker.config.read();
        let candidate = config.index.site(session.port, server_name).and_then(|site| site.find_for_stream(server_name));
        let rule = candidate.ok_or(Failure::NoRoute)?.rule.clone();
        let backend =
            rule.choose_target().and_then(|target| config.backends.get(rule.targets[target].backend.as_str()));
        (rule, backend.cloned())
    };
    exchange.rule = Some(rule.clone());
    rule.admit(exchange.client)?;
    let backend = backend.ok_or(Failure::NoBackend)?;
    let payer = exchange.assign(backend.name.clone());
    payer.admit()?;
    exchange.activity = Some(session.connection.begin(REQUEST_BYTES));
    let mut attempts = Attempts::new(&session.worker, &payer, backend, rule.policy());
    let result = attempts.dial().await;
    exchange.endpoint = attempts.address;
    let mut stream = result?;
    stream.write_all(&received).await.map_err(|error| Failure::backend(&error))?;
    stream.flush().await.map_err(|error| Failure::backend(&error))?;
    Ok(stream)
}

async fn copy(client: Box<dyn Stream>, backend: Box<dyn Stream>, exchange: &mut Exchange) {
    let (connection, mut uploaded) = (&exchange.session.connection, 0);
    connection.payer().totals.is_tunnel.store(true, Relaxed);
    let ((from_client, to_client), (from_backend, to_backend)) = (split(client), split(backend));
    // A reset is a common way to end a tunnel.
    let _ = tokio::try_join!(
        relay(from_client, to_backend, connection, &mut uploaded),
        relay(from_backend, to_client, connection, &mut exchange.bytes),
    );
}

/// Copies one direction. It has no buffer while it waits for data.
async fn relay(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    connection: &Connection,
    copied: &mut u64,
) -> io::Result<()> {
    let payer = connection.payer();
    loop {
        let reading = poll_fn(|context| {
            let mut space = [MaybeUninit::uninit(); COPY_BUFFER_BYTES];
            let mut buffer = ReadBuf::uninit(&mut space);
            Pin::new(&mut from).poll_read(context, &mut buffer).map_ok(|()| buffer.filled().to_vec())
        });
        let data = reading.await?;
        if data.is_empty() {
            return to.shutdown().await;
        }
        *copied += data.len() as u64;
        connection.record_progress();
        payer.record_delivery();
        let _reservation = payer.reserve(data.len());
        to.write_all(&data).await?;
        to.flush().await?;
    }
}
