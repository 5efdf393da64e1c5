//! Charges connections, request bodies and unsent responses to the memory budget (design 0088).

pub(crate) mod connection;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod socket;
