//! Whoever names the parameters of a policy must be allowed to read them: messages and mutations can show their content.
//!
//! Follows `authorize` of the strategies of policies and bindings.

use apiserver_auth::attributes::Attributes;
use apiserver_kinds::AnyObject;
use apiserver_request::{
    Causes,
    status_error::{Result, StatusError},
};
use proto::k8s::admissionregistration::v1::{
    MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding, ParamKind, ParamRef, ValidatingAdmissionPolicy,
    ValidatingAdmissionPolicyBinding,
};

use crate::{policy::params, rule::Attempt};

/// The parameters that an object names.
#[derive(PartialEq)]
enum Params<'a> {
    Policy(&'a ParamKind),
    ValidatingBinding(&'a str, &'a ParamRef),
    MutatingBinding(&'a str, &'a ParamRef),
}

fn params_of(object: &dyn AnyObject) -> Option<Params<'_>> {
    if let Some(policy) = object.as_kind::<ValidatingAdmissionPolicy>() {
        return Some(Params::Policy(policy.spec.as_ref()?.param_kind.as_ref()?));
    }
    if let Some(policy) = object.as_kind::<MutatingAdmissionPolicy>() {
        return Some(Params::Policy(policy.spec.as_ref()?.param_kind.as_ref()?));
    }
    if let Some(binding) = object.as_kind::<ValidatingAdmissionPolicyBinding>() {
        let spec = binding.spec.as_ref()?;
        return Some(Params::ValidatingBinding(&spec.policy_name, spec.param_ref.as_ref()?));
    }
    let spec = object.as_kind::<MutatingAdmissionPolicyBinding>()?.spec.as_ref()?;
    Some(Params::MutatingBinding(&spec.policy_name, spec.param_ref.as_ref()?))
}

pub(super) fn applies(_: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    params_of(object).is_some()
}

/// # Errors
/// 422 if it names other parameters than before, and the user may not read them.
pub(super) async fn validate(attempt: &Attempt<'_>, new: &dyn AnyObject) -> Result<()> {
    let Attempt { cluster, state: context, target, old, .. } = *attempt;
    let Some(named) = params_of(new).filter(|_| target.subresource.is_empty()) else { return Ok(()) };
    if old.and_then(params_of).as_ref() == Some(&named) {
        return Ok(());
    }
    let cache = &cluster.cache;
    let (kind, reference) = match named {
        Params::Policy(kind) => (Some(kind.clone()), None),
        Params::ValidatingBinding(policy, reference) => {
            let policy = cache.get::<ValidatingAdmissionPolicy>("", policy);
            (policy.and_then(|policy| policy.spec.as_ref()?.param_kind.clone()), Some(reference))
        }
        Params::MutatingBinding(policy, reference) => {
            let policy = cache.get::<MutatingAdmissionPolicy>("", policy);
            (policy.and_then(|policy| policy.spec.as_ref()?.param_kind.clone()), Some(reference))
        }
    };
    // What is not known yet may become anything.
    let api_version = kind.as_ref().map_or("*/*", |kind| kind.api_version.as_str());
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let info = kind.as_ref().and_then(|kind| params::resource(cluster, kind));
    let resource = info.map_or("*", |info| info.resource.plural.as_str());
    let (namespace, name) = reference.map_or(("*", "*"), |params| (params.namespace.as_str(), params.name.as_str()));
    let verb = if name.is_empty() { "list" } else { "get" };
    let attributes = Attributes { verb, group, version, resource, namespace, name, ..Attributes::default() };
    if cluster.authorizer.authorize_now(context, &attributes).is_ok() {
        return Ok(());
    }
    let (user, mut causes) = (&context.user, Causes::default());
    match (reference, &kind) {
        (None, Some(ParamKind { api_version, kind })) => {
            let what = format!("all objects of the referenced paramKind (kind={kind}, apiVersion={api_version})");
            causes.forbidden("spec.paramKind", format!("user {user} must have \"get\" permission on {what}"));
        }
        _ => {
            let what = match info {
                Some(_) => "on the object referenced by paramRef",
                None => "for all groups, versions and resources, which is required while the paramKind is unknown",
            };
            causes.forbidden("spec.paramRef", format!("user {user} does not have {verb:?} permission {what}"));
        }
    }
    Err(StatusError::invalid(target.resource, &new.meta().name, causes.into_causes()))
}
