//! How the specs are divided into calls of ginkgo. A cluster serves one call at a time.

/// Specs with one of these in their name need a cluster for themselves.
const SERIAL: [&str; 2] = ["[Serial]", "[Disruptive]"];
/// Serial specs in one call, unless they are slow: a call's start costs seconds.
const BATCH: usize = 6;

/// Ginkgo's flags for each call, the longest calls first. `selecting` are the flags that select all of `names`.
pub fn calls(names: &[&str], selecting: &[String], parallel: u8) -> Vec<Vec<String>> {
    let (serial, others): (Vec<&str>, Vec<&str>) =
        names.iter().partition(|name| SERIAL.iter().any(|tag| name.contains(tag)));
    let together = (!others.is_empty()).then(|| {
        let skips = SERIAL.map(|tag| format!(r"--skip=\Q{tag}\E"));
        [selecting, &skips, &[format!("--procs={parallel}"), "--randomize-all".to_owned()]].concat()
    });
    let (slow, quick): (Vec<&str>, Vec<&str>) = serial.iter().partition(|name| name.contains("[Slow]"));
    let focus = |batch: &[&str]| batch.iter().map(|name| format!(r"--focus=\Q {name}\E$")).collect();
    together.into_iter().chain(slow.chunks(1).chain(quick.chunks(BATCH)).map(focus)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serial_specs_never_run_beside_others() {
        let calls = |names| calls(names, &["--focus=.".to_owned()], 4).iter().map(|call| call.join(" ")).collect();
        let all: Vec<String> = calls(&["a", "b [Serial]", "c [Disruptive]", "d [Serial] [Slow]", "e [Slow]"]);
        assert_eq!(
            all,
            [
                r"--focus=. --skip=\Q[Serial]\E --skip=\Q[Disruptive]\E --procs=4 --randomize-all",
                r"--focus=\Q d [Serial] [Slow]\E$",
                r"--focus=\Q b [Serial]\E$ --focus=\Q c [Disruptive]\E$",
            ]
        );
        assert_eq!(calls(&["b [Serial]"]), [r"--focus=\Q b [Serial]\E$"]);
    }
}
