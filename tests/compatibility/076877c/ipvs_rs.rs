//! Generated from release 076877c: what the crate `ipvs-rs` gave others in addition to the release before. Never run: it compiles as
//! long as their code does. Do not change a line to make it pass: keep the old path beside the new one, deprecated.
#![allow(deprecated, dead_code, unused_imports, private_interfaces, unreachable_patterns, clippy::all, clippy::pedantic, clippy::unwrap_used)]

use std::{collections::BTreeMap, fmt::{Debug, Display}, hash::Hash};

use ::ipvs_rs::Listed as _;
fn f2(a: ::ipvs_rs::Tunnel) { match a { ::ipvs_rs::Tunnel::Ipip | ::ipvs_rs::Tunnel::Gue { .. } | ::ipvs_rs::Tunnel::Gre { .. } => {} } }
fn f3() { fn is<T: Debug + Display + Send + Sync + Unpin>() {} is::<::ipvs_rs::Error>(); }
fn f4() { fn is<T: Clone + Copy + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::ipvs_rs::Reason>(); }
fn f5() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::ipvs_rs::Refusal>(); }
fn f6() { fn is<T: Clone + Copy + Debug + Default + Eq + Hash + PartialEq + Send + Sync + Unpin>() {} is::<::ipvs_rs::Flags>(); }
fn f7() { fn is<T: Clone + Debug + Display + Eq + Hash + PartialEq + Send + Sync + Unpin>() {} is::<::ipvs_rs::Scheduler>(); }
