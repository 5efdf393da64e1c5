//! The files that log collectors read.

use std::{fs, path::Path, time::Duration};

use eventually::eventually;
use kubelet::{Options, runtime::docker::LogDriver};
use proto::{Kind, k8s::meta::v1::DeleteOptions};

use crate::testbed::{Testbed, in_testbed, pod};

/// The lines of a file without their times.
fn lines(path: &Path) -> Vec<String> {
    let text = fs::read(path).unwrap_or_default().escape_ascii().to_string();
    let line =
        |line: &str| line.split_once(' ').filter(|(time, _)| time.ends_with('Z')).map(|(_, rest)| rest.to_owned());
    text.split_terminator("\\n").filter_map(line).collect()
}

#[test]
fn each_line_is_below_var_log_once_through_a_restart_and_goes_with_its_pod() {
    in_testbed(async |testbed: &Testbed| {
        let restart = async |log_driver| {
            testbed.stop_kubelet().await;
            let relist_interval = Duration::from_millis(500);
            testbed.start_kubelet_with(Options { log_driver, relist_interval, ..testbed.options() });
        };
        let folder = testbed.dir().join("log");
        for (driver, first) in
            [(LogDriver::Local, r"stdout F a\xffb"), (LogDriver::JsonFile, r"stdout F a\xef\xbf\xbdb")]
        {
            restart(driver).await;
            testbed.client.create(&pod("web", &[("main", r"printf 'a\377b\n'; sleep 1000")])).await.unwrap();
            let web = testbed.until_ready("web").await;
            let id = web.status.as_ref().unwrap().container_statuses[0].container_id.trim_start_matches("docker://");
            let file = folder.join(format!("pods/default_web_{}/main/0.log", web.meta().uid));
            let link = folder.join(format!("containers/web_default_main-{id}.log"));
            eventually("the first line is copied", async || lines(&link) == [first]).await;
            assert_eq!(fs::read_link(&link).unwrap(), file);

            testbed.stop_kubelet().await;
            testbed.shell("web", "main", "echo meanwhile >/proc/1/fd/2").await;
            restart(driver).await;
            eventually("the copy goes on", async || lines(&file).len() > 1).await;
            testbed.shell("web", "main", "echo later >/proc/1/fd/1").await;
            eventually("the copy follows", async || lines(&file).len() > 2).await;
            assert_eq!(lines(&file), [first, "stderr F meanwhile", "stdout F later"]);

            testbed
                .client
                .delete::<proto::k8s::core::v1::Pod>("default", "web", DeleteOptions::default())
                .await
                .unwrap();
            testbed.until_gone("web").await;
            let is_empty = |name: &&str| fs::read_dir(folder.join(name)).unwrap().next().is_none();
            eventually("the files are gone", async || ["pods", "containers"].iter().all(is_empty)).await;
        }
    });
}
