//! The files of etcd 3.4 to 3.6: its database, which is also its snapshot, and its write-ahead log.

mod bolt;
mod bolt_writer;
mod export;
mod import;
mod replay;
mod schema;
mod wal;

use std::io;

pub use export::export;
pub use import::{import, is_of_etcd};

fn damaged(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the file is corrupt: {reason}"))
}

fn decode<M: prost::Message + Default>(what: &str, bytes: impl bytes::Buf) -> io::Result<M> {
    M::decode(bytes).map_err(|error| damaged(format_args!("cannot decode {what}: {error}")))
}
