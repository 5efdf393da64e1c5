//! A state machine version after the newest one, only for the test that runs two builds together.
//!
//! Its difference is visible to clients: a put to the key `machine` stores the version number.

use std::io;

use proto::forestay::raft::v1::{Command, Position, command::Action};

use super::{AllowBytes, CommandResult, v3};
use engine::Overlay;

pub fn v4(
    rows: &mut Overlay<'_>,
    position: &mut Position,
    mut command: Command,
    allow_bytes: AllowBytes<'_>,
) -> io::Result<CommandResult> {
    let action = match &mut command.action {
        Some(Action::OfCaller(of)) => of.command.as_mut().and_then(|inner| inner.action.as_mut()),
        action => action.as_mut(),
    };
    if let Some(Action::Put(put)) = action
        && put.key == "machine"
    {
        put.value = "4".into();
    }
    v3(rows, position, command, allow_bytes)
}
