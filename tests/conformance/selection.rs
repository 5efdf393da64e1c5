//! Which specs run: the flags that say it, and ginkgo's for them.

use clap::Args;

use crate::known::{Kind, Known};

#[derive(Args)]
pub struct Selection {
    /// Run the specs with these labels instead of the conformance specs, as in 'sig-node && !Slow'; '' for all
    #[arg(long, value_name = "EXPRESSION")]
    label_filter: Option<String>,
    /// Run only specs whose source file matches this expression
    #[arg(long, value_name = "REGEX", default_value = ".")]
    files: String,
    /// Run only specs whose name matches this expression
    #[arg(long, value_name = "REGEX", default_value = "")]
    focus: String,
    /// Leave out specs whose source file matches this expression
    #[arg(long, value_name = "REGEX")]
    skip_files: Option<String>,
    /// Leave out specs whose name matches this expression
    #[arg(long, value_name = "REGEX")]
    skip: Option<String>,
    /// Run the specs that need the cluster for themselves, one by one, instead of the others
    #[arg(long)]
    pub serial: bool,
    /// Run those after the others
    #[arg(long, conflicts_with = "serial")]
    pub with_serial: bool,
    /// Also try the specs that cannot run, by tests/conformance/known.tsv
    #[arg(long)]
    with_known: bool,
    /// Leave out the specs that need what this machine lacks: words after `needs:` in tests/conformance/known.tsv
    #[arg(long, value_name = "WORD,...")]
    without: Option<String>,
}

impl Selection {
    /// The rows whose specs are left out.
    pub fn excluded(&self, known: &[Known]) -> anyhow::Result<Vec<Known>> {
        let lacking: Vec<&str> = self.without.iter().flat_map(|words| words.split(',')).collect();
        for word in &lacking {
            let is_known = known.iter().any(|known| matches!(known.kind, Kind::Needs(need) if need == *word));
            anyhow::ensure!(is_known, "--without {word}: tests/conformance/known.tsv has no row `needs:{word}`");
        }
        let is_excluded = |known: &Known| match known.kind {
            Kind::CannotRun => !self.with_known,
            Kind::Needs(need) => lacking.contains(&need),
            Kind::Fails => false,
        };
        Ok(known.iter().copied().filter(is_excluded).collect())
    }

    pub fn ginkgo_flags(&self, excluded: &[Known]) -> Vec<String> {
        let focus = match (&self.label_filter, self.focus.as_str()) {
            (None, "") => r"\[Conformance\]".to_owned(),
            (None, focus) => format!(r"({focus}).*\[Conformance\]"),
            (Some(_), "") => ".".to_owned(),
            (Some(_), focus) => focus.to_owned(),
        };
        let own = self.label_filter.iter().filter(|labels| !labels.trim().is_empty());
        let serial = (!self.with_serial).then(|| if self.serial { "Serial" } else { "!Serial" }.to_owned());
        let labels: Vec<String> = own.map(|labels| format!("({labels})")).chain(serial).collect();
        let mut flags = vec![
            format!("--focus={focus}"),
            format!("--focus-file={}", self.files),
            format!("--label-filter={}", labels.join(" && ")),
        ];
        // An empty expression would match every spec.
        flags.extend(
            self.skip_files.iter().filter(|files| !files.is_empty()).map(|files| format!("--skip-file={files}")),
        );
        flags.extend(self.skip.iter().filter(|skip| !skip.is_empty()).map(|skip| format!("--skip={skip}")));
        flags.extend(excluded.iter().map(|known| format!("--skip={}", known.expression())));
        flags
    }

    /// The flags that select the same, each after a space, quoted for a shell.
    pub fn words(&self) -> String {
        let values = [
            ("--label-filter", self.label_filter.as_ref()),
            ("--files", Some(&self.files).filter(|files| *files != ".")),
            ("--focus", Some(&self.focus).filter(|focus| !focus.is_empty())),
            ("--skip-files", self.skip_files.as_ref()),
            ("--skip", self.skip.as_ref()),
            ("--without", self.without.as_ref()),
        ];
        let values =
            values.into_iter().filter_map(|(flag, value)| Some(format!(" {flag} '{}'", value?.replace('\'', r"'\''"))));
        let switches =
            [(" --serial", self.serial), (" --with-serial", self.with_serial), (" --with-known", self.with_known)];
        values.chain(switches.into_iter().filter(|(_, is_on)| *is_on).map(|(flag, _)| flag.to_owned())).collect()
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn selection(words: &[&str]) -> Selection {
        crate::Flags::parse_from([&["run", "--programs=.", "--images=."], words].concat()).selection
    }

    #[test]
    fn without_a_label_filter_only_conformance_specs_run() {
        let flags = |words: &[&str]| selection(words).ginkgo_flags(&[]).join(" ");
        assert_eq!(flags(&[]), r"--focus=\[Conformance\] --focus-file=. --label-filter=!Serial");
        assert_eq!(
            flags(&["--focus=Job", "--files=apps/", "--serial"]),
            r"--focus=(Job).*\[Conformance\] --focus-file=apps/ --label-filter=Serial"
        );
        assert_eq!(flags(&["--label-filter=", "--with-serial"]), "--focus=. --focus-file=. --label-filter=");
        assert_eq!(
            flags(&["--label-filter=a || b", "--focus=Job", "--skip=x"]),
            "--focus=Job --focus-file=. --label-filter=(a || b) && !Serial --skip=x"
        );
    }

    #[test]
    fn specs_that_cannot_run_are_left_out_and_those_that_fail_are_not() {
        let known = [(Kind::CannotRun, "[a]"), (Kind::Fails, "b"), (Kind::Needs("nfs"), "c")];
        let known = known.map(|(kind, text)| Known { kind, text, reason: "" });
        let skips =
            |words: &[&str]| selection(words).ginkgo_flags(&selection(words).excluded(&known).unwrap()).split_off(3);
        assert_eq!(skips(&[]), [r"--skip=\Q[a]\E"]);
        assert_eq!(skips(&["--with-known", "--without=nfs"]), [r"--skip=\Qc\E"]);
        assert!(selection(&["--without=nsf"]).excluded(&known).is_err());
    }

    #[test]
    fn the_record_names_the_selection() {
        let words = selection(&["--label-filter=", "--skip=it's", "--with-serial"]).words();
        assert_eq!(words, r" --label-filter '' --skip 'it'\''s' --with-serial");
    }
}
