//! Validation of the kernel parameters that a pod sets.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use proto::k8s::core::v1::PodSpec;

const NAME_LENGTH_MAX: usize = 253;
/// The parameters of the IPC namespace, besides those below `fs.mqueue`.
const OF_IPC: &[&str] = &[
    "kernel.msg",
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shm",
    "kernel.shm_rmid_forced",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
];

/// Follows `validateSysctls`.
pub(super) fn validate(spec: &PodSpec, field: &str, causes: &mut Causes) {
    let sysctls = spec.security_context.as_ref().map(|context| context.sysctls.as_slice()).unwrap_or_default();
    let mut names = BTreeSet::new();
    for (index, sysctl) in sysctls.iter().enumerate() {
        let field = format!("{field}.securityContext.sysctls[{index}].name");
        let name = sysctl.name.as_str();
        if name.is_empty() {
            causes.required(&field, "");
        } else if !is_name(name) {
            let detail = "must have at most 253 characters and consist of segments separated by '.' or '/'; each \
                          segment must contain only lowercase letters, digits, '-' and '_', and must begin and end \
                          with a letter or digit";
            causes.invalid(&field, name, detail);
        } else if !names.insert(name) {
            causes.duplicate(&field, name);
        }
        // Of the host they would change the whole machine.
        let name = name.replace('/', ".");
        if spec.host_network && name.starts_with("net.") {
            causes.invalid(&field, &sysctl.name, "may not be specified when 'hostNetwork' is true");
        }
        if spec.host_ipc && (OF_IPC.contains(&name.as_str()) || name.starts_with("fs.mqueue.")) {
            causes.invalid(&field, &sysctl.name, "may not be specified when 'hostIPC' is true");
        }
    }
}

fn is_name(name: &str) -> bool {
    let is_inner = |letter: u8| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_part = |part: &str| {
        let bytes = part.as_bytes();
        bytes.first().is_some_and(|first| is_inner(*first))
            && bytes.last().is_some_and(|last| is_inner(*last))
            && bytes.iter().all(|letter| is_inner(*letter) || matches!(letter, b'-' | b'_'))
    };
    name.len() <= NAME_LENGTH_MAX && name.split(['.', '/']).all(is_part)
}
