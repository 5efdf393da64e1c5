//! Growth of volume binding and claim protection.

use client_testing::FakeApi;
use objects::volume::{CLAIM_PROTECTION, WAIT_FOR_FIRST_CONSUMER, is_bound};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, PersistentVolumeClaim, Pod},
        storage::v1::StorageClass,
    },
};

use super::{Change, assert_constant, attachments::put_consumer, ready_node};
use crate::testing::{ago, named};

fn put_claim(fake: &FakeApi, name: &str, mode: &str, volume: &str) {
    let mut claim: PersistentVolumeClaim = named(name);
    let spec = claim.spec.get_or_insert_default();
    spec.storage_class_name = Some("manual".into());
    spec.access_modes = vec![mode.into()];
    spec.volume_name = volume.into();
    fake.put(&claim);
}

fn put_volume(fake: &FakeApi, name: &str) {
    let mut volume: PersistentVolume = named(name);
    let spec = volume.spec.get_or_insert_default();
    spec.storage_class_name = "manual".into();
    spec.access_modes = vec!["ReadWriteOnce".into()];
    fake.put(&volume);
}

fn assert_bound(fake: &FakeApi, claim: &str) {
    assert!(is_bound(&fake.get::<PersistentVolumeClaim>("default", claim).unwrap()));
}

#[tokio::test]
async fn free_volumes_skip_claims_that_name_other_volumes() {
    fn populate(fake: &FakeApi, size: usize) {
        for number in 0..size {
            put_claim(fake, &format!("c{number}"), "ReadWriteOnce", &format!("v{number}"));
        }
    }
    let changes = [
        Change::new("a volume is created", |fake, _| put_volume(fake, "v7")),
        Change::new("its claim is bound", |fake, _| assert_bound(fake, "c7")),
    ];
    assert_constant(populate, &changes).await;
}

#[tokio::test]
async fn free_volumes_reconcile_only_claims_that_fit() {
    fn populate(fake: &FakeApi, size: usize) {
        put_claim(fake, "data", "ReadWriteOnce", "");
        for number in 0..size {
            put_claim(fake, &format!("c{number}"), "ReadWriteMany", "");
        }
    }
    let changes = [
        // Two available versions, without and with the finalizer, are each compared when they appear and disappear.
        Change::new("a volume is created", |fake, _| put_volume(fake, "disk")).affecting_all(4),
        Change::new("its claim is bound", |fake, _| assert_bound(fake, "data")),
    ];
    assert_constant(populate, &changes).await;
}

#[tokio::test]
async fn unbound_and_terminating_claims_read_few_pods() {
    fn populate(fake: &FakeApi, size: usize) {
        fake.put(&ready_node(0));
        fake.put(&StorageClass { volume_binding_mode: Some(WAIT_FOR_FIRST_CONSUMER.into()), ..named("manual") });
        put_claim(fake, "data", "ReadWriteMany", "");
        for number in 0..size {
            put_consumer(fake, &format!("a{number}"), "");
            put_consumer(fake, &format!("p{number}"), "n0");
        }
    }
    fn is_protected(fake: &FakeApi) -> bool {
        let claim = fake.get::<PersistentVolumeClaim>("default", "data");
        claim.is_some_and(|claim| objects::meta::has_finalizer(claim.meta(), CLAIM_PROTECTION))
    }
    let changes = [
        Change::new("a pod is created", |fake, _| put_consumer(fake, "new", "")),
        Change::new("the claim is deleted", |fake, _| {
            fake.edit("default", "data", |it: &mut PersistentVolumeClaim| {
                it.meta_mut().deletion_timestamp = Some(ago(1))
            });
        }),
        Change::new("a pod is deleted", |fake, _| assert!(fake.remove::<Pod>("default", "p0"))),
        Change::new("all scheduled pods except one are deleted", |fake, size| {
            (2..size).for_each(|number| assert!(fake.remove::<Pod>("default", &format!("p{number}"))));
        })
        .affecting_all(50),
        Change::new("the last scheduled pod is deleted", |fake, _| {
            assert!(is_protected(fake) && fake.remove::<Pod>("default", "p1"));
        }),
        Change::new("the claim is released", |fake, _| assert!(!is_protected(fake))),
    ];
    assert_constant(populate, &changes).await;
}
