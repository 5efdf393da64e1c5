//! Runs every command of `docs/operate/dedicated-masters.md`, and the recovery of masters, on new machines.
#![allow(clippy::unwrap_used)]

/// `tests/run` selects tests by this name.
mod whole_clusters {
    use std::time::Instant;

    use eventually::eventually_within;
    use vm::{
        Machine, Testbed,
        cluster::{self, INSTALL_DIR, TIMEOUT, import_image, master, worker},
        fault::Fault,
        testbed,
    };

    const PAGE: &str = concat!(
        include_str!("../../../docs/operate/dedicated-masters.md"),
        "\n## ",
        include_str!("../../../docs/operate/disaster-recovery.md")
    );
    const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
    const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: works}
spec:
  containers:
  - {name: works, image: 'vm/busybox:1', imagePullPolicy: Never, command: [/bin/sleep, '1000000']}
";

    /// The commands of a section: the machine before the prompt, and the line after it.
    fn commands(section: &str) -> Vec<(&'static str, &'static str)> {
        let text = PAGE.split("\n## ").find_map(|part| part.strip_prefix(section)).unwrap();
        let lines = text.lines().filter_map(|line| line.strip_prefix("    ")?.split_once("# "));
        let lines: Vec<_> = lines.filter(|(machine, _)| machine.len() == 2).collect();
        assert!(!lines.is_empty(), "no command in {section:?}");
        lines
    }

    /// Executes the page as an operator would.
    #[derive(Default)]
    struct Operator {
        /// The join command that was printed last.
        join_command: String,
    }

    impl Operator {
        /// Runs the commands of a section; returns their output.
        async fn execute(&mut self, testbed: &Testbed, section: &str) -> String {
            let mut printed = String::new();
            for (machine, line) in commands(section) {
                // "on each of the two other masters"
                let machines = if machine == "m2" { &MASTERS[1..] } else { &[machine][..] };
                for machine in machines {
                    let output = self.run(testbed.machine(machine).unwrap(), line).await;
                    if line.contains("--print-join-command") {
                        self.join_command = output.trim().to_owned();
                    }
                    printed += &output;
                }
            }
            printed
        }

        /// Runs one line. The page abbreviates tokens: the printed one is inserted.
        async fn run(&self, machine: &Machine, line: &str) -> String {
            let line = match line.split_once("--token ") {
                None => line.to_owned(),
                Some((before, _)) => {
                    let (printed, token) = self.join_command.split_once("--token ").unwrap();
                    assert_eq!(
                        before.split_once(' ').unwrap().1,
                        printed.split_once(' ').unwrap().1,
                        "what was printed"
                    );
                    format!("{before}--token {token}")
                }
            };
            let began = Instant::now();
            let script = format!("cd {INSTALL_DIR}; {}", for_slow_machines(&line));
            let output = tokio::time::timeout(2 * TIMEOUT, machine.shell(&script)).await;
            let output = output.unwrap_or_else(|_| panic!("timeout of {line:?}")).unwrap();
            eprintln!("{}# {line}\n{output}({:?})", machine.spec().name, began.elapsed());
            output
        }
    }

    /// Adapts a command to emulated machines, which can stall for seconds.
    fn for_slow_machines(line: &str) -> String {
        if line.ends_with("master --init") {
            format!("{line} --store-election-timeout=3s --timeout=1h")
        } else if line.contains(" --join ") || line.starts_with("forestay-start ") {
            format!("{line} --timeout=1h")
        } else if let Some((_, name)) = line.split_once("members --remove ") {
            // The leader rejects this while another master is not responding. A failed attempt may still have removed the member.
            format!("until said=$({line} 2>&1) || echo \"$said\" | grep 'member {name} not found'; do sleep 2; done")
        } else {
            line.to_owned()
        }
    }

    async fn shell(testbed: &Testbed, machine: &str, line: &str) -> String {
        testbed.machine(machine).unwrap().shell(line).await.unwrap()
    }

    /// Retries a line of shell until it succeeds.
    async fn until(testbed: &Testbed, machine: &str, line: &str) {
        let (machine, began) = (testbed.machine(machine).unwrap(), Instant::now());
        eventually_within(TIMEOUT, &format!("`{line}` succeeds"), async || machine.shell(line).await).await;
        eprintln!("{}# {line} ({:?})", machine.spec().name, began.elapsed());
    }

    async fn lose(testbed: &mut Testbed, machines: &[&str]) {
        let machines: Vec<String> = machines.iter().map(|name| (*name).to_owned()).collect();
        testbed.inject(&Fault::PowerCut { machines: machines.clone() }).await.unwrap();
        for machine in &machines {
            testbed.machine(machine).unwrap().replace_disk().await.unwrap();
        }
        testbed.inject(&Fault::PowerOn { machines: machines.clone() }).await.unwrap();
        for machine in &machines {
            shell(testbed, machine, &format!("{INSTALL_DIR}/deploy/install")).await;
        }
    }

    #[tokio::test]
    async fn the_commands_of_the_page_work() {
        if let Err(missing) = testbed::check_available() {
            skips::skip("virtual-machines", format_args!("{missing:#}"));
            return;
        }
        let mut testbed = cluster::new_testbed().await.unwrap();
        testbed.add(MASTERS.map(master).into_iter().chain([worker("w1", 0)]).collect()).await.unwrap();
        import_image(testbed.machine("w1").unwrap()).await.unwrap();
        let mut operator = Operator::default();

        operator.execute(&testbed, "Create the cluster").await;
        // Emulated machines may be too busy to pass at the first attempt.
        until(&testbed, "m1", "stay doctor").await;
        let members = operator.execute(&testbed, "Check the cluster").await;
        for master in MASTERS {
            assert!(members.lines().any(|line| line.starts_with(master)), "{master} is missing: {members}");
        }
        let file = "/root/pod.yaml";
        testbed.machine("m1").unwrap().agent().unwrap().put(file, POD).await.unwrap();
        shell(&testbed, "m1", &format!("stay apply -f {file}")).await;
        until(&testbed, "m1", RUNS).await;
        check_systemd_units(&mut testbed).await;

        operator.execute(&testbed, "Back up").await;
        let agent = testbed.machine("m1").unwrap().agent().unwrap();
        let backup = agent.run(&["tar", "-C", "/var/backups", "-c", "forestay-1"], "").await.unwrap();
        assert_eq!(backup.code, 0, "{}", String::from_utf8_lossy(&backup.errors));
        lose(&mut testbed, &["m3"]).await;
        operator.execute(&testbed, "Replace a lost master").await;
        operator.execute(&testbed, "Upgrade or restart").await;

        lose(&mut testbed, &MASTERS[1..]).await;
        operator.execute(&testbed, "Recover after losing the majority").await;
        until(&testbed, "m3", "stay doctor").await;
        until(&testbed, "m1", RUNS).await;

        // The third master keeps its data, but has no quorum.
        lose(&mut testbed, &MASTERS[..2]).await;
        let unpack = ["sh", "-c", "mkdir -p /mnt/backups && tar -C /mnt/backups -x"];
        assert_eq!(testbed.machine("m1").unwrap().agent().unwrap().run(&unpack, backup.output).await.unwrap().code, 0);
        operator.execute(&testbed, "Restore after losing all masters").await;
        until(&testbed, "m3", "stay doctor").await;
        // The restored state may show the node as ready already. Once it has found the master, it renews its lease.
        let restored = shell(&testbed, "m1", "date -u +%FT%TZ").await;
        let renewed = "stay get lease w1 -n kube-node-lease -o jsonpath='{.spec.renewTime}'";
        until(&testbed, "m1", &format!("[ \"$({renewed})\" \\> {} ]", restored.trim())).await;
        until(&testbed, "m1", RUNS).await;
        // The node runs new pods of the restored master.
        testbed.machine("m1").unwrap().agent().unwrap().put(file, POD.replace("works", "again")).await.unwrap();
        shell(&testbed, "m1", &format!("stay apply -f {file}")).await;
        until(&testbed, "m1", &RUNS.replace("works", "again")).await;

        operator.execute(&testbed, "Remove a machine").await;
        let left = "docker ps -q; ls -d /etc/forestay /var/lib/forestay/* /usr/local/*/forestay 2>/dev/null; \
                    systemctl list-unit-files --no-legend 'forestay*'; ipvsadm -Sn; ip -o route | grep '10[.]244'; true";
        assert_eq!(shell(&testbed, "w1", left).await, "");
    }

    /// Succeeds if the pod runs; its status may be outdated.
    const RUNS: &str = "stay exec works -- /bin/echo works";

    /// systemd's view of the units: readiness notification, watchdog, sandboxing, and start after a reboot.
    async fn check_systemd_units(testbed: &mut Testbed) {
        let unit = "systemctl show -P Type -P ActiveState -P WatchdogUSec forestay-master";
        // systemd prints the properties in its own order.
        assert_eq!(shell(testbed, "m2", unit).await, "notify\n1min\nactive\n");
        let sandbox =
            "grep -E '^(CapEff|NoNewPrivs|Seccomp):' /proc/$(systemctl show -P MainPID forestay-master)/status";
        assert_eq!(shell(testbed, "m2", sandbox).await, "CapEff:\t0000000000000000\nNoNewPrivs:\t1\nSeccomp:\t2\n");

        // The watchdog restarts a service that hangs.
        shell(testbed, "m2", "systemctl kill --signal=STOP forestay-master").await;
        until(testbed, "m2", "journalctl -u forestay-master | grep 'Watchdog timeout'").await;
        until(testbed, "m2", "systemctl is-active forestay-master").await;

        let machines = ["m2", "w1"].map(str::to_owned).to_vec();
        testbed.inject(&Fault::Reboot { machines }).await.unwrap();
        until(testbed, "m2", "systemctl is-active forestay-master && stay doctor").await;
        until(testbed, "w1", "systemctl is-active forestay-node").await;
        until(testbed, "m1", RUNS).await;
    }
}
