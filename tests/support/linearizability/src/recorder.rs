//! Records requests, responses and watch messages of all clients, in the order in which they happen.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{History, InitialState, Message, Operation, Request, Response, Watch, WatchOptions};

/// Shared by all clients of one store: clones record into the same history.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Logical clock: calls and returns so far.
    time: u64,
    history: History,
}

impl Inner {
    fn tick(&mut self) -> u64 {
        self.time += 1;
        self.time
    }
}

#[derive(Debug)]
pub struct OperationId(usize);

#[derive(Clone, Copy, Debug)]
pub struct WatchId(usize);

impl Recorder {
    /// For a store without keys, at this revision.
    pub fn at_revision(revision: i64) -> Recorder {
        let recorder = Recorder::default();
        recorder.inner.lock().history.initial = InitialState { revision };
        recorder
    }

    /// Call this before sending a request.
    pub fn invoke(&self, client: usize, request: Request) -> OperationId {
        let mut inner = self.inner.lock();
        let invoked = inner.tick();
        let operations = &mut inner.history.operations;
        operations.push(Operation { client, invoked, returned: None, request, response: Response::Unknown });
        OperationId(operations.len() - 1)
    }

    /// Call this after receiving the response.
    pub fn complete(&self, OperationId(index): OperationId, response: Response) {
        let mut inner = self.inner.lock();
        let returned = inner.tick();
        let operation = &mut inner.history.operations[index];
        operation.returned = (response != Response::Unknown).then_some(returned);
        operation.response = response;
    }

    /// The logical time: calls and returns so far.
    pub fn now(&self) -> u64 {
        self.inner.lock().time
    }

    pub fn watch(&self, client: usize, options: WatchOptions) -> WatchId {
        let watches = &mut self.inner.lock().history.watches;
        watches.push(Watch { client, options, messages: Vec::new() });
        WatchId(watches.len() - 1)
    }

    pub fn message(&self, WatchId(index): WatchId, message: Message) {
        self.inner.lock().history.watches[index].messages.push(message);
    }

    pub fn history(&self) -> History {
        self.inner.lock().history.clone()
    }
}
