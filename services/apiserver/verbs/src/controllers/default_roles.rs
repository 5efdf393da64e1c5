//! Creates the default roles and bindings, and adds to the present ones what they lack.

use std::collections::HashMap;

use apiserver_auth::rbac::defaults::{Defaults, controller_manager};
use apiserver_request::{
    Target,
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_storage::{Entry, keys};
use futures::future::join_all;
use objects::rbac::{Binding, Difference, Extras, Operation, Rules, reconcile_binding, reconcile_role};
use proto::{Resource, k8s::meta::v1::DeleteOptions};

use crate::{controllers::ensure::ensure, handlers::Api};

/// Compares a present object with the default one.
type Compare<K> = fn(Option<&K>, &K) -> Difference<K>;

/// Brings the store to the defaults. Does as much as it can, and returns the first error.
///
/// # Errors
/// The store's, and refused writes.
pub async fn create_default_roles(api: &Api) -> Result<()> {
    let Defaults { cluster_roles, cluster_role_bindings, roles, role_bindings } = Defaults::new();
    let cluster_roles = reconcile(api, cluster_roles, role).await;
    let roles = reconcile(api, roles, role).await;
    let cluster_role_bindings = reconcile(api, cluster_role_bindings, binding).await;
    let role_bindings = reconcile(api, role_bindings, binding).await;
    cluster_roles.and(roles).and(cluster_role_bindings).and(role_bindings)
}

/// Gives the identity of the controller manager the rights of all controllers, which those before version 0.3 need, or takes them
/// away. What an operator has added stays.
///
/// # Errors
/// The store's, and refused writes.
pub(crate) async fn set_controller_manager_rights(api: &Api, has_older_masters: bool) -> Result<()> {
    if has_older_masters {
        return carry_out(api, Operation::Update, controller_manager::role_of_older(), role).await;
    }
    ensure(api, controller_manager::own_role(), |_, found| controller_manager::narrow_role(found)).await?;
    ensure(api, controller_manager::unused_binding(), |_, found| controller_manager::unbind(found)).await
}

fn role<K: Rules>(present: Option<&K>, default: &K) -> Difference<K> {
    if present.is_some() && default.aggregation().is_some() {
        // A controller keeps the rules.
        let mut default = default.clone();
        default.rules_mut().clear();
        return reconcile_role(present, &default, Extras::Keep);
    }
    reconcile_role(present, default, Extras::Keep)
}

fn binding<K: Binding>(present: Option<&K>, default: &K) -> Difference<K> {
    reconcile_binding(present, default, Extras::Keep)
}

async fn reconcile<K: Resource>(api: &Api, defaults: Vec<K>, compare: Compare<K>) -> Result<()> {
    let present = present::<K>(api).await?;
    let steps = defaults.into_iter().map(|default| {
        let name = (default.meta().namespace.clone(), default.meta().name.clone());
        let Difference { operation, is_protected, .. } = compare(present.get(&name), &default);
        (if is_protected { Operation::None } else { operation }, default)
    });
    let steps = steps.filter(|(operation, _)| *operation != Operation::None);
    let done = join_all(steps.map(|(operation, default)| carry_out(api, operation, default, compare))).await;
    done.into_iter().collect()
}

/// All objects of a kind, by namespace and name.
async fn present<K: Resource>(api: &Api) -> Result<HashMap<(String, String), K>> {
    let registered = &*api.catalog.find(K::GROUP, K::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    let mut present = HashMap::new();
    let add = |entry: &Entry| {
        if let Ok(object) = K::decode(entry.raw.clone()) {
            present.insert((object.meta().namespace.clone(), object.meta().name.clone()), object);
        }
    };
    api.objects.for_each(&keys::resource_prefix(registered.info), 0, add).await?;
    Ok(present)
}

async fn carry_out<K: Resource>(api: &Api, operation: Operation, default: K, compare: Compare<K>) -> Result<()> {
    if operation == Operation::Recreate {
        let resource = api.find(K::GROUP, K::PLURAL).ok_or_else(StatusError::unknown_resource)?;
        let (namespace, name) = (default.meta().namespace.clone(), default.meta().name.clone());
        let target = Target { resource, namespace: &namespace, name: &name, subresource: "" };
        match api.delete(&RequestState::apiserver(), target, &DeleteOptions::default()).await {
            Err(error) if error.code() != 404 => return Err(error),
            _ => {}
        }
    }
    ensure(api, default, |default, found| {
        let Difference { operation, object, is_protected, .. } = compare(Some(&*found), default);
        let is_updated = operation == Operation::Update && !is_protected;
        if is_updated {
            *found = object;
        }
        is_updated
    })
    .await
}
