//! The kinds of CSI drivers: CSIDriver, CSINode, CSIStorageCapacity, VolumeAttachment and VolumeAttributesClass.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::{finalizer, meta::add_finalizer, validate};
use proto::{
    Kind,
    k8s::{
        meta::v1::Time,
        storage::v1::{CsiDriver, CsiNode, CsiStorageCapacity, VolumeAttachment, VolumeAttributesClass},
    },
    quantity,
};

use super::{
    persistentvolume::{default_spec, validate_inline_spec},
    storageclass::{validate_parameters, validate_provisioner},
    volume_source::validate_token_seconds,
};
use crate::{Strategy, deprecated_labels, meta, strategy::set_defaults};

const LIFECYCLE_MODES: &[&str] = &["Persistent", "Ephemeral"];
/// A driver's name for a node.
const NODE_ID_BYTES_MAX: usize = 256;
/// What a driver says about an attached volume.
const ATTACHMENT_METADATA_BYTES_MAX: usize = 256 << 10;

pub(super) struct CsiDrivers;

impl Strategy for CsiDrivers {
    type Object = CsiDriver;

    fn set_defaults(&self, driver: &mut CsiDriver) {
        let spec = driver.spec.get_or_insert_default();
        if spec.volume_lifecycle_modes.is_empty() {
            spec.volume_lifecycle_modes.push("Persistent".to_owned());
        }
    }

    /// The generation starts at 0, unlike that of other kinds.
    fn prepare_update(&self, new: &mut CsiDriver, old: &CsiDriver) {
        if new.spec != old.spec {
            new.meta_mut().generation += 1;
        }
    }

    fn validate(&self, driver: &CsiDriver, causes: &mut Causes) {
        let Some(spec) = &driver.spec else { return };
        let mut audiences = BTreeSet::new();
        for (index, request) in spec.token_requests.iter().enumerate() {
            let field = format!("spec.tokenRequests[{index}]");
            if audiences.insert(&request.audience) {
                validate_token_seconds(request.expiration_seconds, &field, causes);
            } else {
                causes.duplicate(format!("{field}.audience"), &request.audience);
            }
        }
        for mode in spec.volume_lifecycle_modes.iter().filter(|mode| !LIFECYCLE_MODES.contains(&mode.as_str())) {
            causes.not_supported("spec.volumeLifecycleModes", mode, LIFECYCLE_MODES);
        }
        if let Some(value) = spec.service_account_token_in_secrets.filter(|_| audiences.is_empty()) {
            let detail = "serviceAccountTokenInSecrets is set but no tokenRequests are specified";
            causes.invalid_json("spec.serviceAccountTokenInSecrets", value, detail);
        }
    }

    fn warnings(&self, new: &CsiDriver, old: Option<&CsiDriver>) -> Vec<String> {
        let Some(spec) = new.spec.as_ref().filter(|spec| !spec.token_requests.is_empty()) else { return Vec::new() };
        let is_known =
            old.and_then(|old| old.spec.as_ref()).is_some_and(|old| old.token_requests == spec.token_requests);
        let warning = "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent \
                       possible logging of tokens in volume attributes";
        Vec::from_iter((!is_known && spec.service_account_token_in_secrets.is_none()).then(|| warning.to_owned()))
    }

    fn validate_update(&self, new: &CsiDriver, old: &CsiDriver, causes: &mut Causes) {
        self.validate(new, causes);
        // An earlier version may have stored it without defaults.
        let mut old = old.clone();
        set_defaults(self, &mut old);
        let (new, old) = (new.spec.clone().unwrap_or_default(), old.spec.unwrap_or_default());
        if new.attach_required != old.attach_required {
            causes.invalid_json("spec.attachedRequired", new.attach_required(), "field is immutable");
        }
        if new.volume_lifecycle_modes != old.volume_lifecycle_modes {
            causes.immutable("spec.volumeLifecycleModes", &new.volume_lifecycle_modes.join(","));
        }
    }
}

pub(super) struct CsiNodes;

impl Strategy for CsiNodes {
    type Object = CsiNode;

    fn validate(&self, node: &CsiNode, causes: &mut Causes) {
        let mut names = BTreeSet::new();
        for (index, driver) in node.spec.iter().flat_map(|spec| &spec.drivers).enumerate() {
            let field = format!("spec.drivers[{index}]");
            if !names.insert(&driver.name) {
                causes.duplicate(format!("{field}.name"), &driver.name);
            }
            if driver.node_id.len() > NODE_ID_BYTES_MAX {
                causes.invalid(format!("{field}.nodeID"), &driver.node_id, "must be 256 characters or less");
            }
            let mut keys = BTreeSet::new();
            for key in &driver.topology_keys {
                if key.is_empty() {
                    causes.required(&field, "");
                }
                if !keys.insert(key) {
                    causes.duplicate(&field, key);
                }
                causes.invalid_each(&field, key, validate::qualified_name(key));
            }
        }
    }

