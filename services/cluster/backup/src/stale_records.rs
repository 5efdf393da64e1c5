//! Removes copies from the record that were deleted, or that belonged to an earlier master with the same name.

use std::{fs, path::Path, time::Duration};

use anyhow::Result;
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use health::copies::{Copies, Method, RecordedCopy, Schedule};
use jiff::Timestamp;
use tracing::warn;

use crate::{
    options::BackupOptions,
    report::{self, Record},
    sandbox,
    transfer::blocking,
};

const INTERVAL: Duration = Duration::from_secs(300);

/// Runs for as long as it is polled.
pub async fn run(options: &BackupOptions) {
    loop {
        if let Err(error) = remove(&options.local).await {
            warn!(error = format!("{error:#}"), "cannot check the recorded copies of volumes");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn remove(local: &LocalMachine) -> Result<()> {
    let (client, master, joined) = (local.client_as(&Holder::Admin)?, local.node_name(), local.directories().joined());
    let mut gone = Copies::parse(&report::read(&client).await?).all;
    gone.retain(|copy| copy.master == master);
    let gone = blocking(move || {
        let joined = fs::metadata(joined).and_then(|file| file.modified()).ok();
        let joined = joined.and_then(|time| Timestamp::try_from(time).ok());
        gone.retain(|copy| is_gone(copy, joined));
        Ok(gone)
    })
    .await?;
    if !gone.is_empty() {
        report::edit(&client, |record| forget(record, &master, &gone)).await?;
    }
    Ok(())
}

/// Blocks.
fn is_gone(copy: &RecordedCopy, joined: Option<Timestamp>) -> bool {
    let path = Path::new(&copy.path);
    path.is_absolute()
        && match path.try_exists() {
            Ok(true) => false,
            Ok(false) if !sandbox::hides(path) => true,
            _ => joined.is_some_and(|joined| copy.time < joined),
        }
}

fn forget(record: &mut Record, master: &str, gone: &[RecordedCopy]) {
    let Copies { all, schedules, .. } = Copies::parse(record);
    for method in [Method::Peer, Method::Scheduled, Method::Manual] {
        let mut kept = all.clone();
        kept.retain(|copy| copy.method == method && copy.master == master && !gone.contains(copy));
        let schedule = schedules.iter().find(|schedule| schedule.method == method && schedule.master == master);
        let interval = schedule.map_or(Duration::ZERO, |schedule| schedule.interval);
        Schedule { method, master: master.to_owned(), interval }.write(record, &kept);
    }
    for (method, key) in [(Method::Manual, "volumes".to_owned()), (Method::Scheduled, format!("volumes.{master}"))] {
        let mut prefixes: Vec<&str> = record.get(&key).map_or("", String::as_str).split(' ').collect();
        prefixes.retain(|prefix| !gone.iter().any(|copy| copy.method == method && copy.volume.starts_with(*prefix)));
        let value = prefixes.join(" ");
        report::set(record, key, value);
    }
}

#[cfg(test)]
mod tests {
    use health::copies::Storage;

    use super::*;
    use crate::{last_copies::tests::copied, recorded::add_manual};

    #[test]
    fn only_missing_directories_are_forgotten() {
        let mut record = Record::from([("volumes".to_owned(), "a b c".to_owned())]);
        for (second, uid, path) in [(3, "a", "/"), (2, "b", "/no/such/backup"), (1, "c", "s3://bucket/1")] {
            add_manual(&mut record, &copied(second, uid), path, Storage::SameDisk);
        }
        let mut gone = Copies::parse(&record).all;
        gone.retain(|copy| is_gone(copy, None));
        forget(&mut record, "", &gone);
        let paths: Vec<String> = Copies::parse(&record).all.into_iter().map(|copy| copy.path).collect();
        assert_eq!(paths, ["/", "s3://bucket/1"]);
        assert_eq!(record["volumes"], "a c");
    }
}
