//! Generated from release 076877c: what the crate `model` gave others in addition to the release before. Never run: it compiles as
//! long as their code does. Do not change a line to make it pass: keep the old path beside the new one, deprecated.
#![allow(deprecated, dead_code, unused_imports, private_interfaces, unreachable_patterns, clippy::all, clippy::pedantic, clippy::unwrap_used)]

use std::{collections::BTreeMap, fmt::{Debug, Display}, hash::Hash};

fn f1(a0: &str) -> Result<::model::cron::Schedule, String> { <::model::cron::Schedule>::parse(a0) }
fn f2(a0: ::model::cron::Schedule, a1: ::jiff::tz::TimeZone) -> ::model::cron::Schedule { <::model::cron::Schedule>::in_zone(a0, a1) }
fn f3(a0: &::model::cron::Schedule, a1: ::jiff::Timestamp) -> Option<::jiff::Timestamp> { <::model::cron::Schedule>::next(a0, a1) }
fn f4(a0: &::model::cron::Schedule, a1: ::jiff::Timestamp, a2: ::jiff::Timestamp) -> Option<::jiff::Timestamp> { <::model::cron::Schedule>::latest(a0, a1, a2) }
fn f5() { fn is<T: Clone + Debug + PartialEq + Send + Sync + Unpin>() {} is::<::model::cron::Schedule>(); }
fn f6(a0: &str) -> Result<::jiff::tz::TimeZone, String> { ::model::cron::time_zone(a0) }
const C7: &str = ::model::custom_resource::ESTABLISHED;
fn f8(a0: &::proto::k8s::apiextensions::v1::CustomResourceDefinition) -> bool { ::model::custom_resource::is_established(a0) }
fn f9(a0: &::proto::k8s::apiextensions::v1::CustomResourceDefinition) -> Vec<::proto::schema::Resource> { ::model::custom_resource::served(a0) }
fn f10(a0: &::proto::k8s::apiextensions::v1::CustomResourceDefinition) -> Vec<::proto::schema::Resource> { ::model::custom_resource::requested(a0) }
const C11: &str = ::model::disruption::DISRUPTION_ALLOWED;
const C12: &str = ::model::disruption::DISRUPTION_TARGET;
const C13: &str = ::model::disruption::SYNC_FAILED;
const C14: i64 = ::model::disruption::DELETION_TIMEOUT_SECONDS;
fn f15(a0: &::proto::k8s::policy::v1::PodDisruptionBudget) -> ::model::selector::Labels { ::model::disruption::selector(a0) }
fn f16(a0: &::proto::k8s::core::v1::Pod) -> bool { ::model::disruption::is_unprotected(a0) }
fn f17(a0: &mut ::proto::k8s::policy::v1::PodDisruptionBudget, a1: ::proto::k8s::meta::v1::Time) { ::model::disruption::set_allowed_condition(a0, a1) }
fn f18(a0: &mut ::proto::k8s::core::v1::Pod, a1: &str, a2: &str, a3: ::proto::k8s::meta::v1::Time) -> bool { ::model::disruption::mark_target(a0, a1, a2, a3) }
fn f19(a0: &::proto::k8s::policy::v1::PodDisruptionBudget) -> bool { ::model::disruption::is_observed(a0) }
fn f20(a0: &::proto::k8s::policy::v1::PodDisruptionBudget, a1: &::proto::k8s::core::v1::Pod) -> bool { ::model::disruption::covers(a0, a1) }
fn f21() -> ::model::int_or_percent::Rounding { ::model::int_or_percent::Rounding::Up }
fn f22() -> ::model::int_or_percent::Rounding { ::model::int_or_percent::Rounding::Down }
fn f23(a: ::model::int_or_percent::Rounding) { match a { ::model::int_or_percent::Rounding::Up | ::model::int_or_percent::Rounding::Down => {} } }
fn f24() { fn is<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::int_or_percent::Rounding>(); }
fn f25(a0: &::proto::k8s::intstr::IntOrString, a1: i32, a2: ::model::int_or_percent::Rounding) -> Option<i32> { ::model::int_or_percent::scaled_value(a0, a1, a2) }
fn f26(a0: &::proto::k8s::intstr::IntOrString) -> Option<i32> { ::model::int_or_percent::percent(a0) }
fn f27() -> ::model::ip_family::Family { ::model::ip_family::Family::IPv4 }
fn f28() -> ::model::ip_family::Family { ::model::ip_family::Family::IPv6 }
fn f29(a: ::model::ip_family::Family) { match a { ::model::ip_family::Family::IPv4 | ::model::ip_family::Family::IPv6 => {} } }
const C30: [::model::ip_family::Family; 2] = <::model::ip_family::Family>::ALL;
fn f31(a0: std::net::IpAddr) -> ::model::ip_family::Family { <::model::ip_family::Family>::of(a0) }
fn f32(a0: ::ipnet::IpNet) -> ::model::ip_family::Family { <::model::ip_family::Family>::of_network(a0) }
fn f33(a0: ::model::ip_family::Family) -> &'static str { <::model::ip_family::Family>::name(a0) }
fn f34(a0: ::model::ip_family::Family) -> ::model::ip_family::Family { <::model::ip_family::Family>::other(a0) }
fn f35(a0: ::model::ip_family::Family) -> u8 { <::model::ip_family::Family>::prefix_max(a0) }
fn f36() { fn is<T: Clone + Copy + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::model::ip_family::Family>(); }
fn f37(a0: &::model::ip_family::Cidrs) -> ::ipnet::IpNet { <::model::ip_family::Cidrs>::first(a0) }
fn f38(a0: &::model::ip_family::Cidrs) -> impl Iterator<Item = ::ipnet::IpNet> { <::model::ip_family::Cidrs>::iter(a0) }
fn f39(a0: &::model::ip_family::Cidrs) -> impl Iterator<Item = ::model::ip_family::Family> { <::model::ip_family::Cidrs>::families(a0) }
fn f40(a0: &::model::ip_family::Cidrs, a1: ::model::ip_family::Family) -> Option<::ipnet::IpNet> { <::model::ip_family::Cidrs>::of(a0, a1) }
fn f41(a0: &::model::ip_family::Cidrs, a1: std::net::IpAddr) -> bool { <::model::ip_family::Cidrs>::contains(a0, a1) }
fn f42(a0: &::model::ip_family::Cidrs, a1: &::model::ip_family::Cidrs) -> bool { <::model::ip_family::Cidrs>::overlaps(a0, a1) }
fn f43<'text>(a0: impl IntoIterator<Item = &'text String>) -> Option<::model::ip_family::Cidrs> { <::model::ip_family::Cidrs>::of_texts(a0) }
fn f44() { fn is<T: Clone + Copy + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::ip_family::Cidrs>(); }
fn f45(a0: ::ipnet::IpNet, a1: u32) -> Option<std::net::IpAddr> { ::model::ip_family::nth_address(a0, a1) }
fn f46(a0: &str, a1: i32) -> ::model::job::Indexes { <::model::job::Indexes>::parse(a0, a1) }
fn f47(a0: &str, a1: i32) -> Result<::model::job::Indexes, String> { <::model::job::Indexes>::parse_strict(a0, a1) }
fn f48(a0: &::model::job::Indexes) -> bool { <::model::job::Indexes>::is_empty(a0) }
fn f49(a0: &::model::job::Indexes) -> usize { <::model::job::Indexes>::len(a0) }
fn f50(a0: &::model::job::Indexes, a1: i32) -> bool { <::model::job::Indexes>::contains(a0, a1) }
fn f51(a0: &::model::job::Indexes, a1: &::model::job::Indexes) -> ::model::job::Indexes { <::model::job::Indexes>::union(a0, a1) }
fn f52(a0: &::model::job::Indexes, a1: &::model::job::Indexes) -> ::model::job::Indexes { <::model::job::Indexes>::intersection(a0, a1) }
fn f53(a0: &::model::job::Indexes) -> Option<i32> { <::model::job::Indexes>::first(a0) }
fn f54(a0: &::model::job::Indexes) -> impl Iterator<Item = i32> + '_ { <::model::job::Indexes>::missing(a0) }
fn f55() { fn is<T: Clone + Debug + Default + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::job::Indexes>(); }
const C56: &str = ::model::job::TRACKING_FINALIZER;
const C57: &str = ::model::job::COMPLETION_INDEX;
const C58: &str = ::model::job::CONTROLLER_UID;
const C59: &str = ::model::job::JOB_NAME;
const C60: &str = ::model::job::LEGACY_CONTROLLER_UID;
const C61: &str = ::model::job::LEGACY_JOB_NAME;
fn f62(a0: &::proto::k8s::batch::v1::Job) -> &::proto::k8s::batch::v1::JobSpec { ::model::job::spec(a0) }
fn f63(a0: &::proto::k8s::batch::v1::Job) -> &::proto::k8s::batch::v1::JobStatus { ::model::job::status(a0) }
fn f64(a0: &::proto::k8s::batch::v1::Job, a1: &str) -> bool { ::model::job::is_true(a0, a1) }
fn f65(a0: &::proto::k8s::batch::v1::Job) -> Option<&::proto::k8s::batch::v1::JobCondition> { ::model::job::end(a0) }
fn f66(a0: &::proto::k8s::batch::v1::JobSpec) -> bool { ::model::job::is_indexed(a0) }
fn f67(a0: ::serde_json::Value) -> ::serde_json::Value { ::model::json::sorted(a0) }
fn f68(a0: &::serde_json::Value) -> String { ::model::json::compact(a0) }
fn f69(a0: &str) -> String { ::model::json::escaped(a0) }
fn f70() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::jsonpath::Error>(); }
fn f71(a0: &str) -> Result<::model::jsonpath::JsonPath, ::model::jsonpath::Error> { <::model::jsonpath::JsonPath>::parse(a0) }
fn f72(a0: &str) -> Result<::model::jsonpath::JsonPath, ::model::jsonpath::Error> { <::model::jsonpath::JsonPath>::parse_path(a0) }
fn f73<'a>(a0: &::model::jsonpath::JsonPath, a1: &'a ::serde_json::Value) -> Vec<&'a ::serde_json::Value> { <::model::jsonpath::JsonPath>::values(a0, a1) }
fn f74(a0: &::model::jsonpath::JsonPath, a1: &::serde_json::Value) -> String { <::model::jsonpath::JsonPath>::text(a0, a1) }
fn f75() { fn is<T: Clone + Debug + PartialEq + Send + Sync + Unpin>() {} is::<::model::jsonpath::JsonPath>(); }
fn f76(a0: &::serde_json::Value) -> String { ::model::jsonpath::shown(a0) }
const C77: &str = ::model::load_balancer::CLASS;
const C78: &str = ::model::load_balancer::ALLOCATED;
fn f79(a0: &::proto::k8s::core::v1::Service) -> bool { ::model::load_balancer::is_own(a0) }
fn f80(a0: &::proto::k8s::core::v1::Service) -> &[::proto::k8s::core::v1::LoadBalancerIngress] { ::model::load_balancer::ingress(a0) }
fn f81(a0: &::proto::k8s::core::v1::Service) -> impl Iterator<Item = std::net::IpAddr> { ::model::load_balancer::addresses(a0) }
fn f82(a0: &::proto::k8s::core::v1::Service) -> bool { ::model::load_balancer::is_allocated(a0) }
fn f83(a0: &::proto::k8s::core::v1::Service) -> impl Iterator<Item = std::net::IpAddr> { ::model::load_balancer::announced_addresses(a0) }
fn f84<'a, S>(schema: S, live: &'a ::serde_json::Value, config: &'a ::serde_json::Value, entries: &'a [::proto::k8s::meta::v1::ManagedFieldsEntry], writer: ::model::managed_fields::Writer<'a>, unwritten: &'a [&'a str], is_forced: bool, stored: &'a dyn Fn(&::serde_json::Value) -> Result<::serde_json::Value, String>) -> ::model::managed_fields::Application<'a, S> { ::model::managed_fields::Application { schema, live, config, entries, writer, unwritten, is_forced, stored } }
use ::model::managed_fields::Application as _;
fn f86(object: ::serde_json::Value, entries: Vec<::proto::k8s::meta::v1::ManagedFieldsEntry>) -> ::model::managed_fields::Applied { ::model::managed_fields::Applied { object, entries } }
fn f87() { fn is<T: Clone + Debug + PartialEq + Send + Sync + Unpin>() {} is::<::model::managed_fields::Applied>(); }
fn f88(owner: String, field: String) -> ::model::managed_fields::Conflict { ::model::managed_fields::Conflict { owner, field } }
fn f89() { fn is<T: Clone + Debug + Eq + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::model::managed_fields::Conflict>(); }
fn f90(a0: Vec<String>) -> ::model::managed_fields::Error { ::model::managed_fields::Error::Invalid(a0) }
fn f91(a0: Vec<::model::managed_fields::Conflict>) -> ::model::managed_fields::Error { ::model::managed_fields::Error::Conflicts(a0) }
fn f92(a: ::model::managed_fields::Error) { match a { ::model::managed_fields::Error::Invalid(_) | ::model::managed_fields::Error::Conflicts(_) => {} } }
fn f93() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::managed_fields::Error>(); }
fn f94<'s, 'a, S>(a0: &::model::managed_fields::Application<'a, S>) -> Result<::model::managed_fields::Applied, ::model::managed_fields::Error> where S: ::model::schema::Schema<'s> { ::model::managed_fields::apply::<S>(a0) }
fn f95(a0: &[::model::managed_fields::Conflict]) -> String { ::model::managed_fields::conflict_message(a0) }
fn f96<'a>(added: ::model::managed_fields::FieldSet<'a>, modified: ::model::managed_fields::FieldSet<'a>, removed: ::model::managed_fields::FieldSet<'a>) -> ::model::managed_fields::Changes<'a> { ::model::managed_fields::Changes { added, modified, removed } }
fn f97<'a>(a0: &::model::managed_fields::Changes<'a>) -> bool { <::model::managed_fields::Changes<'a>>::is_empty(a0) }
fn f98<'a>(a0: &::model::managed_fields::Changes<'a>) -> ::model::managed_fields::FieldSet<'a> { <::model::managed_fields::Changes<'a>>::written(a0) }
fn f99<'a>(a0: ::model::managed_fields::Changes<'a>, a1: &[&str]) -> ::model::managed_fields::Changes<'a> { <::model::managed_fields::Changes<'a>>::without_system_fields(a0, a1) }
fn f100<'a>(a0: ::model::managed_fields::Changes<'a>) -> ::model::managed_fields::Changes<'static> { <::model::managed_fields::Changes<'a>>::into_owned(a0) }
use ::model::managed_fields::Changes as _;
fn f102<'a>(a0: std::borrow::Cow<'a, str>) -> ::model::managed_fields::PathElement<'a> { ::model::managed_fields::PathElement::Field(a0) }
fn f103<'a>(a0: Vec<(std::borrow::Cow<'a, str>, ::model::managed_fields::Scalar<'a>)>) -> ::model::managed_fields::PathElement<'a> { ::model::managed_fields::PathElement::Key(a0) }
fn f104<'a>(a0: ::model::managed_fields::Scalar<'a>) -> ::model::managed_fields::PathElement<'a> { ::model::managed_fields::PathElement::Value(a0) }
fn f105<'a>(a0: i64) -> ::model::managed_fields::PathElement<'a> { ::model::managed_fields::PathElement::Index(a0) }
fn f106<'a>(a: ::model::managed_fields::PathElement<'a>) { match a { ::model::managed_fields::PathElement::Field(_) | ::model::managed_fields::PathElement::Key(_) | ::model::managed_fields::PathElement::Value(_) | ::model::managed_fields::PathElement::Index(_) => {} } }
fn f107<'a>(a0: &'a str) -> ::model::managed_fields::PathElement<'a> { <::model::managed_fields::PathElement<'a>>::field(a0) }
use ::model::managed_fields::PathElement as _;
fn f109<'a>(a0: i64) -> ::model::managed_fields::Scalar<'a> { ::model::managed_fields::Scalar::Integer(a0) }
fn f110<'a>(a0: std::borrow::Cow<'a, str>) -> ::model::managed_fields::Scalar<'a> { ::model::managed_fields::Scalar::Decimal(a0) }
fn f111<'a>(a0: std::borrow::Cow<'a, str>) -> ::model::managed_fields::Scalar<'a> { ::model::managed_fields::Scalar::String(a0) }
fn f112<'a>(a0: bool) -> ::model::managed_fields::Scalar<'a> { ::model::managed_fields::Scalar::Boolean(a0) }
fn f113<'a>() -> ::model::managed_fields::Scalar<'a> { ::model::managed_fields::Scalar::Null }
fn f114<'a>(a: ::model::managed_fields::Scalar<'a>) { match a { ::model::managed_fields::Scalar::Integer(_) | ::model::managed_fields::Scalar::Decimal(_) | ::model::managed_fields::Scalar::String(_) | ::model::managed_fields::Scalar::Boolean(_) | ::model::managed_fields::Scalar::Null => {} } }
use ::model::managed_fields::Scalar as _;
fn f116(a0: ::proto::wire::Malformed) -> ::model::managed_fields::EncodedError { ::model::managed_fields::EncodedError::Protobuf(a0) }
fn f117(a0: ::proto::codec::Error) -> ::model::managed_fields::EncodedError { ::model::managed_fields::EncodedError::Json(a0) }
fn f118(a: ::model::managed_fields::EncodedError) { match a { ::model::managed_fields::EncodedError::Protobuf(_) | ::model::managed_fields::EncodedError::Json(_) => {} } }
fn f119() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::managed_fields::EncodedError>(); }
fn f120<'a>(a0: ::proto::codec::MessageId, a1: &'a [u8], a2: &'a [u8]) -> Result<::model::managed_fields::Changes<'a>, ::model::managed_fields::EncodedError> { ::model::managed_fields::changes(a0, a1, a2) }
fn f121<'a>(manager: &'a str, api_version: &'a str, subresource: &'a str, now: ::proto::k8s::meta::v1::Time) -> ::model::managed_fields::Writer<'a> { ::model::managed_fields::Writer { manager, api_version, subresource, now } }
use ::model::managed_fields::Writer as _;
fn f123(a0: &[::proto::k8s::meta::v1::ManagedFieldsEntry], a1: &[::proto::k8s::meta::v1::ManagedFieldsEntry]) -> bool { ::model::managed_fields::are_equal_but_for_times(a0, a1) }
fn f124(a0: &[::proto::k8s::meta::v1::ManagedFieldsEntry]) -> bool { ::model::managed_fields::are_valid(a0) }
fn f125(a0: &[::proto::k8s::meta::v1::ManagedFieldsEntry]) -> bool { ::model::managed_fields::is_reset(a0) }
const C126: &str = ::model::managed_fields::LAST_APPLIED;
fn f127(a0: &[::proto::k8s::meta::v1::ManagedFieldsEntry], a1: &::model::managed_fields::Writer<'_>) -> Option<Vec<::proto::k8s::meta::v1::ManagedFieldsEntry>> { ::model::managed_fields::migrated_from_client_side_apply(a0, a1) }
const C128: &str = ::model::managed_fields::REPLICAS;
fn f129(a0: &[::proto::k8s::meta::v1::ManagedFieldsEntry], a1: &str) -> Vec<::proto::k8s::meta::v1::ManagedFieldsEntry> { ::model::managed_fields::scale_entries(a0, a1) }
fn f130(a0: &[::proto::k8s::meta::v1::ManagedFieldsEntry], a1: &[::proto::k8s::meta::v1::ManagedFieldsEntry], a2: &str, a3: &str) -> Vec<::proto::k8s::meta::v1::ManagedFieldsEntry> { ::model::managed_fields::with_scale_entries(a0, a1, a2, a3) }
fn f131<'a>(a0: &'a [u8]) -> Result<::model::managed_fields::FieldSet<'a>, ::serde_json::Error> { <::model::managed_fields::FieldSet<'a>>::from_json(a0) }
fn f132<'a>(a0: &::model::managed_fields::FieldSet<'a>) -> Vec<u8> { <::model::managed_fields::FieldSet<'a>>::to_json(a0) }
fn f133<'a>(a0: &::model::managed_fields::FieldSet<'a>) -> bool { <::model::managed_fields::FieldSet<'a>>::is_empty(a0) }
fn f134<'a>(a0: &::model::managed_fields::FieldSet<'a>, a1: &[::model::managed_fields::PathElement<'_>]) -> bool { <::model::managed_fields::FieldSet<'a>>::contains(a0, a1) }
fn f135<'a>(a0: &::model::managed_fields::FieldSet<'a>, a1: &::model::managed_fields::FieldSet<'a>) -> ::model::managed_fields::FieldSet<'a> { <::model::managed_fields::FieldSet<'a>>::union(a0, a1) }
fn f136<'a>(a0: &::model::managed_fields::FieldSet<'a>, a1: &::model::managed_fields::FieldSet<'_>) -> ::model::managed_fields::FieldSet<'a> { <::model::managed_fields::FieldSet<'a>>::intersection(a0, a1) }
fn f137<'a>(a0: &::model::managed_fields::FieldSet<'a>, a1: &::model::managed_fields::FieldSet<'_>) -> ::model::managed_fields::FieldSet<'a> { <::model::managed_fields::FieldSet<'a>>::difference(a0, a1) }
fn f138<'a>(a0: &::model::managed_fields::FieldSet<'a>, a1: &::model::managed_fields::FieldSet<'_>) -> bool { <::model::managed_fields::FieldSet<'a>>::intersects(a0, a1) }
fn f139<'a>(a0: &::model::managed_fields::FieldSet<'a>, a1: &::model::managed_fields::FieldSet<'_>) -> bool { <::model::managed_fields::FieldSet<'a>>::includes(a0, a1) }
fn f140<'a>(a0: &::model::managed_fields::FieldSet<'a>) -> Vec<Vec<::model::managed_fields::PathElement<'a>>> { <::model::managed_fields::FieldSet<'a>>::paths(a0) }
fn f141<'a>(a0: ::model::managed_fields::FieldSet<'a>) -> ::model::managed_fields::FieldSet<'static> { <::model::managed_fields::FieldSet<'a>>::into_owned(a0) }
use ::model::managed_fields::FieldSet as _;
const C143: &str = ::model::managed_fields::BEFORE_FIRST_APPLY;
fn f144<'a>(a0: &'a [::proto::k8s::meta::v1::ManagedFieldsEntry], a1: &::model::managed_fields::Changes<'a>, a2: &::model::managed_fields::Writer<'a>) -> Vec<::proto::k8s::meta::v1::ManagedFieldsEntry> { ::model::managed_fields::updated(a0, a1, a2) }
fn f145<'s: 'a, 'a, S>(a0: S, a1: &'a ::serde_json::Value, a2: &'a ::serde_json::Value) -> ::model::managed_fields::Changes<'a> where S: ::model::schema::Schema<'s> { ::model::managed_fields::value_changes::<S>(a0, a1, a2) }
const C146: &str = ::model::node::NAME_FIELD;
fn f147(a0: &::proto::k8s::core::v1::PodSpec, a1: &str, a2: &BTreeMap<String, String>) -> bool { ::model::node::is_selected(a0, a1, a2) }
fn f148(a0: &::proto::k8s::core::v1::NodeSelector, a1: &str, a2: &BTreeMap<String, String>) -> bool { ::model::node::matches(a0, a1, a2) }
fn f149(a0: &::proto::k8s::core::v1::NodeSelectorTerm, a1: &str, a2: &BTreeMap<String, String>) -> bool { ::model::node::matches_term(a0, a1, a2) }
fn f150<'a>(a0: &'a [::proto::k8s::core::v1::Taint], a1: &[::proto::k8s::core::v1::Toleration], a2: &[&str]) -> Option<&'a ::proto::k8s::core::v1::Taint> { ::model::node::untolerated(a0, a1, a2) }
fn f151(a0: &::proto::k8s::core::v1::Taint, a1: &[::proto::k8s::core::v1::Toleration]) -> bool { ::model::node::is_tolerated(a0, a1) }
fn f152(a0: &::proto::k8s::core::v1::Toleration, a1: &::proto::k8s::core::v1::Taint) -> bool { ::model::node::tolerates(a0, a1) }
fn f153() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::patch::Error>(); }
fn f154(a0: &::proto::k8s::core::v1::EphemeralContainer) -> ::proto::k8s::core::v1::Container { ::model::pod::ephemeral_container(a0) }
fn f155(a0: &::proto::k8s::core::v1::Pod) -> impl Iterator<Item = &str> { ::model::pod::container_names(a0) }
fn f156(a0: &::proto::k8s::core::v1::ResourceQuota, a1: &::proto::k8s::core::v1::PersistentVolumeClaim) -> bool { ::model::quota::covers_claim(a0, a1) }
const C157: usize = ::model::rbac::COMBINATIONS_MAX;
fn f158(a0: &[::proto::k8s::rbac::v1::PolicyRule], a1: &[::proto::k8s::rbac::v1::PolicyRule]) -> usize { ::model::rbac::combinations(a0, a1) }
fn f159(a0: Vec<::proto::k8s::rbac::v1::PolicyRule>) -> Vec<::proto::k8s::rbac::v1::PolicyRule> { ::model::rbac::compact(a0) }
fn f160(a0: &::proto::k8s::rbac::v1::PolicyRule) -> String { ::model::rbac::describe(a0) }
fn f161(a0: &[::proto::k8s::rbac::v1::PolicyRule], a1: &[::proto::k8s::rbac::v1::PolicyRule]) -> Vec<::proto::k8s::rbac::v1::PolicyRule> { ::model::rbac::uncovered(a0, a1) }
const C162: &str = ::model::rbac::AUTO_UPDATE;
use ::model::rbac::Binding as _;
fn f164<X>(a0: &X) -> Option<&::proto::k8s::rbac::v1::RoleRef> where X: ::model::rbac::Binding { <X as ::model::rbac::Binding>::role(a0) }
fn f165<X>(a0: &mut X, a1: ::proto::k8s::rbac::v1::RoleRef) where X: ::model::rbac::Binding { <X as ::model::rbac::Binding>::set_role(a0, a1) }
fn f166<X>(a0: &X) -> &Vec<::proto::k8s::rbac::v1::Subject> where X: ::model::rbac::Binding { <X as ::model::rbac::Binding>::subjects(a0) }
fn f167<X>(a0: &mut X) -> &mut Vec<::proto::k8s::rbac::v1::Subject> where X: ::model::rbac::Binding { <X as ::model::rbac::Binding>::subjects_mut(a0) }
fn f168<K>(operation: ::model::rbac::Operation, object: K, is_protected: bool, missing_rules: Vec<::proto::k8s::rbac::v1::PolicyRule>, extra_rules: Vec<::proto::k8s::rbac::v1::PolicyRule>, missing_subjects: Vec<::proto::k8s::rbac::v1::Subject>, extra_subjects: Vec<::proto::k8s::rbac::v1::Subject>) -> ::model::rbac::Difference<K> { ::model::rbac::Difference { operation, object, is_protected, missing_rules, extra_rules, missing_subjects, extra_subjects } }
use ::model::rbac::Difference as _;
fn f170() -> ::model::rbac::Extras { ::model::rbac::Extras::Keep }
fn f171() -> ::model::rbac::Extras { ::model::rbac::Extras::Remove }
fn f172(a: ::model::rbac::Extras) { match a { ::model::rbac::Extras::Keep | ::model::rbac::Extras::Remove => {} } }
fn f173() { fn is<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::rbac::Extras>(); }
fn f174() -> ::model::rbac::Operation { ::model::rbac::Operation::None }
fn f175() -> ::model::rbac::Operation { ::model::rbac::Operation::Create }
fn f176() -> ::model::rbac::Operation { ::model::rbac::Operation::Update }
fn f177() -> ::model::rbac::Operation { ::model::rbac::Operation::Recreate }
fn f178(a: ::model::rbac::Operation) { match a { ::model::rbac::Operation::None | ::model::rbac::Operation::Create | ::model::rbac::Operation::Update | ::model::rbac::Operation::Recreate => {} } }
fn f179() { fn is<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::rbac::Operation>(); }
use ::model::rbac::Rules as _;
fn f181<X>(a0: &X) -> &Vec<::proto::k8s::rbac::v1::PolicyRule> where X: ::model::rbac::Rules { <X as ::model::rbac::Rules>::rules(a0) }
fn f182<X>(a0: &mut X) -> &mut Vec<::proto::k8s::rbac::v1::PolicyRule> where X: ::model::rbac::Rules { <X as ::model::rbac::Rules>::rules_mut(a0) }
fn f183<X>(a0: &X) -> Option<&::proto::k8s::rbac::v1::AggregationRule> where X: ::model::rbac::Rules { <X as ::model::rbac::Rules>::aggregation(a0) }
fn f184<X>(a0: &mut X, a1: Option<::proto::k8s::rbac::v1::AggregationRule>) where X: ::model::rbac::Rules { <X as ::model::rbac::Rules>::set_aggregation(a0, a1) }
fn f185<K>(a0: Option<&K>, a1: &K, a2: ::model::rbac::Extras) -> ::model::rbac::Difference<K> where K: ::model::rbac::Binding { ::model::rbac::reconcile_binding::<K>(a0, a1, a2) }
fn f186<K>(a0: Option<&K>, a1: &K, a2: ::model::rbac::Extras) -> ::model::rbac::Difference<K> where K: ::model::rbac::Rules { ::model::rbac::reconcile_role::<K>(a0, a1, a2) }
const C187: &str = ::model::rbac::GROUP;
fn f188<'a>(verb: &'a str, group: &'a str, resource: &'a str, subresource: &'a str, name: &'a str) -> ::model::rbac::Request<'a> { ::model::rbac::Request::Resource { verb, group, resource, subresource, name } }
fn f189<'a>(verb: &'a str, path: &'a str) -> ::model::rbac::Request<'a> { ::model::rbac::Request::Path { verb, path } }
fn f190<'a>(a: ::model::rbac::Request<'a>) { match a { ::model::rbac::Request::Resource { .. } | ::model::rbac::Request::Path { .. } => {} } }
use ::model::rbac::Request as _;
fn f192(a0: &mut [::proto::k8s::rbac::v1::Subject], a1: &mut ::proto::k8s::rbac::v1::RoleRef) { ::model::rbac::set_default_groups(a0, a1) }
fn f193(a0: &::proto::k8s::rbac::v1::PolicyRule, a1: &::model::rbac::Request<'_>) -> bool { ::model::rbac::allows(a0, a1) }
fn f194<'a>(a0: &::proto::k8s::rbac::v1::ClusterRole, a1: impl IntoIterator<Item = &'a ::proto::k8s::rbac::v1::ClusterRole>) -> Result<Vec<::proto::k8s::rbac::v1::PolicyRule>, ::model::selector::Error> { ::model::rbac::aggregated(a0, a1) }
const C195: &str = ::model::resource_claim::FINALIZER;
const C196: &str = ::model::resource_claim::ENTRY_ANNOTATION;
fn f197<'a>(a0: &'a str) -> ::model::resource_claim::PodClaim<'a> { ::model::resource_claim::PodClaim::Shared(a0) }
fn f198<'a>(a0: &'a str) -> ::model::resource_claim::PodClaim<'a> { ::model::resource_claim::PodClaim::Own(a0) }
fn f199<'a>() -> ::model::resource_claim::PodClaim<'a> { ::model::resource_claim::PodClaim::NotNeeded }
fn f200<'a>() -> ::model::resource_claim::PodClaim<'a> { ::model::resource_claim::PodClaim::Missing }
fn f201<'a>(a: ::model::resource_claim::PodClaim<'a>) { match a { ::model::resource_claim::PodClaim::Shared(_) | ::model::resource_claim::PodClaim::Own(_) | ::model::resource_claim::PodClaim::NotNeeded | ::model::resource_claim::PodClaim::Missing => {} } }
fn f202<'a>(a0: &'a ::proto::k8s::core::v1::Pod, a1: &'a ::proto::k8s::core::v1::PodResourceClaim) -> ::model::resource_claim::PodClaim<'a> { <::model::resource_claim::PodClaim<'a>>::of(a0, a1) }
use ::model::resource_claim::PodClaim as _;
fn f204(a0: &::proto::k8s::resource::v1::ResourceClaim, a1: &::proto::k8s::core::v1::Pod) -> bool { ::model::resource_claim::is_made_for(a0, a1) }
fn f205(a0: &::proto::k8s::resource::v1::ResourceClaim, a1: &::proto::k8s::core::v1::Pod) -> bool { ::model::resource_claim::is_reserved_for(a0, a1) }
fn f206(a0: &::proto::k8s::resource::v1::ResourceClaimConsumerReference) -> bool { ::model::resource_claim::is_pod(a0) }
fn f207(a0: &::model::resources::Amount, a1: ::model::resources::Amount) -> f64 { <::model::resources::Amount>::ratio_to(a0, a1) }
fn f208() { fn is<T: Clone + Copy + Debug + Default + Display + Eq + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::model::resources::Amount>(); }
use ::model::schema::Schema as _;
fn f210<'s, S>(a0: ::model::schema::ScalarType) -> ::model::schema::Shape<'s, S> { ::model::schema::Shape::Scalar(a0) }
fn f211<'s, S>(others: Option<S>, is_atomic: bool) -> ::model::schema::Shape<'s, S> { ::model::schema::Shape::Object { others, is_atomic } }
fn f212<'s, S>(element: S, kind: ::model::schema::ListKind<'s>) -> ::model::schema::Shape<'s, S> { ::model::schema::Shape::List { element, kind } }
fn f213<'s, S>() -> ::model::schema::Shape<'s, S> { ::model::schema::Shape::Any }
fn f214<'s, S>(a: ::model::schema::Shape<'s, S>) { match a { ::model::schema::Shape::Scalar(_) | ::model::schema::Shape::Object { .. } | ::model::schema::Shape::List { .. } | ::model::schema::Shape::Any => {} } }
use ::model::schema::Shape as _;
fn f216() -> ::model::schema::ScalarType { ::model::schema::ScalarType::String }
fn f217() -> ::model::schema::ScalarType { ::model::schema::ScalarType::Number }
fn f218() -> ::model::schema::ScalarType { ::model::schema::ScalarType::Boolean }
fn f219() -> ::model::schema::ScalarType { ::model::schema::ScalarType::Any }
fn f220(a: ::model::schema::ScalarType) { match a { ::model::schema::ScalarType::String | ::model::schema::ScalarType::Number | ::model::schema::ScalarType::Boolean | ::model::schema::ScalarType::Any => {} } }
fn f221() { fn is<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::schema::ScalarType>(); }
fn f222<'s>() -> ::model::schema::ListKind<'s> { ::model::schema::ListKind::Atomic }
fn f223<'s>() -> ::model::schema::ListKind<'s> { ::model::schema::ListKind::Set }
fn f224<'s>(a0: &'s [String]) -> ::model::schema::ListKind<'s> { ::model::schema::ListKind::Map(a0) }
fn f225<'s>(a: ::model::schema::ListKind<'s>) { match a { ::model::schema::ListKind::Atomic | ::model::schema::ListKind::Set | ::model::schema::ListKind::Map(_) => {} } }
use ::model::schema::ListKind as _;
fn f227<'s>(is_merging: bool, is_retaining: bool, is_replacing: bool, merge_key: &'s str) -> ::model::schema::PatchStrategy<'s> { ::model::schema::PatchStrategy { is_merging, is_retaining, is_replacing, merge_key } }
use ::model::schema::PatchStrategy as _;
fn f229(a0: ::proto::codec::MessageId) -> ::model::schema::Protobuf { ::model::schema::Protobuf::Message(a0) }
fn f230(a0: &'static ::proto::codec::Field) -> ::model::schema::Protobuf { ::model::schema::Protobuf::Field(a0) }
fn f231(a0: &'static ::proto::codec::Field) -> ::model::schema::Protobuf { ::model::schema::Protobuf::Element(a0) }
fn f232() -> ::model::schema::Protobuf { ::model::schema::Protobuf::TypeMeta }
fn f233(a: ::model::schema::Protobuf) { match a { ::model::schema::Protobuf::Message(_) | ::model::schema::Protobuf::Field(_) | ::model::schema::Protobuf::Element(_) | ::model::schema::Protobuf::TypeMeta => {} } }
fn f234(a0: ::model::schema::Protobuf) -> Option<::proto::codec::MessageId> { <::model::schema::Protobuf>::message(a0) }
fn f235() { fn is<T: Clone + Copy + Debug + Send + Sync + Unpin>() {} is::<::model::schema::Protobuf>(); }
fn f236() { fn is<T: Clone + Debug + Default + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::selector::Fields>(); }
fn f237() { fn is<T: Clone + Debug + Default + Display + Eq + Hash + PartialEq + Send + Sync + Unpin>() {} is::<::model::selector::Labels>(); }
fn f238() { fn is<T: Clone + Copy + Debug + Eq + Hash + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::model::selector::Operator>(); }
fn f239() { fn is<T: Clone + Debug + Display + Eq + Hash + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::model::selector::Requirement>(); }
fn f240() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::selector::Error>(); }
fn f241(a0: &str) -> ::model::structural::Pattern { <::model::structural::Pattern>::new(a0) }
fn f242(a0: &::model::structural::Pattern) -> &str { <::model::structural::Pattern>::source(a0) }
fn f243<'s>(a0: &'s ::model::structural::Pattern, a1: &str) -> Result<bool, &'s str> { <::model::structural::Pattern>::is_match(a0, a1) }
fn f244() { fn is<T: Clone + Debug + Send + Sync + Unpin>() {} is::<::model::structural::Pattern>(); }
fn f245<'s>(schema: &'s ::model::structural::Structural, is_object: bool, is_preserving: bool) -> ::model::structural::ObjectType<'s> { ::model::structural::ObjectType::Declared { schema, is_object, is_preserving } }
fn f246<'s>(a0: ::model::schema::Protobuf) -> ::model::structural::ObjectType<'s> { ::model::structural::ObjectType::BuiltIn(a0) }
fn f247<'s>() -> ::model::structural::ObjectType<'s> { ::model::structural::ObjectType::Unknown }
fn f248<'s>(a: ::model::structural::ObjectType<'s>) { match a { ::model::structural::ObjectType::Declared { .. } | ::model::structural::ObjectType::BuiltIn(_) | ::model::structural::ObjectType::Unknown => {} } }
use ::model::structural::ObjectType as _;
fn f250(a0: &str, a1: &str) -> bool { ::model::structural::is_known_format(a0, a1) }
fn f251(a0: &[::model::structural::Violation]) -> Option<::model::structural::Violation> { ::model::structural::rules_blocked(a0) }
fn f252(value_type: Option<::model::structural::ValueType>, is_nullable: bool, is_int_or_string: bool, preserves_unknown_fields: bool, is_embedded_resource: bool, default: Option<Box<::serde_json::Value>>, properties: BTreeMap<String, ::model::structural::Structural>, additional_properties: ::model::structural::Additional, items: Option<Box<::model::structural::Structural>>, list_type: ::model::structural::ListType, list_map_keys: Vec<String>, is_atomic: bool, validation: Option<Box<::model::structural::ValueValidation>>, rules: Vec<::proto::k8s::apiextensions::v1::ValidationRule>, contents: ::model::structural::Contents) -> ::model::structural::Structural { ::model::structural::Structural { value_type, is_nullable, is_int_or_string, preserves_unknown_fields, is_embedded_resource, default, properties, additional_properties, items, list_type, list_map_keys, is_atomic, validation, rules, contents } }
fn f253(a0: &::proto::k8s::apiextensions::v1::JsonSchemaProps) -> Result<::model::structural::Structural, Vec<::model::structural::Violation>> { <::model::structural::Structural>::compile(a0) }
fn f254(a0: &::model::structural::Structural, a1: &mut ::serde_json::Value) { <::model::structural::Structural>::set_defaults(a0, a1) }
fn f255<'s>(a0: &'s ::model::structural::Structural, a1: &str, a2: bool) -> Result<&'s ::model::structural::Structural, String> { <::model::structural::Structural>::at_path(a0, a1, a2) }
fn f256(a0: &::model::structural::Structural, a1: &mut ::serde_json::Value) -> Vec<String> { <::model::structural::Structural>::prune(a0, a1) }
fn f257(a0: &::model::structural::Structural) -> ::model::structural::ObjectType<'_> { <::model::structural::Structural>::object_type(a0) }
fn f258(a0: &::model::structural::Structural, a1: &str) -> Vec<::model::structural::Violation> { <::model::structural::Structural>::validate_defaults(a0, a1) }
fn f259(a0: &::model::structural::Structural, a1: &::serde_json::Value, a2: Option<&::serde_json::Value>) -> Vec<::model::structural::Violation> { <::model::structural::Structural>::validate(a0, a1, a2) }
fn f260(a0: &::model::structural::Structural, a1: &::serde_json::Value, a2: &::serde_json::Value) -> Vec<::model::structural::Violation> { <::model::structural::Structural>::validate_status(a0, a1, a2) }
fn f261<'s>(a0: &'s ::model::structural::Structural, a1: &str) -> Option<&'s ::model::structural::Structural> { <::model::structural::Structural>::field(a0, a1) }
fn f262() { fn is<T: Clone + Debug + Default + Send + Sync + Unpin>() {} is::<::model::structural::Structural>(); }
fn f263<'s>(a: &'s ::model::structural::Contents) -> &'s bool { &a.has_rules }
fn f264() { fn is<T: Clone + Copy + Debug + Default + Send + Sync + Unpin>() {} is::<::model::structural::Contents>(); }
fn f265() -> ::model::structural::ValueType { ::model::structural::ValueType::Array }
fn f266() -> ::model::structural::ValueType { ::model::structural::ValueType::Boolean }
fn f267() -> ::model::structural::ValueType { ::model::structural::ValueType::Integer }
fn f268() -> ::model::structural::ValueType { ::model::structural::ValueType::Number }
fn f269() -> ::model::structural::ValueType { ::model::structural::ValueType::Object }
fn f270() -> ::model::structural::ValueType { ::model::structural::ValueType::String }
fn f271(a: ::model::structural::ValueType) { match a { ::model::structural::ValueType::Array | ::model::structural::ValueType::Boolean | ::model::structural::ValueType::Integer | ::model::structural::ValueType::Number | ::model::structural::ValueType::Object | ::model::structural::ValueType::String => {} } }
fn f272(a0: &str) -> Option<::model::structural::ValueType> { <::model::structural::ValueType>::of_name(a0) }
fn f273(a0: ::model::structural::ValueType) -> &'static str { <::model::structural::ValueType>::name(a0) }
fn f274() { fn is<T: Clone + Copy + Debug + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::structural::ValueType>(); }
fn f275() -> ::model::structural::Additional { ::model::structural::Additional::None }
fn f276() -> ::model::structural::Additional { ::model::structural::Additional::Allowed }
fn f277(a0: Box<::model::structural::Structural>) -> ::model::structural::Additional { ::model::structural::Additional::Typed(a0) }
fn f278(a: ::model::structural::Additional) { match a { ::model::structural::Additional::None | ::model::structural::Additional::Allowed | ::model::structural::Additional::Typed(_) => {} } }
fn f279() { fn is<T: Clone + Debug + Default + Send + Sync + Unpin>() {} is::<::model::structural::Additional>(); }
fn f280() -> ::model::structural::ListType { ::model::structural::ListType::Atomic }
fn f281() -> ::model::structural::ListType { ::model::structural::ListType::Set }
fn f282() -> ::model::structural::ListType { ::model::structural::ListType::Map }
fn f283(a: ::model::structural::ListType) { match a { ::model::structural::ListType::Atomic | ::model::structural::ListType::Set | ::model::structural::ListType::Map => {} } }
fn f284() { fn is<T: Clone + Copy + Debug + Default + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::structural::ListType>(); }
fn f285(format: String, maximum: Option<f64>, is_maximum_exclusive: bool, minimum: Option<f64>, is_minimum_exclusive: bool, multiple_of: Option<f64>, max_length: Option<i64>, min_length: Option<i64>, max_items: Option<i64>, min_items: Option<i64>, max_properties: Option<i64>, min_properties: Option<i64>, pattern: Option<::model::structural::Pattern>, allowed: Vec<::serde_json::Value>, required: Vec<String>, all_of: Vec<::model::structural::Nested>, any_of: Vec<::model::structural::Nested>, one_of: Vec<::model::structural::Nested>, not: Option<Box<::model::structural::Nested>>) -> ::model::structural::ValueValidation { ::model::structural::ValueValidation { format, maximum, is_maximum_exclusive, minimum, is_minimum_exclusive, multiple_of, max_length, min_length, max_items, min_items, max_properties, min_properties, pattern, allowed, required, all_of, any_of, one_of, not } }
fn f286() { fn is<T: Clone + Debug + Default + Send + Sync + Unpin>() {} is::<::model::structural::ValueValidation>(); }
fn f287(value_type: Option<::model::structural::ValueType>, validation: ::model::structural::ValueValidation, properties: BTreeMap<String, ::model::structural::Nested>, additional_properties: Option<Box<::model::structural::Nested>>, items: Option<Box<::model::structural::Nested>>, rules: Vec<::proto::k8s::apiextensions::v1::ValidationRule>) -> ::model::structural::Nested { ::model::structural::Nested { value_type, validation, properties, additional_properties, items, rules } }
fn f288() { fn is<T: Clone + Debug + Default + Send + Sync + Unpin>() {} is::<::model::structural::Nested>(); }
fn f289(field: String, reason: &'static str, message: String) -> ::model::structural::Violation { ::model::structural::Violation { field, reason, message } }
fn f290() { fn is<T: Clone + Debug + Eq + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::model::structural::Violation>(); }
fn f291(a0: &::proto::k8s::certificates::v1::CertificateSigningRequest) -> String { ::model::table::certificate_state(a0) }
use ::model::table::Sheet as _;
fn f293(a0: &::model::table::Column) -> &'static str { <::model::table::Column>::type_name(a0) }
fn f294() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::table::Cell>(); }
fn f295<'s>(a: &'s ::model::table::Printer) -> &'s &'static [::model::table::Column] { &a.columns }
fn f296(a0: &::model::table::Printer, a1: &[u8], a2: i64) -> Result<::model::table::Row, ::prost::DecodeError> { <::model::table::Printer>::row(a0, a1, a2) }
fn f297() { fn is<T: Send + Sync + Unpin>() {} is::<::model::table::Printer>(); }
fn f298(a0: &str, a1: &str) -> &'static ::model::table::Printer { ::model::table::printer(a0, a1) }
fn f299(a0: &str) -> Vec<String> { ::model::validate::wildcard_subdomain(a0) }
fn f300(a0: &str) -> Vec<String> { ::model::validate::cidr(a0) }
const C301: &str = ::model::volume::BIND_COMPLETED;
const C302: &str = ::model::volume::BOUND_BY_CONTROLLER;
const C303: &str = ::model::volume::PROVISIONED_BY;
const C304: &str = ::model::volume::PRE_RESIZE_CAPACITY;
const C305: &str = ::model::volume::SELECTED_NODE;
const C306: [&str; 2] = ::model::volume::STORAGE_PROVISIONER;
const C307: [&str; 2] = ::model::volume::IS_DEFAULT_CLASS;
const C308: &str = ::model::volume::CLASS_ANNOTATION;
const C309: &str = ::model::volume::VOLUME_PROTECTION;
const C310: &str = ::model::volume::CLAIM_PROTECTION;
const C311: &str = ::model::volume::NO_PROVISIONER;
const C312: &str = ::model::volume::WAIT_FOR_FIRST_CONSUMER;
const C313: &str = ::model::volume::READ_WRITE_ONCE_POD;
const C314: &str = ::model::volume::FILESYSTEM;
const C315: &str = ::model::volume::BLOCK;
const C316: &str = ::model::volume::STORAGE;
fn f317(a0: &::proto::k8s::core::v1::PersistentVolumeClaim) -> &str { ::model::volume::claim_class(a0) }
fn f318(a0: &::proto::k8s::core::v1::PersistentVolumeClaim) -> bool { ::model::volume::has_class(a0) }
fn f319(a0: &::proto::k8s::core::v1::PersistentVolume) -> &str { ::model::volume::volume_class(a0) }
fn f320(a0: &::proto::k8s::storage::v1::StorageClass) -> bool { ::model::volume::is_default_class(a0) }
fn f321(a0: &[std::sync::Arc<::proto::k8s::storage::v1::StorageClass>]) -> Option<&std::sync::Arc<::proto::k8s::storage::v1::StorageClass>> { ::model::volume::default_class(a0) }
fn f322(a0: &::proto::k8s::storage::v1::StorageClass) -> bool { ::model::volume::waits_for_consumer(a0) }
fn f323(a0: &::proto::k8s::core::v1::PersistentVolumeClaim) -> ::model::resources::Amount { ::model::volume::requested(a0) }
fn f324(a0: &::proto::k8s::core::v1::PersistentVolume) -> ::model::resources::Amount { ::model::volume::capacity(a0) }
fn f325(a0: &::proto::k8s::core::v1::PersistentVolumeClaim, a1: &str) -> bool { ::model::volume::has_access_mode(a0, a1) }
fn f326(a0: &::proto::k8s::core::v1::PersistentVolumeClaim) -> bool { ::model::volume::is_bound(a0) }
fn f327(a0: &::proto::k8s::core::v1::PersistentVolume, a1: &::proto::k8s::core::v1::PersistentVolumeClaim) -> bool { ::model::volume::is_reserved_for(a0, a1) }
fn f328(a0: &::proto::k8s::core::v1::PersistentVolume) -> bool { ::model::volume::is_claimed(a0) }
fn f329(a0: &::proto::k8s::core::v1::PersistentVolume, a1: &BTreeMap<String, String>) -> bool { ::model::volume::is_reachable(a0, a1) }
fn f330(a0: &[::proto::k8s::core::v1::TopologySelectorTerm], a1: &BTreeMap<String, String>) -> bool { ::model::volume::is_in_topology(a0, a1) }
fn f331(a0: &::proto::k8s::core::v1::PersistentVolume, a1: &::proto::k8s::core::v1::PersistentVolumeClaim) -> Option<String> { ::model::volume::mismatch(a0, a1) }
fn f332(a0: &::proto::k8s::core::v1::PersistentVolume, a1: &::proto::k8s::core::v1::PersistentVolumeClaim) -> bool { ::model::volume::fits(a0, a1) }
fn f333<'a>(a0: &::proto::k8s::core::v1::PersistentVolumeClaim, a1: impl IntoIterator<Item = &'a std::sync::Arc<::proto::k8s::core::v1::PersistentVolume>>) -> Option<&'a std::sync::Arc<::proto::k8s::core::v1::PersistentVolume>> { ::model::volume::best_match(a0, a1) }
fn f334(volume: String, claim: String, read_only: bool, is_ephemeral: bool) -> ::model::volume::ClaimUse { ::model::volume::ClaimUse { volume, claim, read_only, is_ephemeral } }
fn f335() { fn is<T: Clone + Debug + Eq + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::model::volume::ClaimUse>(); }
fn f336(a0: &::proto::k8s::core::v1::Pod) -> Vec<::model::volume::ClaimUse> { ::model::volume::claims_of(a0) }
fn f337(a0: &::proto::k8s::meta::v1::ObjectMeta, a1: &::proto::k8s::core::v1::PersistentVolumeClaim) -> Option<String> { ::model::volume::foreign(a0, a1) }
fn f338(a0: &::serde_json::Value) -> String { ::model::yaml::to_string(a0) }
use ::model::yaml::Place as _;
fn f340<'s>(a: &'s ::model::yaml::Document) -> &'s ::serde_json::Value { &a.value }
fn f341(line: usize, column: usize) -> ::model::yaml::Position { ::model::yaml::Position { line, column } }
fn f342() { fn is<T: Clone + Copy + Debug + Default + Eq + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::model::yaml::Position>(); }
fn f343() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::model::yaml::Error>(); }
const C344: &str = ::model::job::conditions::COMPLETE;
const C345: &str = ::model::job::conditions::FAILED;
const C346: &str = ::model::job::conditions::SUSPENDED;
const C347: &str = ::model::job::conditions::FAILURE_TARGET;
const C348: &str = ::model::job::conditions::SUCCESS_CRITERIA_MET;
const C349: &str = ::model::node::effect::NO_SCHEDULE;
const C350: &str = ::model::node::effect::PREFER_NO_SCHEDULE;
const C351: &str = ::model::node::effect::NO_EXECUTE;
const C352: i64 = ::model::pod::defaults::GRACE_SECONDS;
fn f353(a0: &mut ::proto::k8s::core::v1::PodSpec) { ::model::pod::defaults::set(a0) }
fn f354(a0: &mut BTreeMap<String, ::proto::k8s::resource::Quantity>) { ::model::pod::defaults::round_up(a0) }
fn f355(a0: &str, a1: &str) -> bool { ::model::quota::usage::is_countable(a0, a1) }
fn f356(a0: &str) -> Option<(&str, &str)> { ::model::quota::usage::counted_resource(a0) }
fn f357(a0: &str, a1: &str, a2: usize) -> ::model::resources::Resources { ::model::quota::usage::of_objects(a0, a1, a2) }
fn f358(a0: &::proto::k8s::core::v1::Pod, a1: i64) -> ::model::resources::Resources { ::model::quota::usage::of_pod(a0, a1) }
fn f359(a0: &::proto::k8s::core::v1::Pod) -> Option<i64> { ::model::quota::usage::overdue_at(a0) }
fn f360(a0: &::proto::k8s::core::v1::Service) -> ::model::resources::Resources { ::model::quota::usage::of_service(a0) }
fn f361(a0: &::proto::k8s::core::v1::PersistentVolumeClaim) -> ::model::resources::Resources { ::model::quota::usage::of_claim(a0) }
fn f362(a0: &[::proto::k8s::apiextensions::v1::CustomResourceColumnDefinition]) -> ::model::table::custom::CustomPrinter { <::model::table::custom::CustomPrinter>::new(a0) }
fn f363(a0: &::model::table::custom::CustomPrinter) -> &[::model::table::custom::CustomColumn] { <::model::table::custom::CustomPrinter>::columns(a0) }
fn f364(a0: &::model::table::custom::CustomPrinter, a1: &::serde_json::Value, a2: i64) -> Vec<::serde_json::Value> { <::model::table::custom::CustomPrinter>::row(a0, a1, a2) }
fn f365() { fn is<T: Debug + Send + Sync + Unpin>() {} is::<::model::table::custom::CustomPrinter>(); }
fn f366<'s>(a: &'s ::model::table::custom::CustomColumn) -> &'s String { &a.name }
fn f367<'s>(a: &'s ::model::table::custom::CustomColumn) -> &'s String { &a.type_name }
fn f368<'s>(a: &'s ::model::table::custom::CustomColumn) -> &'s String { &a.format }
fn f369<'s>(a: &'s ::model::table::custom::CustomColumn) -> &'s String { &a.description }
fn f370<'s>(a: &'s ::model::table::custom::CustomColumn) -> &'s i32 { &a.priority }
fn f371() { fn is<T: Debug + Send + Sync + Unpin>() {} is::<::model::table::custom::CustomColumn>(); }
fn f372(a0: &::proto::k8s::core::v1::PersistentVolume) -> Option<&::proto::k8s::core::v1::CsiPersistentVolumeSource> { ::model::volume::csi::source(a0) }
fn f373(a0: Option<&::proto::k8s::storage::v1::CsiDriver>) -> bool { ::model::volume::csi::is_attached_first(a0) }
fn f374(a0: &str, a1: &str) -> String { ::model::volume::csi::ephemeral_handle(a0, a1) }
fn f375(a0: &str, a1: &str) -> String { ::model::volume::csi::unique_name(a0, a1) }
fn f376(a0: &str, a1: &str, a2: &str) -> String { ::model::volume::csi::attachment_name(a0, a1, a2) }
fn f377(a0: &str) -> String { ::model::volume::csi::hash(a0) }
const C378: &str = ::model::volume::local::PROVISIONER;
const C379: &str = ::model::volume::local::NODE;
const C380: &str = ::model::volume::local::FOLDERS;
const C381: &str = ::model::volume::local::FOLDER;
fn f382(a0: &str) -> bool { ::model::volume::local::is_provisioner(a0) }
fn f383(a0: &::proto::k8s::core::v1::PersistentVolume) -> bool { ::model::volume::local::is_local(a0) }
fn f384(a0: &::proto::k8s::core::v1::PersistentVolume) -> Option<&str> { ::model::volume::local::node(a0) }
fn f385(a0: &::proto::k8s::core::v1::PersistentVolume, a1: &std::path::Path) -> Option<std::path::PathBuf> { ::model::volume::local::folder(a0, a1) }
fn f999(a0: &str) -> Result<::regex::bytes::Regex, String> { ::model::re2::compile(a0) }
