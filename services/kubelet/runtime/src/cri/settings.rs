//! What a runtime says of itself in its verbose status. Its configuration has containerd's form. Pure.

use std::path::PathBuf;

use serde_json::Value;

use super::api::{RuntimeHandlerFeatures, StatusResponse};
use crate::CgroupDriver;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// That of the default handler. Newer runtimes have a method for it.
    pub cgroup_driver: CgroupDriver,
    pub has_se_linux: bool,
    /// Devices may be named as in the Container Device Interface.
    pub has_cdi: bool,
    /// Empty if it is not named.
    pub sandbox_image: String,
    pub cni_bin_dirs: Vec<PathBuf>,
    pub cni_conf_dir: Option<PathBuf>,
}

impl Settings {
    pub fn of(status: &StatusResponse) -> Self {
        let config = info(&status.info, "config");
        let text = |value: &Value| value.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
        let (containerd, cni) = (&config["containerd"], &config["cni"]);
        let handler = &containerd["runtimes"][containerd["defaultRuntimeName"].as_str().unwrap_or_default()];
        let is_systemd = handler["options"]["SystemdCgroup"] == true || config["systemdCgroup"] == true;
        let bin_dirs = cni["binDirs"].as_array().filter(|folders| !folders.is_empty());
        let bin_dirs = bin_dirs.map_or(std::slice::from_ref(&cni["binDir"]), Vec::as_slice);
        Self {
            cgroup_driver: if is_systemd { CgroupDriver::Systemd } else { CgroupDriver::Cgroupfs },
            has_se_linux: config["enableSelinux"] == true,
            // Containerd 1.6 has its settings, and not this one.
            has_cdi: config["enableCDI"].as_bool().unwrap_or(config["sandboxImage"].is_null()),
            sandbox_image: text(&config["sandboxImage"]).unwrap_or_default(),
            cni_bin_dirs: bin_dirs.iter().filter_map(text).map(PathBuf::from).collect(),
            cni_conf_dir: text(&cni["confDir"]).map(PathBuf::from),
        }
    }
}

/// An entry of the `info` of a verbose status; null if it is missing or no JSON.
pub fn info(info: &std::collections::BTreeMap<String, String>, key: &str) -> Value {
    info.get(key).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// What a handler can do; the default one has no name.
pub fn features(status: &StatusResponse, handler: &str) -> RuntimeHandlerFeatures {
    let found = status.runtime_handlers.iter().find(|found| found.name == handler);
    found.and_then(|found| found.features).unwrap_or_default()
}

/// Why a condition does not hold, as Kubernetes words it; None if it holds.
pub fn problem(status: &StatusResponse, condition: &str) -> Option<String> {
    let mut conditions = status.status.iter().flat_map(|status| &status.conditions);
    match conditions.find(|found| found.r#type == condition) {
        Some(found) if found.status => None,
        Some(found) => Some(format!("{condition}=false reason:{} message:{}", found.reason, found.message)),
        None => Some(format!("the runtime did not report the condition {condition}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(config: &str) -> Settings {
        Settings::of(&StatusResponse { info: [("config".into(), config.into())].into(), ..Default::default() })
    }

    #[test]
    fn the_cgroup_driver_is_that_of_the_default_handler() {
        let config = |default: &str| {
            let runtimes = r#"{"runc": {"options": {"SystemdCgroup": true}}, "runsc": {"options": null}}"#;
            format!(r#"{{"containerd": {{"defaultRuntimeName": "{default}", "runtimes": {runtimes}}}}}"#)
        };
        assert_eq!(settings(&config("runc")).cgroup_driver, CgroupDriver::Systemd);
        assert_eq!(settings(&config("runsc")).cgroup_driver, CgroupDriver::Cgroupfs);
    }

    #[test]
    fn containerd_1_names_one_folder_of_plugins_and_containerd_2_several() {
        assert_eq!(settings(r#"{"cni": {"binDir": "/a", "binDirs": null}}"#).cni_bin_dirs, [PathBuf::from("/a")]);
        assert_eq!(
            settings(r#"{"cni": {"binDir": "", "binDirs": ["/a", "/b"]}}"#).cni_bin_dirs,
            ["/a", "/b"].map(PathBuf::from)
        );
    }

    #[test]
    fn an_answer_without_sense_has_no_settings_and_is_not_ready() {
        for config in ["", "[1]", r#"{"cni": 7, "containerd": {"runtimes": []}}"#] {
            assert_eq!(settings(config), Settings { has_cdi: true, ..Settings::default() });
        }
        assert!(problem(&StatusResponse::default(), "RuntimeReady").unwrap().contains("did not report"));
    }
}
