//! Generated from release 076877c: what the crate `proto` gave others in addition to the release before. Never run: it compiles as
//! long as their code does. Do not change a line to make it pass: keep the old path beside the new one, deprecated.
#![allow(deprecated, dead_code, unused_imports, private_interfaces, unreachable_patterns, clippy::all, clippy::pedantic, clippy::unwrap_used)]

use std::{collections::BTreeMap, fmt::{Debug, Display}, hash::Hash};

fn f1() { fn is<T: Clone + Debug + Default + PartialEq + Send + Sync + Unpin>() {} is::<::proto::Object>(); }
fn f2() { fn is<T: Debug + Display + Send + Sync + Unpin>() {} is::<::proto::ObjectError>(); }
fn f3<'s>(a: &'s ::proto::codec::Field) -> &'s &'static str { &a.name }
fn f4<'s>(a: &'s ::proto::codec::Field) -> &'s &'static str { &a.json_name }
fn f5<'s>(a: &'s ::proto::codec::Field) -> &'s u32 { &a.number }
fn f6<'s>(a: &'s ::proto::codec::Field) -> &'s ::proto::codec::FieldType { &a.field_type }
fn f7<'s>(a: &'s ::proto::codec::Field) -> &'s ::proto::codec::Cardinality { &a.cardinality }
fn f8<'s>(a: &'s ::proto::codec::Field) -> &'s &'static str { &a.comment }
fn f9<'s>(a: &'s ::proto::codec::Field) -> &'s ::proto::schema::FieldSchema { &a.schema }
fn f10<'s>(a: &'s ::proto::codec::JsonField) -> &'s &'static str { &a.json_name }
fn f11<'s>(a: &'s ::proto::codec::JsonField) -> &'s ::proto::codec::MessageId { &a.message }
fn f12<'s>(a: &'s ::proto::codec::JsonField) -> &'s u16 { &a.index }
fn f13<'s>(a: &'s ::proto::codec::Message) -> &'s &'static str { &a.full_name }
fn f14<'s>(a: &'s ::proto::codec::Message) -> &'s &'static str { &a.name }
fn f15<'s>(a: &'s ::proto::codec::Message) -> &'s &'static str { &a.package }
fn f16<'s>(a: &'s ::proto::codec::Message) -> &'s &'static str { &a.comment }
fn f17<'s>(a: &'s ::proto::codec::Message) -> &'s ::proto::schema::Form { &a.form }
fn f18<'s>(a: &'s ::proto::codec::Message) -> &'s bool { &a.is_object }
fn f19<'s>(a: &'s ::proto::codec::Message) -> &'s bool { &a.is_atomic }
fn f20<'s>(a: &'s ::proto::codec::Message) -> &'s Vec<::proto::codec::Field> { &a.fields }
fn f21(a0: &::proto::codec::Schema) -> ::proto::codec::MessageId { <::proto::codec::Schema>::custom_object(a0) }
fn f22(a0: &::proto::codec::Schema) -> ::proto::codec::MessageId { <::proto::codec::Schema>::object_meta(a0) }
fn f23() { fn is<T: Send + Sync + Unpin>() {} is::<::proto::codec::Schema>(); }
fn f24() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::proto::codec::Error>(); }
fn f25(a0: ::proto::wire::Malformed) -> ::proto::envelope::Error { ::proto::envelope::Error::Envelope(a0) }
fn f26(a0: &'static str) -> ::proto::envelope::Error { ::proto::envelope::Error::Text(a0) }
fn f27(a0: ::proto::wire::Malformed) -> ::proto::envelope::Error { ::proto::envelope::Error::Object(a0) }
fn f28(a0: ::prost::DecodeError) -> ::proto::envelope::Error { ::proto::envelope::Error::Metadata(a0) }
fn f29(a: ::proto::envelope::Error) { match a { ::proto::envelope::Error::Magic | ::proto::envelope::Error::Envelope(_) | ::proto::envelope::Error::Text(_) | ::proto::envelope::Error::Object(_) | ::proto::envelope::Error::Metadata(_) => {} } }
fn f30() { fn is<T: Debug + Display + Send + Sync + Unpin>() {} is::<::proto::envelope::Error>(); }
fn f31(a0: &str, a1: &str, a2: usize) -> Vec<u8> { ::proto::envelope::head(a0, a1, a2) }
fn f32(a0: i64) -> ::proto::quantity::Amount { <::proto::quantity::Amount>::nanos(a0) }
fn f33(a0: ::proto::quantity::Amount) -> ::proto::quantity::Amount { <::proto::quantity::Amount>::rounded_to_millis(a0) }
fn f34() { fn is<T: Clone + Copy + Debug + Default + Display + Eq + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::proto::quantity::Amount>(); }
fn f35() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::proto::quantity::Error>(); }
fn f36() { fn is<T: Clone + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::proto::time::Error>(); }
fn f37<'a>(a0: u64) -> ::proto::wire::Value<'a> { ::proto::wire::Value::Varint(a0) }
fn f38<'a>(a0: u64) -> ::proto::wire::Value<'a> { ::proto::wire::Value::Fixed64(a0) }
fn f39<'a>(a0: u32) -> ::proto::wire::Value<'a> { ::proto::wire::Value::Fixed32(a0) }
fn f40<'a>(a0: &'a [u8]) -> ::proto::wire::Value<'a> { ::proto::wire::Value::Bytes(a0) }
fn f41<'a>(a: ::proto::wire::Value<'a>) { match a { ::proto::wire::Value::Varint(_) | ::proto::wire::Value::Fixed64(_) | ::proto::wire::Value::Fixed32(_) | ::proto::wire::Value::Bytes(_) => {} } }
use ::proto::wire::Value as _;
fn f43() { fn is<T: Clone + Copy + Debug + Display + Eq + PartialEq + Send + Sync + Unpin>() {} is::<::proto::wire::Malformed>(); }
fn f44<'a>(a0: &'a [u8]) -> ::proto::wire::Fields<'a> { <::proto::wire::Fields<'a>>::new(a0) }
fn f45<'a>(a0: &::proto::wire::Fields<'a>) -> usize { <::proto::wire::Fields<'a>>::offset(a0) }
fn f46<'a>(a0: &mut ::proto::wire::Fields<'a>) -> Result<Option<(u32, ::proto::wire::Value<'a>)>, ::proto::wire::Malformed> { <::proto::wire::Fields<'a>>::next(a0) }
fn f47<'a>(a0: &mut ::proto::wire::Fields<'a>) -> Result<u64, ::proto::wire::Malformed> { <::proto::wire::Fields<'a>>::varint(a0) }
fn f48<'a>(a0: &::proto::wire::Fields<'a>) -> bool { <::proto::wire::Fields<'a>>::is_empty(a0) }
use ::proto::wire::Fields as _;
fn f50(a0: &::proto::schema::FieldSchema) -> &str { <::proto::schema::FieldSchema>::key_default(a0) }
fn f51() { fn is<T: Clone + Debug + Default + Eq + Hash + PartialEq + Send + Sync + Unpin>() {} is::<::proto::schema::FieldSchema>(); }
fn f52(a: ::proto::schema::Form) { match a { ::proto::schema::Form::Plain | ::proto::schema::Form::Time | ::proto::schema::Form::MicroTime | ::proto::schema::Form::Duration | ::proto::schema::Form::Quantity | ::proto::schema::Form::IntOrString | ::proto::schema::Form::RawJson | ::proto::schema::Form::Items | ::proto::schema::Form::SchemaOrArray | ::proto::schema::Form::SchemaOrBool | ::proto::schema::Form::SchemaOrStrings => {} } }
fn f53() { fn is<T: Clone + Copy + Debug + Default + Eq + Hash + Ord + PartialEq + PartialOrd + Send + Sync + Unpin>() {} is::<::proto::schema::Form>(); }
fn f54() { fn is<T: Clone + Debug + Default + PartialEq + Send + Sync + Unpin>() {} is::<::proto::schema::MessageSchema>(); }
fn f55() { fn is<T: Clone + Debug + Default + PartialEq + Send + Sync + Unpin>() {} is::<::proto::schema::Resource>(); }
fn f56() { fn is<T: Clone + Debug + Default + Eq + Hash + PartialEq + Send + Sync + Unpin>() {} is::<::proto::schema::Subresource>(); }
