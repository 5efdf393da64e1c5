//! The objects that the controller creates: the Gateway API CRDs, its classes and the shared Gateway.

use gateway_table::Message;
use objects::{
    annotation::API_APPROVED,
    gateway::{API_VERSION, CLASS, CONTROLLER, GROUP, HTTP_LISTENER, HTTPS_LISTENER},
};
use proto::{
    Object,
    codec::{schema, value_to_proto},
    forestay::api::v1::CustomObject,
    k8s::meta::v1::ObjectMeta,
};
use serde_json::{Value, json};

use crate::key::{Key, Kind};

/// The TLS option with which a listener of the shared Gateway presents a certificate for each host of its routes.
pub const AUTOMATIC_CERTIFICATES: (&str, &str) = ("forestay.dev/certificates", "automatic");

/// In alphabetical order, as a GatewayClass must list them.
pub const FEATURES: &[&str] = &[
    "BackendTLSPolicy",
    "BackendTLSPolicySANValidation",
    "GRPCRoute",
    "GRPCRouteNamedRouteRule",
    "Gateway",
    "GatewayAddressEmpty",
    "GatewayBackendClientCertificate",
    "GatewayFrontendClientCertificateValidation",
    "GatewayFrontendClientCertificateValidationInsecureFallback",
    "GatewayHTTPListenerIsolation",
    "GatewayHTTPSListenerDetectMisdirectedRequests",
    "GatewayInfrastructurePropagation",
    "GatewayPort8080",
    "GatewayStaticAddresses",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteCORS",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteSchemeRedirect",
    "ListenerSet",
    "ReferenceGrant",
    "TCPRoute",
    "TLSRoute",
    "TLSRouteModeMixed",
    "TLSRouteModeTerminate",
];

/// The project's own CRDs link to a pull request instead, so this value identifies ours until they are replaced.
const APPROVAL: &str = "https://github.com/kubernetes-sigs/gateway-api";
/// The field number of custom objects in [`Object`].
const CUSTOM_ARM: u32 = 9;

/// The CRDs of 0.4 lack this annotation, and the `ExternalAuth` filter.
const REVISION: &str = "forestay.dev/schema-revision";

/// Whether this is the HTTPRoute CRD of 0.4, and nobody has edited its spec.
pub fn is_outdated(definition: &ObjectMeta) -> bool {
    is_built_in(definition)
        && definition.name.starts_with("httproutes.")
        && definition.generation <= 1
        && !definition.annotations.contains_key(REVISION)
}

/// The merge patch for an outdated CRD.
pub fn upgrade(name: &str) -> Option<Value> {
    let current = definition(name)?;
    Some(
        json!({"metadata": {"annotations": current["metadata"]["annotations"]}, "spec": {"versions": current["spec"]["versions"]}}),
    )
}

pub fn is_built_in(definition: &ObjectMeta) -> bool {
    definition.annotations.get(API_APPROVED).is_some_and(|approval| approval == APPROVAL)
}

/// The CRDs of the standard channel. Other controllers may implement UDPRoute.
pub fn keys() -> impl Iterator<Item = Key> {
    let plurals = Kind::ALL.into_iter().filter(|kind| kind.group() == GROUP).map(Kind::plural).chain(["udproutes"]);
    plurals.map(|plural| Key::new(Kind::Definition, "", &format!("{plural}.{GROUP}")))
}

pub fn metadata(key: &Key) -> ObjectMeta {
    ObjectMeta { namespace: key.namespace.to_string(), name: key.name.to_string(), ..ObjectMeta::default() }
}

pub fn built_in(key: &Key) -> Option<Object> {
    let spec = match key.kind {
        Kind::Definition => return encode(key.kind, &definition(&key.name)?),
        Kind::IngressClass => {
            return encode(key.kind, &json!({"metadata": {"name": CLASS}, "spec": {"controller": CONTROLLER}}));
        }
        Kind::GatewayClass => json!({"controllerName": CONTROLLER, "description": "The built-in gateway"}),
        _ => {
            let ((option, value), all) = (AUTOMATIC_CERTIFICATES, json!({"namespaces": {"from": "All"}}));
            let tls = json!({"options": {option: value}});
            json!({"gatewayClassName": CLASS, "listeners": [
                {"name": HTTP_LISTENER, "protocol": "HTTP", "port": 80, "allowedRoutes": all},
                {"name": HTTPS_LISTENER, "protocol": "HTTPS", "port": 443, "allowedRoutes": all, "tls": tls},
            ]})
        }
    };
    Some(encode_custom(key.kind, metadata(key), &json!({"spec": spec})))
}

