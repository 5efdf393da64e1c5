//! The raw log of a soak test. Each line is written at once, so that it survives whatever ends the run.

use std::{cell::RefCell, fs::File, io::Write, path::Path, time::Instant};

use anyhow::Context as _;

use super::report::{Event, Report};

pub struct Log {
    file: File,
    began: Instant,
    report: RefCell<Report>,
}

impl Log {
    pub fn create(path: &Path) -> anyhow::Result<Self> {
        let file = File::create(path).with_context(|| format!("create {}", path.display()))?;
        Ok(Self { file, began: Instant::now(), report: RefCell::default() })
    }

    /// Seconds since the log was created.
    pub fn second(&self) -> u64 {
        self.began.elapsed().as_secs()
    }

    pub fn record(&self, event: Event) {
        self.note(&format!("{event:?}"));
        self.report.borrow_mut().events.push((self.second(), event));
    }

    pub fn record_failure(&self, result: anyhow::Result<()>) {
        if let Err(error) = result {
            self.record(Event::Failure(format!("{error:#}")));
        }
    }

    /// Writes text that is not part of the report.
    pub fn note(&self, text: &str) {
        let line = format!("{} {text}\n", self.second());
        if let Err(error) = (&self.file).write_all(line.as_bytes()) {
            eprint!("WARNING: cannot write the raw log ({error}): {line}");
        }
    }

    /// Ends the log with the report.
    pub fn finish(self) -> Report {
        let report = self.report.take();
        self.note(&format!("Report\n{report}"));
        report
    }
}
