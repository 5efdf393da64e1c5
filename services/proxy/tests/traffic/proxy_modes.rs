//! Runs the same tests in the other proxy modes, in this kernel and in virtual machines.

use std::process::Command;

use eventually::blocking::eventually;
use proxy::{Mode, Options};
use vm::{File, Guest, Kernel};

use crate::{
    VIP,
    testbed::{self, Testbed, ask, in_namespace},
};

#[test]
fn a_kernel_without_ipvs_says_what_to_use_instead() {
    in_namespace(async |testbed: &mut Testbed| {
        if ipvs_rs::Ipvs::connect().await.is_ok() {
            return skips::skip("other-kernel", "this kernel has IPVS");
        }
        let options = Options { mode: Mode::Ipvs, ..testbed.options() };
        let refusal =
            proxy::run(options, testbed.client(), process_runtime::shutdown::Shutdown::new()).await.unwrap_err();
        let refusal = format!("{refusal:#}");
        assert!(refusal.contains("--proxy-mode nftables") && refusal.contains("ip_vs"), "{refusal}");
    });
}

/// The tests that every mode runs after each change.
const MAIN_TESTS: &str = "a_cluster_ip auto_takes cleaning_up host_ports an_event";

#[test]
fn a_kernel_with_ipvs_uses_it() {
    holds_in_a_guest("ipvs", Vec::new(), "", &format!("{MAIN_TESTS} a_node_port_answers ipvs_is_told"));
}

#[test]
fn the_same_holds_on_ipvs() {
    // The test that lists IPVS services fails in any other mode.
    holds_in_a_guest("ipvs", Vec::new(), "", "");
}

/// Like an old kernel. That all tests pass on iptables is shown below.
#[test]
fn a_kernel_without_ipvs_and_nftables_gets_iptables() {
    const AGE: &str = "rm $(find /lib/modules -name nf_tables.ko -o -name ip_vs.ko); depmod;";
    let Some(iptables) = testbed::legacy_iptables() else {
        return skips::skip("iptables", "no iptables-legacy (Debian: apt-get install iptables)");
    };
    holds_in_a_guest("iptables", iptables, AGE, MAIN_TESTS);
}

/// In a guest, which is made for one of them.
#[test]
fn auto_takes_the_best_mode_that_the_kernel_has() {
    let Ok(best) = std::env::var(testbed::AUTO) else { return skips::skip("other-kernel", "only in a guest") };
    in_namespace(async move |testbed: &mut Testbed| {
        testbed.pods(&["a"]);
        let mut addresses = [VIP, "10.96.0.21", "10.96.0.22"].into_iter().enumerate();
        let mut start = async |mode| {
            // A new one: the rules of the last proxy still answer for the others.
            let (number, address) = addresses.next().unwrap();
            testbed.service(&format!("web-{number}"), address, &["a"], |_| ());
            testbed.start_as(mode).await;
            eventually("the service answers", || ask(&format!("{address}:80")).is_ok());
            let has_chains = testbed::packet_filter().iter().any(|rule| rule.contains("FORESTAY-SERVICES"));
            let found = (!testbed::virtual_services().is_empty(), has_chains);
            testbed.stop().await;
            found
        };
        assert_eq!(start(Mode::Auto).await, (false, best == "iptables"));
        if best == "ipvs" {
            assert_eq!(
                [start(Mode::Ipvs).await, start(Mode::Auto).await],
                [(true, false); 2],
                "a node stays with IPVS"
            );
        }
    });
}

/// Runs the tests whose names contain one of these words, or all, in this mode, in a guest that is made for it.
fn holds_in_a_guest(auto: &str, mut files: Vec<File>, prepare: &str, words: &str) {
    if std::env::var_os(testbed::MODE).is_some() {
        return skips::skip("other-proxy-mode", "this run is for one mode");
    }
    if let Err(missing) = Kernel::Emulated.check_available() {
        return skips::skip("guests", format_args!("{missing:#}"));
    }
    files.push(File::this_program("/opt/traffic").unwrap());
    let mut guest = Guest::boot(Kernel::Emulated, &files).unwrap();
    let mode = format!("{}={auto} {}={auto}", testbed::MODE, testbed::AUTO);
    let strict = format!("CI={}", skips::is_strict());
    let tests = guest.run(&format!("{prepare} {mode} {strict} /opt/traffic --test-threads=2 {words}")).unwrap();
    println!("{}", tests.output);
    assert_eq!(tests.code, 0, "some behave differently there");
    assert!(!tests.output.contains("ok. 0 passed"), "no test has one of these words in its name: {words}");
}

/// Tests both variants of iptables.
#[test]
fn the_same_holds_on_iptables() {
    if std::env::var_os(testbed::MODE).is_some() {
        return skips::skip("other-proxy-mode", "this run is for one mode");
    }
    for kind in ["nft", "legacy"] {
        if !testbed::has(&format!("iptables-{kind}-restore")) {
            return skips::skip(
                "iptables",
                format_args!("no iptables-{kind}-restore (Debian: apt-get install iptables)"),
            );
        }
        let chosen = tempfile::tempdir().unwrap();
        for tool in ["restore", "save"] {
            let program = testbed::find(&format!("iptables-{kind}-{tool}")).unwrap();
            std::os::unix::fs::symlink(program, chosen.path().join(format!("iptables-{tool}"))).unwrap();
        }
        let path = format!("{}:{}", chosen.path().display(), std::env::var("PATH").unwrap());
        let tests = Command::new(std::env::current_exe().unwrap())
            .arg("--test-threads=2")
            .envs([(testbed::MODE, "iptables"), ("PATH", &path)])
            .output()
            .unwrap();
        println!("{}{}", String::from_utf8_lossy(&tests.stdout), String::from_utf8_lossy(&tests.stderr));
        assert!(tests.status.success(), "some behave differently on iptables-{kind}");
    }
}
