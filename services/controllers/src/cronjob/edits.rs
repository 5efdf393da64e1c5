//! Edits of schedules. An edit does not start a Job for a time that has already passed.
//!
//! See `updateCronJob` in <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/controller/cronjob/cronjob_controllerv2.go>.

use std::collections::HashMap;

use controller_runtime::Key;
use jiff::Timestamp;
use proto::k8s::batch::v1::CronJob;

#[derive(Default)]
pub struct ScheduleEdits(HashMap<Key, Seen>);

struct Seen {
    /// The expression and its time zone.
    schedule: Option<(String, Option<String>)>,
    since: Timestamp,
}

impl ScheduleEdits {
    /// When the schedule took effect; the earliest time if no edit was observed.
    pub fn effective_since(&mut self, cron: &CronJob, now: Timestamp) -> Timestamp {
        let schedule = cron.spec.as_ref().map(|spec| (spec.schedule.clone(), spec.time_zone.clone()));
        let seen =
            self.0.entry(Key::of(cron)).or_insert_with(|| Seen { schedule: schedule.clone(), since: Timestamp::MIN });
        if seen.schedule != schedule {
            *seen = Seen { schedule, since: now };
        }
        seen.since
    }

    pub fn forget(&mut self, key: &Key) {
        self.0.remove(key);
    }
}
