//! TokenRequest: creates a token for a service account, at `serviceaccounts/NAME/token`.

use std::collections::BTreeSet;

use apiserver_admission::request::{Caller, RequestOptions};
use apiserver_auth::{
    attributes::Attributes,
    tokens::claims::{Binding, Claims, Reference, account_user},
};
use apiserver_request::{
    Causes, GroupVersionKind, StoredObject, Target, WriteOptions, WriteResult,
    state::RequestState,
    status_error::{Result, StatusError},
    user::node_of,
    verbs::Verb,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use objects::volume::{claims_of, csi};
use prost::Message;
use proto::{
    Kind, Resource,
    codec::schema,
    k8s::{
        authentication::v1::{BoundObjectReference, TokenRequest, TokenRequestSpec, TokenRequestStatus},
        core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod, Secret, ServiceAccount},
        meta::v1::{ObjectMeta, Time},
        storage::v1::CsiDriver,
    },
};
use uuid::Uuid;

use super::Api;

const GROUP: &str = "authentication.k8s.io";
const SECONDS_DEFAULT: i64 = 3600;
const SECONDS_MIN: i64 = 600;
const SECONDS_MAX: i64 = 1 << 32;
/// Pods get their tokens with this lifetime if their manifests ask for none. As in Kubernetes such a token is valid for longer,
/// since programs exist that read it only once.
const SECONDS_OF_PODS: i64 = 3607;
const EXTENDED_SECONDS: i64 = 365 * 24 * 3600;

