//! Generated from release 076877c: what the crate `vm` gave others in addition to the release before. Never run: it compiles as
//! long as their code does. Do not change a line to make it pass: keep the old path beside the new one, deprecated.
#![allow(deprecated, dead_code, unused_imports, private_interfaces, unreachable_patterns, clippy::all, clippy::pedantic, clippy::unwrap_used)]

use std::{collections::BTreeMap, fmt::{Debug, Display}, hash::Hash};

fn f1(code: i32, output: String) -> ::vm::GuestOutput { ::vm::GuestOutput { code, output } }
fn f2() { fn is<T: Clone + Debug + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::vm::GuestOutput>(); }
fn f3(a0: ::vm::Kernel) -> ::anyhow::Result<()> { <::vm::Kernel>::check_available(a0) }
fn f4<'s>(a: &'s ::vm::Machine) -> &'s ::vm::MachineSpec { &a.design }
fn f5(a0: &::vm::Machine) -> &::vm::MachineSpec { <::vm::Machine>::spec(a0) }
fn f6(a0: &::vm::Machine) -> impl Future<Output = ::anyhow::Result<()>> + Send { <::vm::Machine>::replace_disk(a0) }
fn f7(a0: &::vm::Machine) -> std::path::PathBuf { <::vm::Machine>::console_log(a0) }
fn f8(a0: &mut ::vm::Machine) -> impl Future<Output = ::anyhow::Result<()>> + Send { <::vm::Machine>::power_on(a0) }
fn f9(a0: &::vm::Machine) -> ::anyhow::Result<::vm::agent::AgentClient> { <::vm::Machine>::agent(a0) }
fn f10(name: String, segment: u8, memory_mb: u32, disk_mb: u32, without: Vec<String>) -> ::vm::MachineSpec { ::vm::MachineSpec { name, segment, memory_mb, disk_mb, without } }
fn f11() { fn is<T: Clone + Debug + Send + Sync + Unpin>() {} is::<::vm::MachineSpec>(); }
fn f12(a0: &mut ::vm::Testbed, a1: &::vm::fault::Fault) -> impl Future<Output = ::anyhow::Result<()>> + Send { <::vm::Testbed>::suffer(a0, a1) }
fn f13<'s>(a0: &'s mut ::vm::Testbed, a1: &[String]) -> ::anyhow::Result<impl Iterator<Item = &'s mut ::vm::Machine>> { <::vm::Testbed>::chosen(a0, a1) }
fn f14(a0: &mut ::vm::Testbed, a1: &[(&str, std::net::SocketAddr)]) -> impl Future<Output = ::anyhow::Result<std::net::SocketAddr>> + Send { <::vm::Testbed>::open_door(a0, a1) }
fn f15(a0: &::vm::Testbed, a1: &[String]) -> ::anyhow::Result<()> { <::vm::Testbed>::cut_off(a0, a1) }
fn f16(a0: &mut ::vm::Testbed, a1: &::vm::fault::Fault) -> impl Future<Output = ::anyhow::Result<()>> + Send { <::vm::Testbed>::inject(a0, a1) }
fn f17(a0: &[::vm::File]) -> impl Future<Output = ::anyhow::Result<::vm::Testbed>> + Send { <::vm::Testbed>::new(a0) }
fn f18(a0: &::vm::Testbed) -> &std::path::Path { <::vm::Testbed>::folder(a0) }
fn f19(a0: &mut ::vm::Testbed, a1: Vec<::vm::MachineSpec>) -> impl Future<Output = ::anyhow::Result<()>> + Send { <::vm::Testbed>::add(a0, a1) }
fn f20(a0: &::vm::Testbed) -> impl Iterator<Item = &::vm::Machine> { <::vm::Testbed>::machines(a0) }
fn f21<'s>(a0: &'s ::vm::Testbed, a1: &str) -> ::anyhow::Result<&'s ::vm::Machine> { <::vm::Testbed>::machine(a0, a1) }
fn f22<'s>(a0: &'s mut ::vm::Testbed, a1: &str) -> ::anyhow::Result<&'s mut ::vm::Machine> { <::vm::Testbed>::machine_mut(a0, a1) }
fn f23<'s>(a0: &'s mut ::vm::Testbed, a1: &[String]) -> ::anyhow::Result<impl Iterator<Item = &'s mut ::vm::Machine>> { <::vm::Testbed>::select(a0, a1) }
fn f24(a0: &mut ::vm::Testbed, a1: &[(&str, std::net::SocketAddr)]) -> impl Future<Output = ::anyhow::Result<std::net::SocketAddr>> + Send { <::vm::Testbed>::forward_port(a0, a1) }
fn f25(a0: &::vm::Testbed, a1: &str, a2: &str, a3: ::vm::Link) -> ::anyhow::Result<()> { <::vm::Testbed>::link(a0, a1, a2, a3) }
fn f26(a0: &::vm::Testbed, a1: &[String]) -> ::anyhow::Result<()> { <::vm::Testbed>::partition(a0, a1) }
fn f27(a0: &::vm::Testbed) { <::vm::Testbed>::heal(a0) }
fn f28() { fn is<T: Debug + Send + Sync + Unpin>() {} is::<::vm::Testbed>(); }
const C29: &str = ::vm::agent::VIRTIO_PORT;
const C30: &str = ::vm::agent::COMMAND_HEADER;
use ::vm::agent::BodyError as _;
use ::vm::agent::Body as _;
fn f33(a0: ::bytes::Bytes) -> ::vm::agent::CommandEvent { ::vm::agent::CommandEvent::Output(a0) }
fn f34(a0: ::bytes::Bytes) -> ::vm::agent::CommandEvent { ::vm::agent::CommandEvent::Error(a0) }
fn f35(a0: i32) -> ::vm::agent::CommandEvent { ::vm::agent::CommandEvent::End(a0) }
fn f36(a: ::vm::agent::CommandEvent) { match a { ::vm::agent::CommandEvent::Output(_) | ::vm::agent::CommandEvent::Error(_) | ::vm::agent::CommandEvent::End(_) => {} } }
fn f37(a0: &::vm::agent::CommandEvent) -> ::bytes::Bytes { <::vm::agent::CommandEvent>::encode(a0) }
fn f38(a0: &::vm::agent::CommandEvent) -> ::bytes::Bytes { <::vm::agent::CommandEvent>::write(a0) }
fn f39() { fn is<T: Clone + Debug + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::vm::agent::CommandEvent>(); }
fn f40(code: i32, output: Vec<u8>, errors: Vec<u8>) -> ::vm::agent::CommandOutput { ::vm::agent::CommandOutput { code, output, errors } }
fn f41() { fn is<T: Clone + Debug + Default + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::vm::agent::CommandOutput>(); }
fn f42(a0: &std::path::Path, a1: &str) -> impl Future<Output = ::anyhow::Result<::vm::agent::AgentClient>> + Send { <::vm::agent::AgentClient>::open(a0, a1) }
fn f43(a0: &::vm::agent::AgentClient, a1: &[&str], a2: ::vm::agent::Body) -> impl Future<Output = ::anyhow::Result<::vm::agent::RunningCommand>> + Send { <::vm::agent::AgentClient>::start(a0, a1, a2) }
fn f44(a0: &::vm::agent::AgentClient, a1: &[&str], a2: impl Into<::bytes::Bytes>) -> impl Future<Output = ::anyhow::Result<::vm::agent::CommandOutput>> { <::vm::agent::AgentClient>::run(a0, a1, a2) }
fn f45(a0: &::vm::agent::AgentClient, a1: &str) -> impl Future<Output = ::anyhow::Result<String>> + Send { <::vm::agent::AgentClient>::shell(a0, a1) }
fn f46(a0: &::vm::agent::AgentClient, a1: &str, a2: impl Into<::bytes::Bytes>) -> impl Future<Output = ::anyhow::Result<()>> { <::vm::agent::AgentClient>::put(a0, a1, a2) }
fn f47(a0: &::vm::agent::AgentClient, a1: &str) -> impl Future<Output = ::anyhow::Result<Vec<u8>>> + Send { <::vm::agent::AgentClient>::get(a0, a1) }
fn f48(a0: &::vm::agent::AgentClient, a1: std::net::SocketAddr) -> impl Future<Output = ::anyhow::Result<::hyper_util::rt::TokioIo<::hyper::upgrade::Upgraded>>> + Send { <::vm::agent::AgentClient>::connect(a0, a1) }
fn f49() { fn is<T: Clone + Debug + Send + Sync + Unpin>() {} is::<::vm::agent::AgentClient>(); }
fn f50(a0: &mut ::vm::agent::RunningCommand) -> impl Future<Output = ::anyhow::Result<::vm::agent::CommandEvent>> + Send { <::vm::agent::RunningCommand>::next(a0) }
fn f51() { fn is<T: Debug + Send + Sync + Unpin>() {} is::<::vm::agent::RunningCommand>(); }
fn f52(a0: &::http::Request<::hyper::body::Incoming>) -> ::anyhow::Result<Vec<String>> { ::vm::agent::read_command(a0) }
fn f53(a0: &::anyhow::Error) -> ::http::Response<::vm::agent::Body> { ::vm::agent::error_response(a0) }
fn f54(a0: impl Into<::bytes::Bytes>) -> ::vm::agent::Body { ::vm::agent::full_body(a0) }
const C55: std::time::Duration = ::vm::cluster::TIMEOUT;
const C56: &str = ::vm::cluster::INSTALL_DIR;
const C57: &str = ::vm::cluster::POD_IMAGE;
fn f58(masters: usize, workers: usize, far: usize, flags: Vec<String>) -> ::vm::cluster::ClusterSpec { ::vm::cluster::ClusterSpec { masters, workers, far, flags } }
fn f59() { fn is<T: Clone + Debug + Send + Sync + Unpin>() {} is::<::vm::cluster::ClusterSpec>(); }
fn f60(a0: &::vm::cluster::Cluster) -> &::vm::Testbed { <::vm::cluster::Cluster>::testbed(a0) }
fn f61(a0: &mut ::vm::cluster::Cluster) -> &mut ::vm::Testbed { <::vm::cluster::Cluster>::testbed_mut(a0) }
fn f62(a0: ::vm::cluster::Cluster) -> ::vm::Testbed { <::vm::cluster::Cluster>::into_testbed(a0) }
fn f63(a0: &::vm::cluster::Cluster) -> impl Future<Output = ::anyhow::Result<()>> { <::vm::cluster::Cluster>::until_healthy(a0) }
fn f64() -> impl Future<Output = ::anyhow::Result<::vm::Testbed>> + Send { ::vm::cluster::new_testbed() }
const C65: &str = ::vm::control::SOCKET;
fn f66(a0: ::vm::Testbed, a1: &std::path::Path) -> impl Future<Output = ::anyhow::Result<()>> + Send { ::vm::control::serve(a0, a1) }
fn f67() { fn is<T: Clone + Debug + PartialEq + Send + Sync + Unpin>() {} is::<::vm::fault::Fault>(); }
const C68: &str = ::vm::machine::CONSOLE_LOG;
use ::vm::machine::MachineSpec as _;
use ::vm::testbed::Testbed as _;
fn f71() -> ::anyhow::Result<()> { ::vm::testbed::check_available() }
use ::vm::Design as _;
use ::vm::Finished as _;
use ::vm::Rack as _;
use ::vm::cluster::Shape as _;
use ::vm::keeper::OWNER as _;
use ::vm::keeper::keep as _;
use ::vm::line::Line as _;
use ::vm::line::COMMAND as _;
use ::vm::line::Word as _;
use ::vm::line::Ended as _;
use ::vm::line::Running as _;
use ::vm::line::PORT as _;
use ::vm::line::refusal as _;
use ::vm::line::whole as _;
use ::vm::line::read_command as _;
use ::vm::rack::is_here as _;