    fn validate_update(&self, new: &CsiNode, old: &CsiNode, causes: &mut Causes) {
        self.validate(new, causes);
        for driver in new.spec.iter().flat_map(|spec| &spec.drivers) {
            let before = old.spec.iter().flat_map(|spec| &spec.drivers).find(|before| before.name == driver.name);
            let identity = |driver: &proto::k8s::storage::v1::CsiNodeDriver| {
                (driver.node_id.clone(), driver.topology_keys.clone())
            };
            if before.is_some_and(|before| identity(before) != identity(driver)) {
                causes.immutable("spec.drivers", &driver.name);
            }
        }
    }
}

pub(super) struct CsiStorageCapacities;

impl Strategy for CsiStorageCapacities {
    type Object = CsiStorageCapacity;

    fn validate(&self, capacity: &CsiStorageCapacity, causes: &mut Causes) {
        meta::validate_selector(capacity.node_topology.as_ref(), "nodeTopology", causes);
        if let Some(amount) = &capacity.capacity
            && quantity::parse(&amount.string).is_ok_and(|amount| amount.is_negative())
        {
            causes.invalid("capacity", &amount.string, "must be greater than or equal to 0");
        }
    }

    fn warnings(&self, capacity: &CsiStorageCapacity, _old: Option<&CsiStorageCapacity>) -> Vec<String> {
        deprecated_labels::of_selector(capacity.node_topology.as_ref(), "nodeTopology")
    }

    fn validate_update(&self, new: &CsiStorageCapacity, old: &CsiStorageCapacity, causes: &mut Causes) {
        self.validate(new, causes);
        if new.node_topology != old.node_topology {
            causes.immutable("nodeTopology", "");
        }
        if new.storage_class_name != old.storage_class_name {
            causes.immutable("storageClassName", &new.storage_class_name);
        }
    }
}

pub(super) struct VolumeAttachments;

impl Strategy for VolumeAttachments {
    type Object = VolumeAttachment;

    fn set_defaults(&self, attachment: &mut VolumeAttachment) {
        let sources = attachment.spec.iter_mut().flat_map(|spec| &mut spec.source);
        sources.flat_map(|source| &mut source.inline_volume_spec).for_each(default_spec);
    }

    fn prepare_status(&self, new: &mut VolumeAttachment, old: &VolumeAttachment) {
        meta::reset_for_status(new.meta_mut(), old.meta());
    }

    fn validate(&self, attachment: &VolumeAttachment, causes: &mut Causes) {
        let source = attachment.spec.as_ref().and_then(|spec| spec.source.clone()).unwrap_or_default();
        let detail = "must specify exactly one of inlineVolumeSpec and persistentVolumeName";
        let inline = "spec.source.inlineVolumeSpec";
        match (&source.persistent_volume_name, &source.inline_volume_spec) {
            (None, None) => causes.required("spec.source", detail),
            (Some(_), Some(_)) => {
                causes.retain(|cause| !cause.field.starts_with(inline));
                causes.forbidden("spec.source", detail);
            }
            (Some(name), None) if name.is_empty() => {
                let detail = "must specify non empty persistentVolumeName";
                causes.required("spec.source.persistentVolumeName", detail);
            }
            (Some(_), None) => {}
            (None, Some(spec)) => validate_inline_spec(spec, inline, causes),
        }
    }

    fn validate_update(&self, new: &VolumeAttachment, old: &VolumeAttachment, causes: &mut Causes) {
        self.validate(new, causes);
        let mut old = old.clone();
        set_defaults(self, &mut old);
        if new.spec != old.spec {
            causes.inconsistent("spec", "field is immutable");
        }
    }

    fn validate_status(&self, new: &VolumeAttachment, _old: &VolumeAttachment, causes: &mut Causes) {
        let metadata = new.status.iter().flat_map(|status| &status.attachment_metadata);
        if metadata.map(|(key, value)| key.len() + value.len()).sum::<usize>() > ATTACHMENT_METADATA_BYTES_MAX {
            causes.too_long("status.attachmentMetadata", ATTACHMENT_METADATA_BYTES_MAX);
        }
    }
}

pub(super) struct VolumeAttributesClasses;

impl Strategy for VolumeAttributesClasses {
    type Object = VolumeAttributesClass;

    fn prepare_create(&self, class: &mut VolumeAttributesClass, _now: Time) {
        add_finalizer(class.meta_mut(), finalizer::ATTRIBUTES_CLASS_PROTECTION);
    }

    fn validate(&self, class: &VolumeAttributesClass, causes: &mut Causes) {
        validate_provisioner(&class.driver_name, "driverName", causes);
        validate_parameters(&class.parameters, causes);
    }

    fn validate_update(&self, new: &VolumeAttributesClass, old: &VolumeAttributesClass, causes: &mut Causes) {
        self.validate(new, causes);
        if new.driver_name != old.driver_name {
            causes.forbidden("driverName", "updates to driverName are forbidden.");
        }
        if new.parameters != old.parameters {
            causes.forbidden("parameters", "updates to parameters are forbidden.");
        }
    }
}
