use api_client::{MetaAggregate, ObjectName};
use expect_test::expect;
use objects::finalizer;
use proptest::prelude::*;
use proto::k8s::meta::v1::ObjectMeta;

use super::{dependents::DependentCounts, *};
use crate::{
    recount::Random,
    testing::{ago, check},
};

fn object(plural: &str, kind: &str, name: &str, owners: &[&str]) -> ResourceObject {
    let reference = |owner: &&str| OwnerReference {
        api_version: "v1".into(),
        kind: "ReplicationController".into(),
        name: (*owner).to_owned(),
        uid: format!("{owner}-uid"),
        controller: Some(true),
        block_owner_deletion: Some(true),
    };
    let metadata = ObjectMeta {
        name: name.into(),
        namespace: "default".into(),
        uid: format!("{name}-uid"),
        resource_version: "7".into(),
        owner_references: owners.iter().map(reference).collect(),
        ..Default::default()
    };
    let partial = Partial { api_version: "v1".into(), kind: kind.into(), metadata };
    ResourceObject { group: String::new(), plural: plural.into(), partial: Arc::new(partial) }
}

fn pod(owners: &[&str]) -> ResourceObject {
    object("pods", "Pod", "a", owners)
}

fn leaving(finalizer: &str) -> ResourceObject {
    let mut owner = object("replicationcontrollers", "ReplicationController", "web", &[]);
    let partial = Arc::make_mut(&mut owner.partial);
    partial.metadata.deletion_timestamp = Some(ago(1));
    partial.metadata.finalizers = vec![finalizer.into(), "example.com/other".into()];
    owner
}

fn owned(object: ResourceObject, owners: &[Owner]) -> Snapshot {
    let references = object.partial.metadata.owner_references.clone();
    Snapshot {
        owners: references.into_iter().zip(owners.iter().copied()).collect(),
        object,
        counts: DependentCounts::default(),
        dependents: Vec::new(),
    }
}

