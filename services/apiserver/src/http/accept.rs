//! Content negotiation: the encoding of request bodies and responses.

use apiserver_request::status_error::{Result, StatusError};
use smallvec::SmallVec;

pub const JSON: &str = "application/json";
pub const YAML: &str = "application/yaml";
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
/// API versions of Table and PartialObjectMetadata.
pub const META: &str = "meta.k8s.io/v1";
pub const META_BETA: &str = "meta.k8s.io/v1beta1";

/// The encoding of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    Yaml,
    Protobuf,
}

/// The representation of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    Full,
    Table,
    /// PartialObjectMetadata
    Metadata,
}

/// The result of negotiation: the client's preferred representation of those that are supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    pub encoding: Encoding,
    pub view: View,
    /// The API version of a Table or of PartialObjectMetadata.
    pub meta_version: &'static str,
    /// The client asks for a PartialObjectMetadataList.
    pub names_list: bool,
}

/// The format of discovery documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscoveryFormat {
    /// One document with all groups, in this version of `apidiscovery.k8s.io`.
    Aggregated(&'static str),
    Legacy,
}

impl Encoding {
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Json => JSON,
            Self::Yaml => YAML,
            Self::Protobuf => PROTOBUF,
        }
    }

    /// The encoding of a request body; JSON if there is no `Content-Type`.
    ///
    /// # Errors
    /// 415 for an unsupported media type.
    pub fn of_body(content_type: Option<&str>) -> Result<Self> {
        let media_type = content_type.map_or(JSON, |text| text.split(';').next().unwrap_or_default().trim());
        named(media_type).filter(|_| !media_type.contains('*')).ok_or_else(|| {
            StatusError::unsupported_media_type(format!(
                "the body of the request was in an unknown format - accepted media types include: {JSON}, {YAML}, \
                 {PROTOBUF}"
            ))
        })
    }
}

fn named(media_type: &str) -> Option<Encoding> {
    let names: [(Encoding, &[&str]); 3] = [
        (Encoding::Json, &["", JSON, "*/*", "application/*"]),
        (Encoding::Yaml, &[YAML, "application/x-yaml", "text/yaml"]),
        (Encoding::Protobuf, &[PROTOBUF]),
    ];
    let found = names.iter().find(|(_, names)| names.iter().any(|name| name.eq_ignore_ascii_case(media_type)));
    found.map(|(encoding, _)| *encoding)
}

/// One alternative of an `Accept` header.
struct Alternative<'a> {
    media_type: &'a str,
    parameters: Vec<(&'a str, &'a str)>,
    quality: f32,
}

impl Alternative<'_> {
    fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|(key, _)| *key == name).map(|(_, value)| *value)
    }
}

/// The alternatives by descending quality; of equal ones those with wildcards last, and else in the client's order.
fn alternatives(accept: &str) -> SmallVec<[Alternative<'_>; 4]> {
    let mut alternatives: SmallVec<[Alternative<'_>; 4]> = accept.split(',').map(alternative).collect();
    let wildcards = |alternative: &Alternative<'_>| alternative.media_type.matches('*').count();
    alternatives.sort_by(|a, b| b.quality.total_cmp(&a.quality).then_with(|| wildcards(a).cmp(&wildcards(b))));
    alternatives
}

fn alternative(text: &str) -> Alternative<'_> {
    let mut parts = text.split(';').map(str::trim);
    let media_type = parts.next().unwrap_or_default();
    let parameters: Vec<(&str, &str)> = parts.filter_map(|part| part.split_once('=')).collect();
    let quality =
        parameters.iter().find(|(key, _)| *key == "q").and_then(|(_, value)| value.parse().ok()).unwrap_or(1.0);
    Alternative { media_type, parameters, quality }
}

/// Negotiates the representation of an object or list.
///
/// # Errors
/// 406 if the client accepts no supported media type.
pub fn negotiate(accept: Option<&str>) -> Result<Accepted> {
    negotiate_among(accept, |_| true)
}

/// As [`negotiate`], for objects that have no columns, such as access reviews.
///
/// # Errors
/// 406 if the client accepts nothing but a Table.
pub fn negotiate_without_table(accept: Option<&str>) -> Result<Accepted> {
    negotiate_among(accept, |accepted| accepted.view != View::Table)
}

/// As [`negotiate`], for custom resources: of their objects, only the metadata has a protobuf message that clients know.
///
/// # Errors
/// 406 if the client accepts nothing but protobuf.
pub fn negotiate_for_custom(accept: Option<&str>) -> Result<Accepted> {
    negotiate_among(accept, |accepted| (accepted.encoding, accepted.view) != (Encoding::Protobuf, View::Full))
}

/// The encoding of an error: that of the first alternative that asks for no other kind, or JSON.
pub fn of_error(accept: Option<&str>) -> Encoding {
    negotiate_among(accept, |accepted| accepted.view == View::Full).map_or(Encoding::Json, |accepted| accepted.encoding)
}

