//! Charges the data of a body from when it is received until it is written. A body that waits for data costs nothing.

use std::{sync::Arc, task::Poll};

use bytes::Bytes;
use hyper::body::Frame;

use crate::{
    budget::{Payer, Reservation},
    failure::Failure,
    limits::BUFFER_BYTES,
};

/// A frame's entry in a queue.
const FRAME_BYTES: usize = 512;

type Polled = Poll<Option<Result<Frame<Bytes>, Failure>>>;

pub struct Flow {
    /// What an HTTP/2 peer may send while the body is not being read.
    window_bytes: usize,
    window: Reservation,
}

struct Charged {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Flow {
    pub fn new(payer: &Arc<Payer>, window_bytes: u32) -> Self {
        let window_bytes = window_bytes as usize;
        Self { window_bytes, window: payer.reserve(window_bytes) }
    }

    /// Passes on the result of polling the body, or fails if the payer holds too much.
    pub fn charge(&mut self, polled: Polled) -> Polled {
        let Poll::Ready(Some(Ok(frame))) = polled else {
            self.window.resize(0);
            return polled;
        };
        self.window.resize(self.window_bytes);
        let payer = &self.window.payer;
        payer.record_delivery();
        Poll::Ready(Some(payer.admit_data().map(|()| frame.map_data(|bytes| charged(payer, bytes)))))
    }
}

/// A frame keeps its whole read buffer allocated, so a small one is copied.
fn charged(payer: &Arc<Payer>, bytes: Bytes) -> Bytes {
    let (size, bytes) = match bytes.len() {
        length if length < BUFFER_BYTES / 4 => (length, Bytes::copy_from_slice(&bytes)),
        length => (length.max(BUFFER_BYTES), bytes),
    };
    Bytes::from_owner(Charged { bytes, _reservation: payer.reserve(size + FRAME_BYTES) })
}
