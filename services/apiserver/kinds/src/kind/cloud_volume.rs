//! Validation of the sources from before CSI: disks of clouds and storage networks. Nodes do not mount them.
//!
//! Follows `validateVolumeSource` and `ValidatePersistentVolumeSpec`, as far as the rules of single fields do not.

use std::collections::BTreeMap;

use apiserver_request::Causes;
use proto::k8s::core::v1::{
    AzureDiskVolumeSource, FcVolumeSource, FlockerVolumeSource, PersistentVolumeSource, QuobyteVolumeSource,
    VolumeSource,
};

/// A volume's name, a colon and its iSCSI portal.
const ISCSI_INTERFACE_BYTES_MAX: usize = 64;
const ISCSI_INTERFACE_TOO_LONG: &str = "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.";
const QUOBYTE_TENANT_BYTES_MAX: usize = 64;

pub(in crate::kind) fn validate_of_pod(source: &VolumeSource, name: &str, field: &str, causes: &mut Causes) {
    if let Some(iscsi) = &source.iscsi {
        let lacks_secret = (iscsi.chap_auth_discovery || iscsi.chap_auth_session) && iscsi.secret_ref.is_none();
        validate_iscsi(&iscsi.iqn, iscsi.initiator_name.as_deref(), lacks_secret, field, causes);
        if iscsi.initiator_name.is_some() && name.len() + iscsi.target_portal.len() >= ISCSI_INTERFACE_BYTES_MAX {
            causes.invalid(format!("{field}.name"), name, ISCSI_INTERFACE_TOO_LONG);
        }
    }
    let cinder = source.cinder.as_ref().and_then(|cinder| cinder.secret_ref.as_ref());
    let storageos = source.storageos.as_ref().and_then(|storageos| storageos.secret_ref.as_ref());
    require("cinder.secretRef.name", cinder.map(|secret| &secret.name), field, causes);
    require("storageos.secretRef.name", storageos.map(|secret| &secret.name), field, causes);
    source.flex_volume.iter().for_each(|flex| validate_flex_options(&flex.options, field, causes));
    source.fc.iter().for_each(|fc| validate_fibre_channel(fc, field, causes));
    source.flocker.iter().for_each(|flocker| validate_flocker(flocker, field, causes));
    source.quobyte.iter().for_each(|quobyte| validate_quobyte(quobyte, field, causes));
    source.azure_disk.iter().for_each(|disk| validate_azure_disk(disk, field, causes));
}

pub(super) fn validate(source: &PersistentVolumeSource, name: &str, field: &str, causes: &mut Causes) {
    if let Some(iscsi) = &source.iscsi {
        let lacks_secret = (iscsi.chap_auth_discovery || iscsi.chap_auth_session) && iscsi.secret_ref.is_none();
        validate_iscsi(&iscsi.iqn, iscsi.initiator_name.as_deref(), lacks_secret, field, causes);
        require("iscsi.secretRef.name", iscsi.secret_ref.as_ref().map(|secret| &secret.name), field, causes);
        if iscsi.initiator_name.is_some() && name.len() + iscsi.target_portal.len() >= ISCSI_INTERFACE_BYTES_MAX {
            causes.invalid(format!("{field}.iscsi.targetportal"), &iscsi.target_portal, ISCSI_INTERFACE_TOO_LONG);
        }
    }
    let cinder = source.cinder.as_ref().and_then(|cinder| cinder.secret_ref.as_ref());
    let storageos = source.storageos.as_ref().and_then(|storageos| storageos.secret_ref.as_ref());
    for (path, value) in [
        ("cinder.secretRef.name", cinder.map(|secret| &secret.name)),
        ("cinder.secretRef.namespace", cinder.map(|secret| &secret.namespace)),
        ("storageos.secretRef.name", storageos.map(|secret| &secret.name)),
        ("storageos.secretRef.namespace", storageos.map(|secret| &secret.namespace)),
        ("azureFile.secretNamespace", source.azure_file.as_ref().and_then(|file| file.secret_namespace.as_ref())),
    ] {
        require(path, value, field, causes);
    }
    source.flex_volume.iter().for_each(|flex| validate_flex_options(&flex.options, field, causes));
    source.fc.iter().for_each(|fc| validate_fibre_channel(fc, field, causes));
    source.flocker.iter().for_each(|flocker| validate_flocker(flocker, field, causes));
    source.quobyte.iter().for_each(|quobyte| validate_quobyte(quobyte, field, causes));
    source.azure_disk.iter().for_each(|disk| validate_azure_disk(disk, field, causes));
}

/// A value that is there may not be empty.
fn require(path: &str, value: Option<&String>, field: &str, causes: &mut Causes) {
    if value.is_some_and(String::is_empty) {
        causes.required(format!("{field}.{path}"), "");
    }
}

