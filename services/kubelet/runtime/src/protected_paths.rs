//! What a container may not see or change of `/proc` and `/sys`: Kubernetes' `defaultMaskedPaths` and `defaultReadonlyPaths`.

const MASKED: [&str; 12] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];
pub const READ_ONLY: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// With the `thermal_throttle` folders of this machine's processors.
pub fn masked() -> Vec<String> {
    let processors = std::fs::read_dir("/sys/devices/system/cpu").into_iter().flatten().flatten();
    let thermal = processors.map(|entry| entry.path().join("thermal_throttle")).filter(|path| path.exists());
    MASKED.map(str::to_owned).into_iter().chain(thermal.map(|path| path.display().to_string())).collect()
}
