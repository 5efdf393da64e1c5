//! The client certificate of a connection, past the handshake: it is checked for each request, and the connection is cut once
//! it is refused. That ends its watches and sessions, and a client that has got another certificate connects with that one.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use apiserver_request::status_error::{Result, unauthorized};
use futures::{FutureExt, future::BoxFuture, task::AtomicWaker};
use jiff::Timestamp;
use process_runtime::{
    grpc::ConnectInfo,
    tls::{KUBELET_CLIENT, PeerCertificate},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{Certificate, Revocations};

/// How long a connection stays open after its certificate is refused: the client is to hear why.
const CUT_AFTER: Duration = Duration::from_secs(2);
/// The one request that a certificate may make before its validity begins.
const RENEWAL: &str = "/forestay.cluster.v1.Cluster/JoinNode";

/// Decides about the certificate of one connection. Without a certificate there is nothing to refuse.
#[derive(Clone)]
pub struct CertificateCheck(Option<Arc<Checked>>);

struct Checked {
    revocations: Revocations,
    certificate: Certificate,
    sent: PeerCertificate,
    fault: Option<Fault>,
}

/// Why a certificate is refused for as long as its connection lasts.
#[derive(Clone, Copy)]
enum Fault {
    ForKubelets,
    /// When its validity begins.
    Early(Timestamp),
}

impl Fault {
    fn of(certificate: &PeerCertificate, now: Timestamp) -> Option<Self> {
        if certificate.subject().is_some_and(|subject| subject.common_name == KUBELET_CLIENT) {
            return Some(Self::ForKubelets);
        }
        certificate.validity().map(|time| time.begins()).filter(|begins| now < *begins).map(Self::Early)
    }
}

impl CertificateCheck {
    pub fn new(revocations: &Revocations, connection: Option<&ConnectInfo>, now: Timestamp) -> Self {
        Self(connection.and_then(|info| info.certificate.as_ref()).map(|certificate| {
            Arc::new(Checked {
                revocations: revocations.clone(),
                certificate: Certificate::of(certificate),
                sent: certificate.clone(),
                fault: Fault::of(certificate, now),
            })
        }))
    }

    /// # Errors
    /// 401 if the certificate does not count for a request to `path`.
    pub fn check(&self, path: &str) -> Result<()> {
        let Some(checked) = &self.0 else { return Ok(()) };
        let refusal = match checked.fault {
            Some(Fault::ForKubelets) => {
                Some(format!("the certificate issued to {KUBELET_CLIENT} is for kubelets only: use admin.kubeconfig"))
            }
            Some(Fault::Early(begins)) if path != RENEWAL => Some(format!(
                "the client certificate is not valid until {begins}: correct this master's clock, or get a new certificate"
            )),
            Some(Fault::Early(_)) | None => checked.revocations.refusal(&checked.certificate),
        };
        refusal.map_or(Ok(()), |why| Err(unauthorized(&why)))
    }

    /// The connection, which fails soon after its certificate is refused.
    pub fn guard<S>(&self, stream: S) -> Guarded<S> {
        Guarded { stream, cut: self.cut() }
    }

    fn cut(&self) -> Cut {
        let Some(checked) = self.0.clone() else { return Cut::Never };
        let mut remaining = checked.revocations.remaining_ca_pem.subscribe();
        // Futures that were created outside this block would be stored in it twice.
        Cut::after(Box::pin(async move {
            tokio::select! {
                () = async {
                    while remaining.changed().await.is_ok() {
                        if !checked.sent.is_signed_by(&remaining.borrow_and_update()) {
                            break;
                        }
                    }
                } => {}
                () = async {
                    if checked.fault.is_none() {
                        let mut list = checked.revocations.list.subscribe();
                        // It cannot fail: `checked` has a sender.
                        let _ = list.wait_for(|list| list.refusal(&checked.certificate).is_some()).await.is_ok();
                    }
                    tokio::time::sleep(CUT_AFTER).await;
                } => {}
            }
        }))
    }
}

#[derive(Clone, Copy)]
enum Side {
    Read,
    Write,
}

enum Cut {
    Never,
    When(BoxFuture<'static, ()>, Arc<Wakeup>),
    Done,
}

/// Records that the future of a [`Cut`] was woken. Polling it for every read and write would take locks that all connections share.
#[derive(Default)]
struct Wakeup {
    is_woken: AtomicBool,
    /// Indexed by [`Side`].
    tasks: [AtomicWaker; 2],
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.tasks.iter().for_each(AtomicWaker::wake);
    }
}

impl Cut {
    fn after(due: BoxFuture<'static, ()>) -> Self {
        Self::When(due, Arc::new(Wakeup { is_woken: AtomicBool::new(true), ..Wakeup::default() }))
    }

    fn check(&mut self, side: Side, context: &mut Context<'_>) -> io::Result<()> {
        if let Self::When(due, wakeup) = self {
            wakeup.tasks[side as usize].register(context.waker());
            let is_due = wakeup.is_woken.swap(false, Ordering::SeqCst)
                && due.poll_unpin(&mut Context::from_waker(&Waker::from(Arc::clone(wakeup)))).is_ready();
            if is_due {
                *self = Self::Done;
            }
        }
        match self {
            Self::Never | Self::When(..) => Ok(()),
            Self::Done => Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the client certificate was rejected")),
        }
    }
}

/// See [`CertificateCheck::guard`]. After an upgrade, one task may read it and another one write.
pub struct Guarded<S> {
    stream: S,
    cut: Cut,
}

impl<S: AsyncRead + Unpin> AsyncRead for Guarded<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.cut.check(Side::Read, context)?;
        Pin::new(&mut self.stream).poll_read(context, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Guarded<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.cut.check(Side::Write, context)?;
        Pin::new(&mut self.stream).poll_write(context, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.cut.check(Side::Write, context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use apiserver_storage::testing::MemoryStore;
    use process_runtime::tls::{Ca, Subject};

    use super::*;

    #[test]
    fn cut_is_polled_only_when_woken_and_wakes_the_latest_reader_and_writer() {
        let (polled, polls) = std::sync::mpsc::channel();
        let (refuse, mut refused) = futures::channel::oneshot::channel::<()>();
        let mut cut = Cut::after(Box::pin(std::future::poll_fn(move |context| {
            polled.send(()).unwrap();
            refused.poll_unpin(context).map(drop)
        })));
        let latest = [Side::Read, Side::Write].map(|side| (side, Arc::new(Wakeup::default())));
        for (side, task) in &latest {
            for waker in [Waker::noop(), &Waker::from(Arc::clone(task))] {
                cut.check(*side, &mut Context::from_waker(waker)).unwrap();
            }
        }
        assert_eq!(polls.try_iter().count(), 1);
        refuse.send(()).unwrap();
        for (side, task) in latest {
            assert!(task.is_woken.load(Ordering::SeqCst));
            cut.check(side, &mut Context::from_waker(Waker::noop())).unwrap_err();
        }
    }

    #[tokio::test]
    async fn a_certificate_of_the_future_may_only_ask_for_a_new_one() {
        let (revocations, now) =
            (Revocations::new(Arc::new(MemoryStore::new())), process_runtime::clock::system().now());
        let (subject, hour) = (Subject::client("system:node:w1", &[]), Duration::from_secs(3600));
        let identity = Ca::create("test").unwrap().issue_at(&subject, hour, now + hour).unwrap();
        let certificate = Some(identity.certificate().unwrap());
        let info = ConnectInfo { address: ([127, 0, 0, 1], 1).into(), peer: None, certificate };
        let check = CertificateCheck::new(&revocations, Some(&info), now);
        assert!(check.check(RENEWAL).is_ok());
        assert!(check.check("/api/v1/nodes/w1").unwrap_err().message().contains("is not valid until"));
    }
}