pub fn encode_custom(kind: Kind, metadata: ObjectMeta, fields: &Value) -> Object {
    let object = CustomObject { metadata: Some(metadata), json: fields.to_string().into() };
    Object::from_raw(API_VERSION, kind.name(), CUSTOM_ARM, object.encode_to_vec().into())
}

pub fn encode(kind: Kind, object: &Value) -> Option<Object> {
    let resource = schema().resource(kind.group(), kind.plural())?;
    let raw = value_to_proto(resource.message, object).ok()?.bytes;
    Some(Object::from_raw(&kind.api_version(), kind.name(), resource.arm, raw.into()))
}

fn definition(name: &str) -> Option<Value> {
    let plural = name.split('.').next()?;
    let mut file = objects::yaml::parse(include_str!("definitions.yaml"), "definitions.yaml").ok()?.pop()?.value;
    let mut resource = file["resources"][plural].take();
    let mut root = json!({"description": resource["description"], "required": ["spec"], "properties": resource["properties"].take()});
    for (field, r#type) in [("apiVersion", "string"), ("kind", "string"), ("metadata", "object")] {
        root["properties"][field] = json!({"type": r#type});
    }
    expand(&mut root, &file["types"]);
    let subresources = if root["properties"].get("status").is_some() { json!({"status": {}}) } else { json!({}) };
    let version = |(index, name): (usize, &Value)| {
        json!({
            "name": name, "served": true, "storage": index == 0, "subresources": subresources,
            "schema": {"openAPIV3Schema": root}, "additionalPrinterColumns": resource["columns"],
        })
    };
    let versions: Value = resource["versions"].as_array()?.iter().enumerate().map(version).collect();
    let annotations = json!({API_APPROVED: APPROVAL, REVISION: "2", format!("{GROUP}/bundle-version"): "v1.6.1", format!("{GROUP}/channel"): "standard"});
    let names = json!({"plural": plural, "kind": resource["kind"], "shortNames": resource["shortNames"], "categories": ["gateway-api"]});
    let scope = resource["scope"].as_str().unwrap_or("Namespaced");
    Some(json!({
        "metadata": {"name": name, "labels": resource["labels"], "annotations": annotations},
        "spec": {"group": GROUP, "names": names, "scope": scope, "versions": versions},
    }))
}

/// Turns the notation of `definitions.yaml` into an OpenAPI schema.
fn expand(schema: &mut Value, types: &Value) {
    if schema.is_string() {
        *schema = json!({"is": schema.take()});
    }
    let Some(fields) = schema.as_object_mut() else { return };
    while let Some(Value::String(base)) = fields.remove("is") {
        for (name, inherited) in types[base].as_object().into_iter().flatten() {
            if let (Value::Object(own), Value::Object(inherited)) =
                (fields.entry(name).or_insert_with(|| inherited.clone()), inherited)
            {
                for (name, value) in inherited {
                    own.entry(name).or_insert_with(|| value.clone());
                }
            }
        }
    }
    if let Some(Value::Object(rules)) = fields.remove("checks") {
        let rules = rules.into_iter().map(|(message, rule)| json!({"message": message, "rule": rule}));
        fields.insert("x-kubernetes-validations".to_owned(), rules.collect());
    }
    if let Some(key) = fields.remove("key") {
        fields.insert("x-kubernetes-list-type".to_owned(), json!("map"));
        fields.insert("x-kubernetes-list-map-keys".to_owned(), json!([key]));
    }
    let mut implied = "string";
    if let Some(Value::Object(properties)) = fields.get_mut("properties") {
        properties.values_mut().for_each(|property| expand(property, types));
        implied = "object";
    }
    for (field, r#type) in [("items", "array"), ("additionalProperties", "object")] {
        if let Some(nested) = fields.get_mut(field) {
            expand(nested, types);
            implied = r#type;
        }
    }
    fields.entry("type").or_insert_with(|| json!(implied));
}
