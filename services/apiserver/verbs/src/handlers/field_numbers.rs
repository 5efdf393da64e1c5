//! The protobuf field numbers that the masks of spliced writes use.

/// Declares a module of constants for each message, and a test that compares their names and numbers with the descriptors.
macro_rules! field_numbers {
    ($($module:ident $message:literal { $($field:ident = $number:literal),+ })+) => {
        $(pub(super) mod $module {
            $(pub const $field: u32 = $number;)+
        })+

        #[test]
        fn field_numbers_match_the_descriptors() {
            let schema = proto::codec::schema();
            $(
                let message = &schema[schema.message($message).expect($message)];
                $(
                    let name = message.field($module::$field).map(|field| field.name.to_uppercase());
                    assert_eq!(name.as_deref(), Some(stringify!($field)), "{}", message.full_name);
                )+
            )+
        }
    };
}

field_numbers! {
    meta "k8s.api.meta.v1.ObjectMeta" {
        RESOURCE_VERSION = 6, DELETION_TIMESTAMP = 9, LABELS = 11, ANNOTATIONS = 12, OWNER_REFERENCES = 13,
        MANAGED_FIELDS = 17
    }
    managed "k8s.api.meta.v1.ManagedFieldsEntry" {
        MANAGER = 1, OPERATION = 2, API_VERSION = 3, TIME = 4, FIELDS_TYPE = 6, FIELDS_V1 = 7, SUBRESOURCE = 8
    }
    fields_v1 "k8s.api.meta.v1.FieldsV1" { RAW = 1 }
    custom_object "forestay.api.v1.CustomObject" { METADATA = 1, JSON = 2 }
    lease "k8s.api.coordination.v1.Lease" { METADATA = 1, SPEC = 2 }
    lease_spec "k8s.api.coordination.v1.LeaseSpec" { LEASE_DURATION_SECONDS = 2, RENEW_TIME = 4 }
    pod "k8s.api.core.v1.Pod" { METADATA = 1, SPEC = 2, STATUS = 3 }
    pod_spec "k8s.api.core.v1.PodSpec" {
        VOLUMES = 1, CONTAINERS = 2, RESTART_POLICY = 3, NODE_NAME = 10, INIT_CONTAINERS = 20,
        EPHEMERAL_CONTAINERS = 34, OS = 36, SCHEDULING_GATES = 38, RESOURCE_CLAIMS = 39
    }
    pod_status "k8s.api.core.v1.PodStatus" {
        CONDITIONS = 2, CONTAINER_STATUSES = 8, INIT_CONTAINER_STATUSES = 10, NOMINATED_NODE_NAME = 11,
        EPHEMERAL_CONTAINER_STATUSES = 13, RESOURCE_CLAIM_STATUSES = 15, EXTENDED_RESOURCE_CLAIM_STATUS = 18
    }
    container "k8s.api.core.v1.Container" { NAME = 1, RESOURCES = 8, RESTART_POLICY = 24, RESTART_POLICY_RULES = 25 }
    container_status "k8s.api.core.v1.ContainerStatus" { ALLOCATED_RESOURCES_STATUS = 14 }
}
