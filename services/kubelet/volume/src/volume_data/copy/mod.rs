//! Copies volume directories in two passes. All functions block.
//!
//! The live pass sends only the contents of files, by inode, so renames and deletions during it need no handling. The final
//! pass reads directories that no longer change. It sends the blocks that differ, and the tree that links to the files.

mod receiver;
mod sender;
#[cfg(test)]
mod tests;

pub use receiver::{Receiver, remove_unfinished};
pub use sender::{Pass, Sender};

const BLOCK_BYTES: u64 = 256 << 10;
