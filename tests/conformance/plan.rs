//! How the specs are divided into calls of ginkgo. A cluster serves one call at a time.

/// Specs with one of these in their name need a cluster for themselves. Those on autoscaling measure CPU use.
const SERIAL: [&str; 3] = ["[Serial]", "[Disruptive]", "[Feature:HPA]"];

/// Enough calls of serial specs for the clusters to end at about the same time. Each call's start costs seconds.
pub fn serial_calls(clusters: u8) -> usize {
    (usize::from(clusters).pow(2) + usize::from(clusters) - 1).min(31)
}

/// Ginkgo's flags for each call, the longest first. `selecting` are the flags that select all of `names`.
pub fn calls(names: &[&str], selecting: &[String], parallel: u8, serial_calls: usize) -> Vec<Vec<String>> {
    let (serial, others): (Vec<&str>, Vec<&str>) =
        names.iter().partition(|name| SERIAL.iter().any(|tag| name.contains(tag)));
    let together = (!others.is_empty()).then(|| {
        let skips = SERIAL.map(|tag| format!(r"--skip=\Q{tag}\E"));
        // With -v the log has every result.
        [selecting, &skips, &[format!("--procs={parallel}"), "--randomize-all".to_owned(), "-v".to_owned()]].concat()
    });
    // Dealt out in turn, since slow specs have similar names.
    let hand = |first: usize| {
        serial[first..].iter().step_by(serial_calls).map(|name| format!(r"--focus=\Q {name}\E$")).collect()
    };
    together.into_iter().chain((0..serial_calls.min(serial.len())).map(hand)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serial_specs_never_run_beside_others() {
        let calls = |names| calls(names, &["--focus=.".to_owned()], 4, 2).iter().map(|call| call.join(" ")).collect();
        let all: Vec<String> = calls(&["a", "b [Serial]", "c [Disruptive]", "d [Serial] [Slow]", "e [Slow]"]);
        assert_eq!(
            all,
            [
                r"--focus=. --skip=\Q[Serial]\E --skip=\Q[Disruptive]\E --skip=\Q[Feature:HPA]\E --procs=4 --randomize-all -v",
                r"--focus=\Q b [Serial]\E$ --focus=\Q d [Serial] [Slow]\E$",
                r"--focus=\Q c [Disruptive]\E$",
            ]
        );
        assert_eq!(calls(&["b [Serial]"]), [r"--focus=\Q b [Serial]\E$"]);
    }
}
