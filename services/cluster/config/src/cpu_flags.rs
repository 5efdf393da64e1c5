//! Flags of the kubelet's CPU manager.

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use kubelet::cpu_manager::{
    ReservedCpus,
    topology::{self, CpuSet},
};
use objects::resources::Amount;

#[derive(Clone, Debug, Args)]
pub struct CpuFlags {
    /// Policy for assigning exclusive CPUs to containers
    #[arg(long, value_enum, value_name = "POLICY", default_value_t = CpuPolicy::None)]
    pub cpu_manager_policy: CpuPolicy,

    /// CPUs that are never assigned exclusively, such as 0-1,8. Their count replaces the cpu value of --system-reserved
    /// and --kube-reserved
    #[arg(long, value_name = "CPUS", value_parser = |text: &str| topology::parse(text).ok_or("expected CPU numbers and ranges, such as 0-1,8"))]
    pub reserved_cpus: Option<CpuSet>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CpuPolicy {
    /// All containers share all CPUs
    None,
    /// Containers in Guaranteed pods get exclusive CPUs if they request whole CPUs
    Static,
}

impl CpuFlags {
    /// None without the policy `static`. `amount` is the CPU time that other flags reserve.
    ///
    /// # Errors
    /// Nothing is reserved.
    pub fn reserved(&self, amount: Option<&String>) -> Result<Option<ReservedCpus>> {
        if self.cpu_manager_policy == CpuPolicy::None {
            return Ok(None);
        }
        let count = amount.and_then(|amount| usize::try_from(Amount::parse(amount)?.value()).ok()).unwrap_or(0);
        ensure!(
            count > 0,
            "--cpu-manager-policy static needs at least one CPU for the shared pool: set --reserved-cpus"
        );
        Ok(Some(self.reserved_cpus.clone().map_or(ReservedCpus::Count(count), ReservedCpus::Listed)))
    }

    /// The same flags for another process on this machine.
    pub fn to_flags(&self) -> Vec<String> {
        let policy = (self.cpu_manager_policy == CpuPolicy::Static).then(|| "--cpu-manager-policy=static".to_owned());
        self.reserved_cpus
            .iter()
            .map(|cpus| format!("--reserved-cpus={}", topology::text(cpus)))
            .chain(policy)
            .collect()
    }
}