fn validate_iscsi(target: &str, initiator: Option<&str>, lacks_secret: bool, field: &str, causes: &mut Causes) {
    for (path, name) in [("iqn", Some(target).filter(|name| !name.is_empty())), ("initiatorname", initiator)] {
        if let Some(name) = name.filter(|name| !is_iscsi_name(name)) {
            causes.invalid(
                format!("{field}.iscsi.{path}"),
                name,
                "must be valid format starting with iqn, eui, or naa",
            );
        }
    }
    if lacks_secret {
        causes.required(format!("{field}.iscsi.secretRef"), "");
    }
}

/// "iqn.2001-04.com.example:disk", or "eui." with 16 letters and digits, or "naa." with 32.
fn is_iscsi_name(name: &str) -> bool {
    let has_id =
        |length: usize| name.len() == length + 4 && name.bytes().skip(4).all(|byte| byte.is_ascii_alphanumeric());
    if name.starts_with("eui") || name.starts_with("naa") {
        return has_id(if name.starts_with("eui") { 16 } else { 32 });
    }
    let parts = name.strip_prefix("iqn.").and_then(|rest| rest.split_once('.'));
    let Some((date, (authority, unique))) = parts.and_then(|(date, rest)| Some((date, rest.split_once(':')?))) else {
        return false;
    };
    let is_date = date.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(*b"0000-00");
    is_date
        && !authority.is_empty()
        && authority.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
        && !unique.is_empty()
        && !unique.contains(|char: char| char.is_ascii_whitespace() || ",;*&$|".contains(char))
}

fn validate_flex_options(options: &BTreeMap<String, String>, field: &str, causes: &mut Causes) {
    for key in options.keys() {
        let domain = format!(".{}", key.split('/').next().unwrap_or_default().to_lowercase());
        if domain.ends_with(".kubernetes.io") || domain.ends_with(".k8s.io") {
            let detail = "kubernetes.io and k8s.io namespaces are reserved";
            causes.invalid(format!("{field}.flexVolume.options[{key}]"), key, detail);
        }
    }
}

fn validate_fibre_channel(fc: &FcVolumeSource, field: &str, causes: &mut Causes) {
    let (targets, lun) = (format!("{field}.fc.targetWWNs"), format!("{field}.fc.lun"));
    match (fc.target_wwns.is_empty(), fc.wwids.is_empty()) {
        (true, true) => causes.required(targets, "must specify either targetWWNs or wwids, but not both"),
        (false, false) => {
            let detail = "targetWWNs and wwids can not be specified simultaneously";
            causes.invalid_json(targets, serde_json::json!(fc.target_wwns), detail);
        }
        _ => {}
    }
    match fc.lun {
        _ if fc.target_wwns.is_empty() => {}
        None => causes.required(lun, "lun is required if targetWWNs is specified"),
        Some(0..=255) => {}
        Some(number) => causes.invalid_number(lun, number.into(), "must be between 0 and 255, inclusive"),
    }
}

fn validate_flocker(flocker: &FlockerVolumeSource, field: &str, causes: &mut Causes) {
    let field = format!("{field}.flocker");
    match (flocker.dataset_name.is_empty(), flocker.dataset_uuid.is_empty()) {
        (true, true) => causes.required(&field, "one of datasetName and datasetUUID is required"),
        (false, false) => {
            causes.invalid(&field, "resource", "datasetName and datasetUUID can not be specified simultaneously");
        }
        _ => {}
    }
    if flocker.dataset_name.contains('/') {
        causes.invalid(format!("{field}.datasetName"), &flocker.dataset_name, "must not contain '/'");
    }
}

fn validate_quobyte(quobyte: &QuobyteVolumeSource, field: &str, causes: &mut Causes) {
    let is_address = |text: &str| {
        text.rsplit_once(':')
            .is_some_and(|(host, _)| !host.contains(':') || (host.starts_with('[') && host.ends_with(']')))
    };
    if quobyte.registry.is_empty() {
        return;
    }
    if quobyte.tenant.len() > QUOBYTE_TENANT_BYTES_MAX {
        let detail = "must be a UUID and may not exceed a length of 64 characters";
        causes.required(format!("{field}.quobyte.tenant"), detail);
    } else if !quobyte.registry.split(',').all(is_address) {
        let detail = "must be a host:port pair or multiple pairs separated by commas";
        causes.invalid(format!("{field}.quobyte.registry"), &quobyte.registry, detail);
    }
}

fn validate_azure_disk(disk: &AzureDiskVolumeSource, field: &str, causes: &mut Causes) {
    let (start, form) = match disk.kind.as_deref() {
        None => return,
        Some("Managed") => (
            "/subscriptions/",
            "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}",
        ),
        Some(_) => ("https://", "https://{account-name}.blob.windows.net/{container-name}/{disk-name}.vhd"),
    };
    if !disk.disk_uri.starts_with(start) {
        causes.not_supported(format!("{field}.azureDisk.diskURI"), &disk.disk_uri, &[form]);
    }
}
