//! The APIServices of this server's own groups. They order the groups in discovery, and show what is served.

use std::{collections::BTreeMap, sync::Arc};

use apiserver_request::{
    CUSTOM_ARM, Target,
    state::RequestState,
    status_error::{Result, StatusError},
};
use futures::future::join_all;
use proto::{
    Kind, Resource,
    k8s::{
        apiregistration::v1::{ApiService, ApiServiceSpec},
        meta::v1::{DeleteOptions, Preconditions},
    },
};

use crate::{
    aggregation::{OWN_GROUP, priorities::priorities},
    controllers::ensure::ensure,
    handlers::Api,
};

/// Says when an APIService is kept by the API server: at its start, or always.
const MANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";
const ON_START: &str = "onstart";
const ALWAYS: &str = "true";

const CUSTOM_GROUP: i32 = 1000;
const CUSTOM_VERSION: i32 = 100;

/// The APIServices that this server wants, by name.
type Wanted = BTreeMap<String, ApiService>;

#[derive(Debug, PartialEq)]
enum Step {
    /// Creates it, or corrects its spec.
    Write(Box<ApiService>),
    Delete {
        name: String,
        uid: String,
    },
}

/// Creates, corrects and deletes the APIServices that this server manages.
///
/// # Errors
/// The store's, and refused writes.
pub(super) async fn reconcile(api: &Api, is_start: bool) -> Result<()> {
    let served = api.resources().map(|info| {
        let resource = &info.resource;
        (resource.group.as_str(), resource.version.as_str(), info.arm == CUSTOM_ARM)
    });
    let steps = plan(&wanted(served), &api.aggregation.services.read().clone(), is_start);
    let done = join_all(steps.into_iter().map(|step| carry_out(api, step))).await;
    done.into_iter().collect()
}

async fn carry_out(api: &Api, step: Step) -> Result<()> {
    match step {
        Step::Write(service) => {
            let correct = |desired: &ApiService, found: &mut ApiService| {
                let is_outdated = managed(found).is_some() && found.spec != desired.spec;
                if is_outdated {
                    found.spec.clone_from(&desired.spec);
                }
                is_outdated
            };
            ensure(api, *service, correct).await
        }
        Step::Delete { name, uid } => {
            let resource = api.find(ApiService::GROUP, ApiService::PLURAL).ok_or_else(StatusError::unknown_resource)?;
            let target = Target { resource, namespace: "", name: &name, subresource: "" };
            let preconditions = Some(Preconditions { uid: Some(uid), ..Preconditions::default() });
            let options = DeleteOptions { preconditions, ..DeleteOptions::default() };
            match api.delete(&RequestState::apiserver(), target, &options).await {
                // Deleted or replaced in the meantime.
                Err(error) if !matches!(error.code(), 404 | 409) => Err(error),
                _ => Ok(()),
            }
        }
    }
}

/// From group, version and whether it is of custom resources.
fn wanted<'a>(served: impl Iterator<Item = (&'a str, &'a str, bool)>) -> Wanted {
    let mut wanted = Wanted::new();
    for (group, version, is_custom) in served {
        let custom = (CUSTOM_GROUP, CUSTOM_VERSION);
        let built_in = priorities(group, version).filter(|_| !is_custom);
        let Some((of_group, of_version)) = built_in.or(is_custom.then_some(custom)) else { continue };
        if group == OWN_GROUP {
            continue;
        }
        let mut service = ApiService {
            spec: Some(ApiServiceSpec {
                group: group.to_owned(),
                version: version.to_owned(),
                group_priority_minimum: of_group,
                version_priority: of_version,
                ..ApiServiceSpec::default()
            }),
            ..ApiService::default()
        };
        let (name, manages) = (format!("{version}.{group}"), if is_custom { ALWAYS } else { ON_START });
        service.meta_mut().name.clone_from(&name);
        service.meta_mut().labels.insert(MANAGED.to_owned(), manages.to_owned());
        wanted.entry(name).or_insert(service);
    }
    wanted
}

