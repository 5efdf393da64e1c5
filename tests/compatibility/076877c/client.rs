//! Generated from release 076877c: what the crate `client` gave others in addition to the release before. Never run: it compiles as
//! long as their code does. Do not change a line to make it pass: keep the old path beside the new one, deprecated.
#![allow(deprecated, dead_code, unused_imports, private_interfaces, unreachable_patterns, clippy::all, clippy::pedantic, clippy::unwrap_used)]

use std::{collections::BTreeMap, fmt::{Debug, Display}, hash::Hash};

fn f1(a0: std::time::Duration, a1: std::time::Duration, a2: u32) -> std::time::Duration { <::client::Backoff>::delay(a0, a1, a2) }
fn f2(a0: ::client::Builder, a1: u64) -> ::client::Builder { <::client::Builder>::not_older_than(a0, a1) }
fn f3<E>(a0: ::client::Builder, a1: &str, a2: &str, a3: ::proto::forestay::api::v1::Selection) -> ::client::Builder where E: ::client::Entry { <::client::Builder>::watch_entries::<E>(a0, a1, a2, a3) }
fn f4<E>(a0: ::client::Builder, a1: &str, a2: &str, a3: impl Fn(&::client::Reflector, Option<&std::sync::Arc<E>>, Option<&std::sync::Arc<E>>) + Send + Sync + 'static) -> ::client::Builder where E: ::client::Entry { <::client::Builder>::on_entries::<E>(a0, a1, a2, a3) }
fn f5(a0: ::client::Builder, a1: &str, a2: &str, a3: impl Fn(&::client::Reflector, Option<&::proto::k8s::meta::v1::ObjectMeta>, Option<&::proto::k8s::meta::v1::ObjectMeta>) + Send + Sync + 'static) -> ::client::Builder { <::client::Builder>::on_meta(a0, a1, a2, a3) }
fn f6(a0: ::client::Builder, a1: &str, a2: &str, a3: impl Fn(&::client::Reflector) + Send + Sync + 'static) -> ::client::Builder { <::client::Builder>::on_coverage(a0, a1, a2, a3) }
use ::client::Cache as _;
fn f8(a0: &::client::Client) -> ::proto::forestay::node::v1::node_client::NodeClient<::tonic::transport::Channel> { <::client::Client>::nodes(a0) }
fn f9(a0: &::client::Client) -> ::proto::forestay::node::v1::network_client::NetworkClient<::tonic::transport::Channel> { <::client::Client>::network(a0) }
fn f10(a0: &::client::Client, a1: &str, a2: &str, a3: ::proto::k8s::authentication::v1::TokenRequestSpec) -> impl Future<Output = Result<::proto::k8s::authentication::v1::TokenRequestStatus, ::client::Error>> + Send { <::client::Client>::create_token(a0, a1, a2, a3) }
fn f11(a0: &::client::Client, a1: &str) -> impl Future<Output = Result<::serde_json::Value, ::client::Error>> + Send { <::client::Client>::get_json(a0, a1) }
fn f12() -> Result<::client::Config, ::client::ConfigError> { <::client::Config>::in_cluster() }
fn f13() { fn is<T: Debug + Display + Send + Sync + Unpin>() {} is::<::client::ConfigError>(); }
fn f14(api_version: String, kind: String, metadata: ::proto::k8s::meta::v1::ObjectMeta, fields: ::serde_json::Map<String, ::serde_json::Value>) -> ::client::DynamicObject { ::client::DynamicObject { api_version, kind, metadata, fields } }
fn f15(a0: &::proto::schema::Resource, a1: &str, a2: &str) -> ::client::DynamicObject { <::client::DynamicObject>::new(a0, a1, a2) }
fn f16(a0: &::proto::Object) -> Result<::client::DynamicObject, ::client::Error> { <::client::DynamicObject>::of(a0) }
fn f17(a0: &::client::DynamicObject) -> Result<::proto::Object, ::client::Error> { <::client::DynamicObject>::to_object(a0) }
fn f18() { fn is<T: Clone + Debug + Default + PartialEq + Send + Sync + Unpin>() {} is::<::client::DynamicObject>(); }
fn f19<X>(a0: &::proto::Object) -> Result<std::sync::Arc<X>, ::client::Error> where X: ::client::Entry { <X as ::client::Entry>::read_shared(a0) }
fn f20(a0: &::client::Error) -> bool { <::client::Error>::is_namespace_terminating(a0) }
fn f21(a0: &::client::Error) -> bool { <::client::Error>::is_transient(a0) }
fn f22() { fn is<T: Clone + Debug + Display + Send + Sync + Unpin>() {} is::<::client::Error>(); }
fn f23() { fn is<T: Clone + Debug + Default + PartialEq + Send + Sync + Unpin>() {} is::<::client::Partial>(); }
fn f24(a0: &::client::ReadGuard<'_>) -> u64 { <::client::ReadGuard<'_>>::revision(a0) }
use ::client::ReadGuard as _;
fn f26<E>(a0: &::client::Reflector, a1: &str, a2: &str) -> Option<::client::Cache<E>> where E: ::client::Entry { <::client::Reflector>::entries::<E>(a0, a1, a2) }
fn f27(a0: &::client::Reflector, a1: &str, a2: &str) -> Vec<(String, String, std::sync::Arc<::client::Partial>)> { <::client::Reflector>::metadata_by_index(a0, a1, a2) }
fn f28(a0: &::client::Reflector, a1: &str, a2: &str, a3: &str) -> usize { <::client::Reflector>::count_in(a0, a1, a2, a3) }
fn f29(a0: &::client::Reflector, a1: &str, a2: &str) -> Option<usize> { <::client::Reflector>::count(a0, a1, a2) }
fn f30(a0: &::client::Reflector, a1: ::client::Builder) { <::client::Reflector>::extend(a0, a1) }
fn f31(a0: &::client::Reflector, a1: &str, a2: &str) { <::client::Reflector>::unwatch(a0, a1, a2) }
fn f32(a0: &::client::Reflector, a1: &str, a2: &str) -> bool { <::client::Reflector>::is_requested(a0, a1, a2) }
fn f33(a0: &::client::Reflector) -> std::time::Instant { <::client::Reflector>::current_since(a0) }
fn f34(a0: &::client::Reflector) -> ::client::ReadGuard<'_> { <::client::Reflector>::read_lock(a0) }
fn f35(a0: &::proto::schema::Resource, a1: &str, a2: &str) -> ::proto::forestay::api::v1::Target { ::client::target_of(a0, a1, a2) }
fn f36<K>(a0: ::client::Action, a1: &K, a2: (&'static str, &'static str), a3: (&'static str, &'static str)) -> ::client::Action where K: ::proto::Kind { <::client::Action>::with_event::<K>(a0, a1, a2, a3) }
fn f37<X>(a0: &X, a1: ::client::controller::Watches, a2: &::proto::schema::Resource) -> ::client::controller::Watches where X: ::client::Controller { <X as ::client::Controller>::watches_of(a0, a1, a2) }
fn f38<X>(a0: &X, a1: &::client::Reflector, a2: &::client::Key, a3: ::jiff::Timestamp) -> impl Future<Output = ()> + Send where X: ::client::Controller { <X as ::client::Controller>::fetch(a0, a1, a2, a3) }
fn f39<X>(a0: &X, a1: &::client::Key, a2: Result<(), &::client::Error>) where X: ::client::Controller { <X as ::client::Controller>::executed(a0, a1, a2) }
fn f40<X>(a0: &X, a1: &::client::Key, a2: &X::Snapshot, a3: Result<(), &::client::Error>) where X: ::client::Controller { <X as ::client::Controller>::remember(a0, a1, a2, a3) }
use ::client::Queue as _;
use ::client::Cut as _;
use ::client::action::Note as _;
use ::client::action::Telling as _;
use ::client::controller::Host as _;
fn f46(a0: ::client::controller::Manager, a1: u64) -> ::client::controller::Manager { <::client::controller::Manager>::not_older_than(a0, a1) }
fn f47(a0: ::client::controller::Manager, a1: &[::proto::schema::Resource]) -> ::client::controller::Manager { <::client::controller::Manager>::with_resources(a0, a1) }
fn f48<C>(a0: ::client::controller::Manager, a1: C) -> ::client::controller::Manager where C: ::client::Controller { <::client::controller::Manager>::with::<C>(a0, a1) }
fn f49() { fn is<T: Send + Unpin>() {} is::<::client::controller::Manager>(); }
fn f50(a0: &::client::controller::Running, a1: &[::proto::schema::Resource]) { <::client::controller::Running>::follow(a0, a1) }
fn f51<K>(a0: ::client::controller::Watches, a1: impl Fn(&K, &K) -> bool + Send + Sync + 'static, a2: impl Fn(&::client::Reflector, &K) -> Vec<::client::Key> + Send + Sync + 'static) -> ::client::controller::Watches where K: ::proto::Resource { <::client::controller::Watches>::map_changes::<K>(a0, a1, a2) }
fn f52<E>(a0: ::client::controller::Watches, a1: &str, a2: &str, a3: impl Fn(&::client::Reflector, &E) -> Vec<::client::Key> + Send + Sync + 'static) -> ::client::controller::Watches where E: ::client::Entry { <::client::controller::Watches>::map_entries::<E>(a0, a1, a2, a3) }
fn f53(a0: ::client::controller::Watches, a1: &str, a2: &str, a3: impl Fn(&::client::Reflector) -> Vec<::client::Key> + Send + Sync + 'static) -> ::client::controller::Watches { <::client::controller::Watches>::map_coverage(a0, a1, a2, a3) }
fn f54(a0: ::client::controller::Watches, a1: &str, a2: &str, a3: impl Fn(&::client::Reflector, &::proto::k8s::meta::v1::ObjectMeta) -> Vec<::client::Key> + Send + Sync + 'static) -> ::client::controller::Watches { <::client::controller::Watches>::map_meta(a0, a1, a2, a3) }
fn f55(regarding: ::proto::k8s::core::v1::ObjectReference, r#type: String, reason: String, message: String) -> ::client::events::EventRecord { ::client::events::EventRecord { regarding, r#type, reason, message } }
fn f56<K>(a0: &K, a1: &str, a2: &str, a3: impl Into<String>) -> ::client::events::EventRecord where K: ::proto::Kind { <::client::events::EventRecord>::new::<K>(a0, a1, a2, a3) }
fn f57() { fn is<T: Clone + Debug + PartialEq + Send + Sync + Unpin>() {} is::<::client::events::EventRecord>(); }
use ::client::events::reference as _;
fn f59(a0: &[impl AsRef<std::path::Path>]) -> Result<::client::kubeconfig::Kubeconfig, ::client::ConfigError> { <::client::kubeconfig::Kubeconfig>::read(a0) }
fn f60(a0: &::client::kubeconfig::Kubeconfig) -> impl Iterator<Item = (&std::path::Path, &::serde_json::Value)> { <::client::kubeconfig::Kubeconfig>::documents(a0) }
fn f61(a0: &::client::kubeconfig::Kubeconfig) -> Option<&str> { <::client::kubeconfig::Kubeconfig>::current_context(a0) }
fn f62<'s>(a0: &'s ::client::kubeconfig::Kubeconfig, a1: &str) -> BTreeMap<&'s str, (&'s std::path::Path, &'s ::serde_json::Value)> { <::client::kubeconfig::Kubeconfig>::entries(a0, a1) }
fn f63(a0: &::client::kubeconfig::Kubeconfig, a1: &::client::kubeconfig::Overrides) -> Result<::client::Config, ::client::ConfigError> { <::client::kubeconfig::Kubeconfig>::config(a0, a1) }
fn f64() { fn is<T: Send + Sync + Unpin>() {} is::<::client::kubeconfig::Kubeconfig>(); }
fn f65() { fn is<T: Clone + Debug + Default + Send + Sync + Unpin>() {} is::<::client::kubeconfig::Overrides>(); }
fn f66(a0: &::client::Client) -> impl Future<Output = ()> + Send { ::client::contract::custom_resources(a0) }
fn f67<K>(a0: &::client::fake::FakeApi, a1: &str, a2: &str, a3: impl FnOnce(&mut K)) -> Option<K> where K: ::proto::Resource { <::client::fake::FakeApi>::try_edit::<K>(a0, a1, a2, a3) }
fn f68(a0: &::client::fake::FakeApi, a1: &::proto::forestay::api::v1::Target) -> Option<::proto::Object> { <::client::fake::FakeApi>::object(a0, a1) }
fn f69(a0: &::client::fake::FakeApi, a1: &str) { <::client::fake::FakeApi>::establish(a0, a1) }
fn f70(a0: &::client::fake::FakeApi, a1: &str) { <::client::fake::FakeApi>::forbid_watching(a0, a1) }
fn f71<K>(a0: &::client::fake::FakeApi, a1: &str, a2: &str) -> bool where K: ::proto::Resource { <::client::fake::FakeApi>::is_watched::<K>(a0, a1, a2) }
fn f72(a0: &::client::fake::FakeApi) -> Vec<::proto::forestay::api::v1::WatchSet> { <::client::fake::FakeApi>::watched_sets(a0) }
fn f73(a0: &::client::election::Term) -> u64 { <::client::election::Term>::revision(a0) }
fn f74(regarding: ::proto::k8s::core::v1::ObjectReference, done: (&'static str, &'static str), failed: (&'static str, &'static str)) -> ::client::action::OutcomeEvent { ::client::action::OutcomeEvent { regarding, done, failed } }
fn f75() { fn is<T: Clone + Debug + PartialEq + Send + Sync + Unpin>() {} is::<::client::action::OutcomeEvent>(); }
