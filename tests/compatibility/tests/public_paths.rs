//! The public paths and signatures of the crates that others may build on: this compiles as long as their code does.

#[rustfmt::skip]
#[path = "../386a39a/client.rs"]
mod client;
#[rustfmt::skip]
#[path = "../386a39a/ipvs_rs.rs"]
mod ipvs_rs;
#[rustfmt::skip]
#[path = "../386a39a/model.rs"]
mod model;
#[rustfmt::skip]
#[path = "../386a39a/proto.rs"]
mod proto;
#[rustfmt::skip]
#[path = "../386a39a/vm.rs"]
mod vm;

#[rustfmt::skip]
#[path = "../076877c/client.rs"]
mod client_0_2;
#[rustfmt::skip]
#[path = "../076877c/ipvs_rs.rs"]
mod ipvs_rs_0_2;
#[rustfmt::skip]
#[path = "../076877c/model.rs"]
mod model_0_2;
#[rustfmt::skip]
#[path = "../076877c/proto.rs"]
mod proto_0_2;
#[rustfmt::skip]
#[path = "../076877c/vm.rs"]
mod vm_0_2;

#[rustfmt::skip]
#[path = "../482589c4/crates.rs"]
mod crates_0_4;

/// Traits that others implement: a method that is new there needs a default.
#[allow(dead_code, deprecated)]
mod implemented {
    use ::client::{Action, Entry, Error, Key, Reflector, controller::Watches};
    use ::model::condition::Condition;
    use ::proto::{
        Object,
        k8s::meta::v1::{ObjectMeta, Time},
    };
    use jiff::Timestamp;

    #[derive(Clone, Debug, PartialEq)]
    struct Theirs {
        metadata: ObjectMeta,
        changed: Option<Time>,
    }

    impl ::client::Controller for Theirs {
        type Snapshot = Theirs;

        const NAME: &'static str = "theirs";

        fn watches(&self, watches: Watches) -> Watches {
            watches
        }

        fn observe(&self, _: &Reflector, _: &Key, _: Timestamp) -> Option<Theirs> {
            None
        }

        fn plan(_: &Theirs) -> Vec<Action> {
            Vec::new()
        }
    }

    /// Kinds are entries by themselves; this is one that is no kind.
    impl Entry for Theirs {
        fn read(object: &Object) -> Result<Self, Error> {
            Ok(Self { metadata: object.metadata.clone().unwrap_or_default(), changed: None })
        }

        fn meta(&self) -> &ObjectMeta {
            &self.metadata
        }
    }

    impl Condition for Theirs {
        fn kind(&self) -> &str {
            ""
        }

        fn status(&self) -> &str {
            ""
        }

        fn reason(&self) -> &str {
            ""
        }

        fn message(&self) -> &str {
            ""
        }

        fn transition_time_mut(&mut self) -> &mut Option<Time> {
            &mut self.changed
        }
    }
}
