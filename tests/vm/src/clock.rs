//! The clock of emulated guests.

use std::fs;

/// Kernel parameters, each with a leading space, that make an emulated guest keep time with the TSC.
///
/// An emulated processor reads the host's TSC. Calibration on a busy host gives a wrong rate, and the guest then falls
/// back to the slow HPET.
pub(crate) fn kernel_parameters() -> String {
    fs::read_to_string("/proc/cpuinfo").ok().and_then(|cpuinfo| from_cpuinfo(&cpuinfo)).unwrap_or_default()
}

/// On x86-64, BogoMIPS is twice the TSC rate in MHz.
fn from_cpuinfo(cpuinfo: &str) -> Option<String> {
    let (_, value) = cpuinfo.lines().find(|line| line.starts_with("bogomips"))?.split_once(':')?;
    let khz = value.trim().parse::<f64>().ok()? * 500.0;
    Some(format!(" tsc=reliable tsc_early_khz={khz:.0}"))
}

#[cfg(test)]
mod tests {
    use super::from_cpuinfo;

    #[test]
    fn guests_get_the_tsc_rate_of_the_host() {
        let parameters = from_cpuinfo("cpu MHz\t\t: 800.000\nbogomips\t: 3990.62\n");
        assert_eq!(parameters.as_deref(), Some(" tsc=reliable tsc_early_khz=1995310"));
        assert_eq!(from_cpuinfo("cpu MHz\t\t: 800.000\n"), None);
    }
}