/// Those of built-in groups are written when the server starts, and belong to the user from then on.
fn plan(wanted: &Wanted, present: &BTreeMap<String, Arc<ApiService>>, is_start: bool) -> Vec<Step> {
    let applies = |manages: Option<&str>| manages == Some(ALWAYS) || (manages == Some(ON_START) && is_start);
    let write = wanted.iter().filter(|(name, service)| {
        let is_outdated = present.get(*name).is_none_or(|found| managed(found).is_some() && found.spec != service.spec);
        applies(managed(service)) && is_outdated
    });
    let surplus = present.iter().filter(|(name, found)| applies(managed(found)) && !wanted.contains_key(*name));
    let write = write.map(|(_, service)| Step::Write(Box::new(service.clone())));
    let delete = surplus.map(|(name, found)| Step::Delete { name: name.clone(), uid: found.meta().uid.clone() });
    write.chain(delete).collect()
}

fn managed(service: &ApiService) -> Option<&str> {
    service.meta().labels.get(MANAGED).map(String::as_str).filter(|manages| [ON_START, ALWAYS].contains(manages))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use proto::k8s::apiregistration::v1::ServiceReference;

    use super::*;

    const SERVED: [(&str, &str, bool); 5] = [
        ("", "v1", false),
        ("autoscaling", "v2", false),
        ("metrics.k8s.io", "v1beta1", false),
        ("apiregistration.k8s.io", "v1", false),
        ("example.org", "v1", true),
    ];

    fn check(present: &BTreeMap<String, Arc<ApiService>>, is_start: bool, expected: Expect) {
        let line = |step: Step| match step {
            Step::Write(service) => {
                let spec = service.spec.clone().unwrap();
                let priorities = (spec.group_priority_minimum, spec.version_priority);
                format!("write {} {} {priorities:?}\n", service.meta().name, managed(&service).unwrap())
            }
            Step::Delete { name, .. } => format!("delete {name}\n"),
        };
        let steps = plan(&wanted(SERVED.into_iter()), present, is_start);
        expected.assert_eq(&steps.into_iter().map(line).collect::<String>());
    }

    fn present(change: impl Fn(&mut Wanted)) -> BTreeMap<String, Arc<ApiService>> {
        let mut found = wanted(SERVED.into_iter());
        change(&mut found);
        found.into_iter().map(|(name, service)| (name, Arc::new(service))).collect()
    }

    #[test]
    fn all_groups_get_an_api_service_but_those_that_others_may_serve() {
        check(
            &BTreeMap::new(),
            true,
            expect![[r#"
                write v1. onstart (18000, 1)
                write v1.example.org true (1000, 100)
                write v2.autoscaling onstart (17500, 30)
            "#]],
        );
        check(&present(|_| {}), true, expect![""]);
    }

    #[test]
    fn those_of_built_in_groups_are_only_kept_at_the_start() {
        let changed = present(|services| {
            services.remove("v1.");
            for name in ["v2.autoscaling", "v1.example.org"] {
                services.get_mut(name).unwrap().spec.as_mut().unwrap().version_priority = 1;
            }
        });
        check(
            &changed,
            false,
            expect![[r#"
                write v1.example.org true (1000, 100)
            "#]],
        );
        check(
            &changed,
            true,
            expect![[r#"
                write v1. onstart (18000, 1)
                write v1.example.org true (1000, 100)
                write v2.autoscaling onstart (17500, 30)
            "#]],
        );
    }

    #[test]
    fn removed_resources_lose_theirs_and_a_users_own_stay() {
        let others = present(|services| {
            for (name, manages) in [("v1.gone.org", ALWAYS), ("v1.old", ON_START), ("v1.mine.org", "")] {
                let mut service = ApiService::default();
                service.meta_mut().labels.insert(MANAGED.to_owned(), manages.to_owned());
                services.insert(name.to_owned(), service);
            }
            // A server of the user's has taken the group over.
            let own = services.get_mut("v1.example.org").unwrap();
            own.meta_mut().labels.clear();
            own.spec.as_mut().unwrap().service = Some(ServiceReference::default());
        });
        check(
            &others,
            false,
            expect![[r#"
            delete v1.gone.org
        "#]],
        );
        check(
            &others,
            true,
            expect![[r#"
            delete v1.gone.org
            delete v1.old
        "#]],
        );
    }
}