#[test]
fn what_belonged_to_a_deleted_owner_is_deleted() {
    check(
        plan(&owned(pod(&["web"]), &[Owner::Gone])),
        expect![[r#"
        delete pod/a
    "#]],
    );
}

#[test]
fn one_owner_that_stays_keeps_it() {
    check(
        plan(&owned(pod(&["gone", "web"]), &[Owner::Gone, Owner::Present])),
        expect![[r#"
        patch pod/a {"metadata":{"uid":"a-uid","resourceVersion":"7","ownerReferences":[{"apiVersion":"v1","kind":"ReplicationController","name":"web","uid":"web-uid","controller":true,"blockOwnerDeletion":true}]}}
    "#]],
    );
}

#[test]
fn an_owner_of_an_unknown_kind_is_left_in_peace() {
    check(plan(&owned(pod(&["web"]), &[Owner::Unknown])), expect![""]);
    check(plan(&owned(pod(&[]), &[])), expect![""]);
}

/// The owner waited for ever: the reference to it was never taken off.
#[test]
fn an_object_with_another_owner_does_not_hold_up_one_that_waits() {
    check(
        plan(&owned(pod(&["leaving", "web"]), &[Owner::Waiting, Owner::Present])),
        expect![[r#"
        patch pod/a {"metadata":{"uid":"a-uid","resourceVersion":"7","ownerReferences":[{"apiVersion":"v1","kind":"ReplicationController","name":"web","uid":"web-uid","controller":true,"blockOwnerDeletion":true}]}}
    "#]],
    );
}

#[test]
fn owners_that_wait_for_each_other_are_parted() {
    let circle = Snapshot {
        counts: DependentCounts { blocking: 1, in_foreground: 1 },
        ..owned(pod(&["web"]), &[Owner::Waiting])
    };
    check(
        plan(&circle),
        expect![[r#"
        patch pod/a {"metadata":{"uid":"a-uid","resourceVersion":"7","ownerReferences":[{"apiVersion":"v1","kind":"ReplicationController","name":"web","uid":"web-uid","controller":true,"blockOwnerDeletion":false}]}}
    "#]],
    );
}

/// A ClusterRole owned by a Deployment vanished.
#[test]
fn an_owner_in_an_impossible_namespace_deletes_nothing() {
    let mut role = object("clusterroles", "ClusterRole", "reader", &["web"]);
    Arc::make_mut(&mut role.partial).metadata.namespace.clear();
    check(
        plan(&owned(role, &[Owner::InvalidNamespace])),
        expect![[r#"
        event clusterrole/reader Warning OwnerRefInvalidNamespace: ownerRef [v1/ReplicationController, namespace: , name: web, uid: web-uid] does not exist in namespace ""
    "#]],
    );
}

#[test]
fn an_owner_is_gone_only_where_nothing_has_its_uid() {
    let web = || object("replicationcontrollers", "ReplicationController", "web", &[]);
    let (nowhere, here) = (|| None, || Some(web()));
    let waiting = leaving(finalizer::FOREGROUND_DELETION).partial;
    assert_eq!(plan::resolve("default", true, Some(&web().partial), nowhere), Owner::Present);
    assert_eq!(plan::resolve("default", true, Some(&waiting), nowhere), Owner::Waiting);
    assert_eq!(plan::resolve("default", true, None, nowhere), Owner::Gone);
    // Under another name or kind than the reference says.
    assert_eq!(plan::resolve("default", true, None, here), Owner::Unknown);
    assert_eq!(plan::resolve("default", true, None, || Some(leaving(finalizer::FOREGROUND_DELETION))), Owner::Waiting);
    assert_eq!(plan::resolve("shop", true, None, here), Owner::InvalidNamespace);
    // A cluster-scoped object has no owner in a namespace, whether it lives or not.
    assert_eq!(plan::resolve("", true, None, nowhere), Owner::InvalidNamespace);
    assert_eq!(plan::resolve("", false, None, nowhere), Owner::Gone);
}

#[test]
fn an_owner_in_the_foreground_leaves_after_its_dependents() {
    for (dependents, policy) in [(vec![object("secrets", "Secret", "s", &["a"])], "Foreground"), (vec![], "Background")]
    {
        let actions = plan(&Snapshot { dependents, ..owned(pod(&["web"]), &[Owner::Waiting]) });
        let Action::Delete(deletion) = &actions[0] else { panic!("a deletion") };
        assert_eq!(deletion.options.propagation_policy.as_deref(), Some(policy));
    }
    let waiting = Snapshot {
        counts: DependentCounts { blocking: 1, in_foreground: 0 },
        ..owned(leaving(finalizer::FOREGROUND_DELETION), &[])
    };
    check(plan(&waiting), expect![""]);
    check(
        plan(&owned(leaving(finalizer::FOREGROUND_DELETION), &[])),
        expect![[r#"
        patch replicationcontroller/web {"metadata":{"uid":"web-uid","resourceVersion":"7","finalizers":["example.com/other"]}}
    "#]],
    );
}

#[test]
fn an_owner_that_orphans_lets_its_dependents_go_first() {
    let orphaning = Snapshot { dependents: vec![pod(&["web"])], ..owned(leaving(finalizer::ORPHAN), &[]) };
    check(
        plan(&orphaning),
        expect![[r#"
        patch pod/a {"metadata":{"uid":"a-uid","resourceVersion":"7","ownerReferences":[]}}
    "#]],
    );
    check(
        plan(&owned(leaving(finalizer::ORPHAN), &[])),
        expect![[r#"
        patch replicationcontroller/web {"metadata":{"uid":"web-uid","resourceVersion":"7","finalizers":["example.com/other"]}}
    "#]],
    );
}

proptest! {
    /// Each plan has at most one step for the object itself, and after it nothing is left to do.
    #[test]
    fn garbage_settles(owners in proptest::collection::vec(0u8..5, 0..4)) {
        let all = [Owner::Present, Owner::Waiting, Owner::Gone, Owner::Unknown, Owner::InvalidNamespace];
        let state = |kind: &u8| all[usize::from(*kind)];
        let states: Vec<Owner> = owners.iter().map(state).collect();
        let names: Vec<String> = (0..states.len()).map(|at| format!("o{at}")).collect();
        let first = owned(pod(&names.iter().map(String::as_str).collect::<Vec<_>>()), &states);
        let writes = |snapshot: &Snapshot| plan(snapshot).into_iter().filter(Action::is_write).collect::<Vec<_>>();
        let actions = writes(&first);
        prop_assert!(actions.len() <= 1);
        if let Some(Action::Patch(_)) = actions.first() {
            let mut after = first;
            after.owners.retain(|(_, owner)| !matches!(owner, Owner::Gone | Owner::Waiting));
            prop_assert!(writes(&after).is_empty());
        }
    }
}

#[test]
fn running_totals_equal_a_recount() {
    let (mut random, mut dependents, mut objects) =
        (Random(test_seeds::seed(1)), Dependents::default(), HashMap::new());
    let (resource, name) = ((String::new(), "pods".to_owned()), ObjectName::new("default", "a"));
    for _ in 0..500 {
        let owners: Vec<&str> = (0..random.below(3)).map(|_| random.pick(&["x", "y"])).collect();
        let mut meta = pod(&owners).partial.metadata.clone();
        for owner in &mut meta.owner_references {
            owner.block_owner_deletion = random.pick(&[None, Some(false), Some(true)]);
        }
        meta.finalizers = vec![finalizer::FOREGROUND_DELETION.into()];
        meta.deletion_timestamp = random.pick(&[None, Some(ago(1))]);
        let after = Dependents::summarize(&meta);
        let before = objects.insert(random.below(4), meta).as_ref().and_then(Dependents::summarize);
        dependents.update(&resource, &name, before, after);

        let mut recount = DependentCounts::default();
        for meta in objects.values() {
            for owner in meta.owner_references.iter().filter(|owner| owner.name == "x") {
                recount.blocking += usize::from(owner.block_owner_deletion());
                recount.in_foreground += usize::from(meta.deletion_timestamp.is_some());
            }
        }
        assert_eq!(dependents.of("x-uid"), recount);
    }
    for meta in objects.values() {
        dependents.update(&resource, &name, Dependents::summarize(meta), None);
    }
    assert_eq!(dependents, Dependents::default());
}