/// Follows `NegotiateMediaTypeOptions`.
fn negotiate_among(accept: Option<&str>, is_served: fn(&Accepted) -> bool) -> Result<Accepted> {
    let accept = accept.unwrap_or("*/*");
    let offer = |alternative: &Alternative<'_>| {
        let encoding = named(alternative.media_type)?;
        if !matches!(alternative.parameter("stream"), None | Some("" | "watch")) {
            return None;
        }
        let [kind, group, version] = ["as", "g", "v"].map(|name| alternative.parameter(name));
        let meta_version = match (kind, group, version) {
            (None, None, None) | (Some(_), Some("meta.k8s.io"), Some("v1")) => META,
            (Some(_), Some("meta.k8s.io"), Some("v1beta1")) => META_BETA,
            _ => return None,
        };
        let view = match kind {
            None => View::Full,
            // A Table's cells are JSON values, for which protobuf has no type.
            Some("Table") if encoding != Encoding::Protobuf => View::Table,
            Some("PartialObjectMetadata" | "PartialObjectMetadataList") => View::Metadata,
            Some(_) => return None,
        };
        Some(Accepted { encoding, view, meta_version, names_list: kind == Some("PartialObjectMetadataList") })
    };
    alternatives(accept).iter().filter_map(offer).find(is_served).ok_or_else(|| {
        StatusError::not_acceptable(format!("only the following media types are accepted: {JSON}, {YAML}, {PROTOBUF}"))
    })
}

/// Negotiates the discovery format. Clients that do not request an aggregated document get legacy lists.
pub fn discovery(accept: Option<&str>) -> DiscoveryFormat {
    let offer = |alternative: &Alternative<'_>| {
        if named(alternative.media_type)? != Encoding::Json {
            return None;
        }
        match (alternative.parameter("g"), alternative.parameter("as"), alternative.parameter("v")) {
            (None, None, None) => Some(DiscoveryFormat::Legacy),
            (Some("apidiscovery.k8s.io"), Some("APIGroupDiscoveryList"), Some("v2")) => {
                Some(DiscoveryFormat::Aggregated("v2"))
            }
            (Some("apidiscovery.k8s.io"), Some("APIGroupDiscoveryList"), Some("v2beta1")) => {
                Some(DiscoveryFormat::Aggregated("v2beta1"))
            }
            _ => None,
        }
    };
    alternatives(accept.unwrap_or("*/*")).iter().find_map(offer).unwrap_or(DiscoveryFormat::Legacy)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepted(encoding: Encoding, view: View) -> Accepted {
        Accepted { encoding, view, meta_version: META, names_list: false }
    }

    #[test]
    fn kubectl_gets_tables_and_typed_clients_get_protobuf() {
        let kubectl = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,\
                       application/json";
        assert_eq!(negotiate(Some(kubectl)).unwrap(), accepted(Encoding::Json, View::Table));
        let client_go = "application/vnd.kubernetes.protobuf,application/json";
        assert_eq!(negotiate(Some(client_go)).unwrap(), accepted(Encoding::Protobuf, View::Full));
        let metadata = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
        assert_eq!(negotiate(Some(metadata)).unwrap(), accepted(Encoding::Protobuf, View::Metadata));
    }

    #[test]
    fn unsupported_alternatives_are_skipped() {
        let later_table = "application/json;as=Table;v=v2;g=meta.k8s.io, application/yaml";
        assert_eq!(negotiate(Some(later_table)).unwrap(), accepted(Encoding::Yaml, View::Full));
        let browser = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
        assert_eq!(negotiate(Some(browser)).unwrap(), accepted(Encoding::Json, View::Full));
        let binary_first = "application/cbor,application/json;stream=watch";
        assert_eq!(negotiate(Some(binary_first)).unwrap(), accepted(Encoding::Json, View::Full));
        assert_eq!(negotiate(None).unwrap(), accepted(Encoding::Json, View::Full));
    }

    #[test]
    fn custom_objects_are_no_protobuf() {
        let client_go = "application/vnd.kubernetes.protobuf,application/json";
        assert_eq!(negotiate_for_custom(Some(client_go)).unwrap(), accepted(Encoding::Json, View::Full));
        let metadata = "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
        assert_eq!(negotiate_for_custom(Some(metadata)).unwrap(), accepted(Encoding::Protobuf, View::Metadata));
        assert_eq!(negotiate_for_custom(Some(PROTOBUF)).unwrap_err().code(), 406);
    }

    #[test]
    fn quality_orders_alternatives() {
        let accept = "application/json;q=0.5,application/vnd.kubernetes.protobuf";
        assert_eq!(negotiate(Some(accept)).unwrap().encoding, Encoding::Protobuf);
    }

    #[test]
    fn an_unsupported_media_type_is_not_acceptable() {
        let error = negotiate(Some("image/png")).unwrap_err();
        assert_eq!((error.code(), error.reason()), (406, "NotAcceptable"));
        assert_eq!(
            negotiate(Some("application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io")).unwrap_err().code(),
            406
        );
    }

    #[test]
    fn a_body_is_json_unless_it_says_otherwise() {
        assert_eq!(Encoding::of_body(None).unwrap(), Encoding::Json);
        assert_eq!(Encoding::of_body(Some("application/json; charset=utf-8")).unwrap(), Encoding::Json);
        assert_eq!(Encoding::of_body(Some(PROTOBUF)).unwrap(), Encoding::Protobuf);
        assert_eq!(Encoding::of_body(Some("application/xml")).unwrap_err().code(), 415);
        assert_eq!(Encoding::of_body(Some("*/*")).unwrap_err().code(), 415);
    }

    #[test]
    fn newer_clients_get_one_discovery_document() {
        let v2 = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,\
                  application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList,application/json";
        assert_eq!(discovery(Some(v2)), DiscoveryFormat::Aggregated("v2"));
        let v2beta1 = "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList,application/json";
        assert_eq!(discovery(Some(v2beta1)), DiscoveryFormat::Aggregated("v2beta1"));
        assert_eq!(discovery(Some("application/json")), DiscoveryFormat::Legacy);
        assert_eq!(discovery(None), DiscoveryFormat::Legacy);
    }
}
