//! Creates an object of the server itself, or corrects the present one.

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::keys;
use proto::Resource;

use crate::handlers::{
    Api,
    guaranteed_update::{UpdateRequest, UpdateScope},
};

/// Creates an object if it is missing. Otherwise updates it by `correct`, which returns false if nothing has to change.
pub async fn ensure<K: Resource>(
    api: &Api,
    desired: K,
    correct: impl Fn(&K, &mut K) -> bool + Send + Sync,
) -> Result<()> {
    let registered = &*api.catalog.find(K::GROUP, K::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    let (namespace, name) = (desired.meta().namespace.clone(), desired.meta().name.clone());
    let key = keys::object(registered.info, &namespace, &name);
    let Some(entry) = api.objects.get(&key).await? else {
        return match api.create_object(registered, Box::new(desired), false).await {
            Ok(_) => Ok(()),
            Err(error) if error.reason() == "AlreadyExists" => Ok(()),
            Err(error) => Err(error),
        };
    };
    let mut found = K::decode(entry.raw).map_err(StatusError::internal)?;
    if !correct(&desired, &mut found) {
        return Ok(());
    }
    let request =
        UpdateRequest { registered, namespace: &namespace, name: &name, scope: UpdateScope::Spec, dry_run: false };
    let updated = api.guaranteed_update(request, |old, _| {
        let mut new = old.duplicate();
        if let Some(object) = new.as_kind_mut::<K>() {
            correct(&desired, object);
        }
        Ok(new)
    });
    updated.await.map(drop)
}
