//! Backups and exports in a directory that every user can write to.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt, chown},
};

use super::machine::{Machine, OFTEN};

const NOBODY: Option<u32> = Some(65534);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_of_another_user_are_not_used() {
    let mut machine = Machine::new("m1");
    let shared = machine.path("shared");
    fs::create_dir(&shared).unwrap();
    fs::set_permissions(&shared, Permissions::from_mode(0o777)).unwrap();
    machine.start(&format!("master --init {OFTEN} --backup-dir={}", shared.display())).await;
    machine.until_state("m1", |state| state == "ok").await;
    machine.stop();
    machine.run(&format!("export --to={}/good", shared.display())).unwrap();

    for name in [".new.exporting", ".new.partial", "2099-01-01T000000Z_m1_c_s"] {
        process_runtime::permissions::create_private_dir(&shared.join(name)).unwrap();
        if chown(shared.join(name), NOBODY, NOBODY).is_err() {
            return skips::skip("root", "only root can create files of another user");
        }
    }
    for command in ["export", "backup"] {
        machine.refuses(&format!("{command} --to={}/new", shared.display()), "is not private");
    }
    machine
        .run(&format!("restore --from={} --to-time=now --dry-run --backup-free-percent=0", shared.display()))
        .unwrap();
}