impl Api {
    pub(super) fn create_token<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        raw: &'a [u8],
        options: &'a WriteOptions,
    ) -> BoxFuture<'a, Result<WriteResult>> {
        Box::pin(async move {
            self.authorize(state, Verb::Create, &target).await?;
            let mut request = TokenRequest::decode(raw)
                .map_err(|error| StatusError::bad_request(format!("the object is not a v1 TokenRequest: {error}")))?;
            check_names(request.metadata.get_or_insert_default(), &target)?;
            let account = self.objects.read::<ServiceAccount>(target.namespace, target.name).await?;
            let account = account.ok_or_else(|| StatusError::not_found(target.resource, target.name))?;
            complete_meta(request.metadata.get_or_insert_default(), &account, self.now(), &target)?;
            let caller = Caller { state, target, options: RequestOptions::Write(options) };
            self.admission.dynamic.admit_unstored(caller, &mut request).await?;

            let mut spec = request.spec.take().unwrap_or_default();
            let seconds = *spec.expiration_seconds.get_or_insert(SECONDS_DEFAULT);
            validate(seconds)?;
            let mut warnings = Vec::new();
            if !std::mem::take(&mut spec.attestations).is_empty() {
                warnings.push(apiserver_kinds::warnings::unsupported_field("spec.attestations"));
            }
            let (binding, pod) = self.binding(&account, spec.bound_object_ref.as_ref()).await?;
            if let Some(node) = node_of(state) {
                self.check_node(state, node, &spec, pod.as_ref(), &target).await?;
            }
            let own = &self.authentication.options.audiences;
            if spec.audiences.is_empty() {
                spec.audiences.clone_from(own);
            }
            let is_extended = seconds == SECONDS_OF_PODS
                && pod.is_some()
                && spec.audiences.iter().all(|audience| own.contains(audience));
            let token = self.issue(&spec, binding, seconds, is_extended)?;

            let ends = Time { seconds: self.now_seconds() + seconds, nanos: 0 };
            request.spec = Some(spec);
            request.status = Some(TokenRequestStatus { token, expiration_timestamp: Some(ends) });
            let gvk = GroupVersionKind::by_field_number(TokenRequest::ARM).ok_or_else(StatusError::unknown_resource)?;
            let object = StoredObject::with_kind(target.resource, gvk, 0, Bytes::from(request.encode_to_vec()));
            Ok(WriteResult { object, created: true, warnings })
        })
    }

    fn issue(&self, spec: &TokenRequestSpec, mut binding: Binding, seconds: i64, is_extended: bool) -> Result<String> {
        let now = self.now_seconds();
        binding.warnafter = is_extended.then_some(now + seconds);
        let claims = Claims {
            aud: spec.audiences.clone(),
            exp: now + if is_extended { EXTENDED_SECONDS } else { seconds },
            iat: now,
            iss: self.authentication.options.issuers.first().cloned().unwrap_or_default(),
            jti: Uuid::new_v4().to_string(),
            nbf: now,
            sub: account_user(&binding.namespace, &binding.serviceaccount.name),
            kubernetes: binding,
        };
        let keys = self.authentication.keys.current();
        keys.signing()
            .ok_or_else(|| StatusError::unavailable("the signing keys have not been loaded yet"))?
            .sign(&claims)
    }

    /// What the token says of its account, and of the object with which it ends. A pod is returned, too.
    async fn binding(
        &self,
        account: &ServiceAccount,
        bound: Option<&BoundObjectReference>,
    ) -> Result<(Binding, Option<Pod>)> {
        let ServiceAccount { metadata, .. } = account;
        let ObjectMeta { namespace, name, uid, .. } = metadata.clone().unwrap_or_default();
        let mut binding = Binding {
            serviceaccount: Reference { name: name.clone(), uid },
            namespace: namespace.clone(),
            ..Binding::default()
        };
        let Some(bound) = bound else { return Ok((binding, None)) };
        // Only the group counts, and that of core has no name.
        let version = if bound.api_version.contains('/') { bound.api_version.as_str() } else { "v1" };
        match (version, bound.kind.as_str()) {
            ("v1", "Pod") => {
                let pod = self.bound::<Pod>(&namespace, bound).await?;
                if objects::pod::spec(&pod).service_account_name != name {
                    return Err(StatusError::bad_request(format!(
                        "cannot bind token for serviceaccount {name:?} to pod running with different serviceaccount name."
                    )));
                }
                binding.pod = Some(reference(&pod));
                binding.node = self.node_of_pod(&pod).await?;
                return Ok((binding, Some(pod)));
            }
            ("v1", "Node") => binding.node = Some(reference(&self.bound::<Node>("", bound).await?)),
            ("v1", "Secret") => binding.secret = Some(reference(&self.bound::<Secret>(&namespace, bound).await?)),
            (version, kind) => {
                let message = format!(
                    "cannot bind token to object of type {version}, Kind={kind}: bind it to a v1 Pod, Secret or Node"
                );
                return Err(StatusError::bad_request(message));
            }
        }
        Ok((binding, None))
    }

    async fn bound<K: Resource>(&self, namespace: &str, bound: &BoundObjectReference) -> Result<K> {
        let info = schema().resource(K::GROUP, K::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let found = self.objects.read::<K>(namespace, &bound.name).await?;
        let found = found.ok_or_else(|| StatusError::not_found(info, &bound.name))?;
        if !bound.uid.is_empty() && bound.uid != found.meta().uid {
            let why = format!(
                "the UID in the bound object reference ({}) does not match the UID in record. The object might have been \
                 deleted and then recreated",
                bound.uid
            );
            return Err(StatusError::conflict(info, &bound.name, &why));
        }
        Ok(found)
    }

    /// The node on which a pod runs. It may be gone, then only its name is known.
    async fn node_of_pod(&self, pod: &Pod) -> Result<Option<Reference>> {
        let name = &objects::pod::spec(pod).node_name;
        if name.is_empty() {
            return Ok(None);
        }
        let node = self.objects.read::<Node>("", name).await?;
        let gone = || Reference { name: name.clone(), uid: String::new() };
        Ok(Some(node.as_ref().map_or_else(gone, reference)))
    }

    /// Whether a CSI driver of the pod's volumes asks for tokens with this audience.
    async fn has_driver_with_token_for(&self, pod: &Pod, audience: &str) -> Result<bool> {
        let volumes = objects::pod::spec(pod).volumes.iter().filter_map(|volume| volume.volume_source.as_ref());
        let mut drivers: BTreeSet<String> =
            volumes.filter_map(|source| source.csi.as_ref()).map(|source| source.driver.clone()).collect();
        for used in claims_of(pod) {
            let claim = self.objects.read::<PersistentVolumeClaim>(&pod.meta().namespace, &used.claim).await?;
            let volume = claim.and_then(|claim| claim.spec).map(|spec| spec.volume_name).unwrap_or_default();
            if volume.is_empty() {
                continue;
            }
            let volume = self.objects.read::<PersistentVolume>("", &volume).await?;
            drivers.extend(volume.as_ref().and_then(csi::source).map(|source| source.driver.clone()));
        }
        for driver in drivers {
            let driver = self.objects.read::<CsiDriver>("", &driver).await?;
            let requests = driver.and_then(|driver| driver.spec).map(|spec| spec.token_requests).unwrap_or_default();
            if requests.iter().any(|request| request.audience == audience) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A kubelet gets only the tokens that the pods on its node need.
    async fn check_node(
        &self,
        state: &RequestState,
        node: &str,
        spec: &TokenRequestSpec,
        pod: Option<&Pod>,
        target: &Target<'_>,
    ) -> Result<()> {
        let forbidden = |why: &str| Err(StatusError::forbidden(target.resource, target.name, why));
        let Some(pod) = pod else { return forbidden("node requested token not bound to a pod") };
        if spec.bound_object_ref.as_ref().is_none_or(|bound| bound.uid.is_empty()) {
            return forbidden("node requested token with a pod binding without a uid");
        }
        if objects::pod::spec(pod).node_name != node {
            return forbidden("node requested token bound to a pod scheduled on a different node");
        }
        let audience = match &spec.audiences[..] {
            [] => "",
            [audience] => audience.as_str(),
            _ => return forbidden("node may only request 0 or 1 audiences"),
        };
        let attributes = Attributes {
            verb: "request-serviceaccounts-token-audience",
            resource: audience,
            subresource: "",
            ..Attributes::of(Verb::Create, target)
        };
        if mounts_token_for(pod, audience)
            || self.authorize_attributes(state, &attributes).await.is_ok()
            || self.has_driver_with_token_for(pod, audience).await?
        {
            return Ok(());
        }
        forbidden(&format!(
            "audience {audience:?} not found in pod spec volume, {} is not authorized to request tokens for this audience",
            state.user
        ))
    }
}

/// Whether a volume of the pod has a token for this audience.
fn mounts_token_for(pod: &Pod, audience: &str) -> bool {
    let sources = objects::pod::spec(pod).volumes.iter().filter_map(|volume| volume.volume_source.as_ref());
    let projected = sources.filter_map(|source| source.projected.as_ref()).flat_map(|projected| &projected.sources);
    let mut tokens = projected.filter_map(|source| source.service_account_token.as_ref());
    tokens.any(|token| token.audience == audience)
}

fn reference<K: Kind>(object: &K) -> Reference {
    Reference { name: object.meta().name.clone(), uid: object.meta().uid.clone() }
}

/// # Errors
/// 400 if the request names another namespace than its path, 422 if another account.
fn check_names(meta: &mut ObjectMeta, target: &Target<'_>) -> Result<()> {
    apiserver_kinds::meta::set_namespace_and_name(meta, &Target { name: "", ..*target })?;
    let mut causes = Causes::default();
    if !matches!(&meta.name, name if name.is_empty() || name == target.name) {
        causes.invalid("metadata.name", &meta.name, "must match the service account name if specified");
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(StatusError::invalid_kind(GROUP, "TokenRequest", target.name, causes.into_causes()))
}

/// # Errors
/// 409 if the request is for an earlier account of that name.
fn complete_meta(meta: &mut ObjectMeta, account: &ServiceAccount, now: Time, target: &Target<'_>) -> Result<()> {
    let own = account.meta();
    if !meta.uid.is_empty() && meta.uid != own.uid {
        let why = format!(
            "the UID in the token request ({}) does not match the UID of the service account ({})",
            meta.uid, own.uid
        );
        return Err(StatusError::conflict(target.resource, target.name, &why));
    }
    (meta.name, meta.namespace, meta.uid) = (own.name.clone(), own.namespace.clone(), own.uid.clone());
    meta.creation_timestamp = Some(now);
    Ok(())
}

/// # Errors
/// 422 for a lifetime out of bounds.
fn validate(seconds: i64) -> Result<()> {
    let mut causes = Causes::default();
    let field = "spec.expirationSeconds";
    if seconds < SECONDS_MIN {
        causes.invalid_number(field, seconds, "may not specify a duration less than 10 minutes");
    } else if seconds > SECONDS_MAX {
        causes.invalid_number(field, seconds, "may not specify a duration larger than 2^32 seconds");
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(StatusError::invalid_kind(GROUP, "TokenRequest", "", causes.into_causes()))
}
