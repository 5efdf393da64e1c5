//! The seccomp profile `RuntimeDefault`. It allows what `DefaultProfile` of containerd allows. Pure.

use serde_json::{Value, json};

const FOR_ALL: &str = include_str!("system_calls.txt");
const IS_ARM: bool = cfg!(target_arch = "aarch64");
const OF_ARM: &str = "arm_fadvise64_64 arm_sync_file_range sync_file_range2 breakpoint cacheflush set_tls";
const OF_X86: &str = "arch_prctl modify_ldt";
const ADMIN: &str = "CAP_SYS_ADMIN";

const BY_CAPABILITY: [(&str, &str); 14] = [
    ("CAP_BPF", "bpf"),
    ("CAP_DAC_READ_SEARCH", "open_by_handle_at"),
    ("CAP_PERFMON", "perf_event_open"),
    ("CAP_SYSLOG", "syslog"),
    (
        ADMIN,
        "bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie mount mount_setattr move_mount \
         open_tree perf_event_open quotactl quotactl_fd setdomainname sethostname setns syslog umount umount2 unshare",
    ),
    ("CAP_SYS_BOOT", "reboot"),
    ("CAP_SYS_CHROOT", "chroot"),
    ("CAP_SYS_MODULE", "delete_module finit_module init_module"),
    ("CAP_SYS_NICE", "get_mempolicy mbind set_mempolicy set_mempolicy_home_node"),
    ("CAP_SYS_PACCT", "acct"),
    ("CAP_SYS_PTRACE", "kcmp pidfd_getfd process_madvise"),
    ("CAP_SYS_RAWIO", "ioperm iopl"),
    ("CAP_SYS_TIME", "clock_settime clock_settime64 settimeofday stime"),
    ("CAP_SYS_TTY_CONFIG", "vhangup"),
];

/// Linux, its 32-bit form, each with the version number 2.6, and the query.
const PERSONALITIES: [i64; 5] = [0, 0x8, 0x2_0000, 0x2_0008, 0xffff_ffff];
const NEW_NAMESPACES: i32 = libc::CLONE_NEWNS
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWCGROUP;

/// A rule that allows a call if its first argument compares so.
fn allowed_if(name: &str, comparison: &str, value: impl Into<i64>) -> Value {
    let first = json!({"index": 0, "op": format!("SCMP_CMP_{comparison}"), "value": value.into()});
    json!({"names": [name], "action": "SCMP_ACT_ALLOW", "args": [first]})
}

pub fn default_profile(capabilities: &[String]) -> Value {
    let has = |wanted: &str| capabilities.iter().any(|name| name == wanted);
    let granted = BY_CAPABILITY.iter().filter(|(capability, _)| has(capability)).map(|(_, names)| *names);
    let lists = [FOR_ALL, if IS_ARM { OF_ARM } else { OF_X86 }].into_iter().chain(granted);
    let names: std::collections::BTreeSet<&str> = lists.flat_map(str::split_whitespace).collect();
    let mut rules = vec![
        json!({"names": names, "action": "SCMP_ACT_ALLOW"}),
        // All families but AF_ALG and AF_VSOCK.
        allowed_if("socket", "LT", libc::AF_ALG),
        allowed_if("socket", "EQ", libc::AF_ALG + 1),
        allowed_if("socket", "GT", libc::AF_VSOCK),
    ];
    rules.extend(PERSONALITIES.map(|personality| allowed_if("personality", "EQ", personality)));
    if !has(ADMIN) {
        rules.push(allowed_if("clone", "MASKED_EQ", NEW_NAMESPACES));
        // A filter cannot read its flags. With this error the C library falls back to `clone`.
        rules.push(json!({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": libc::ENOSYS}));
    }
    let architectures: &[&str] = match IS_ARM {
        true => &["SCMP_ARCH_ARM", "SCMP_ARCH_AARCH64"],
        false => &["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
    };
    json!({"defaultAction": "SCMP_ACT_ERRNO", "architectures": architectures, "syscalls": rules})
}
