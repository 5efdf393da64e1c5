//! The memory that tenants' requests may use (design 0088). A request reserves memory before it allocates it.

mod budget;
mod request;
#[cfg(test)]
mod tests;

pub use self::{
    budget::{Account, Budget, Owner, Pool, Reservation},
    request::{LIST_BYTES, RequestMemory},
};
