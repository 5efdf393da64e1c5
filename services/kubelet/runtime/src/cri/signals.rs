//! CRI's enum `Signal`. Pure.

/// In the order of their numbers, from 1.
const ORDINARY: &str = "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT SEGV STKFLT STOP \
                        SYS TERM TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ RTMIN";

fn all() -> impl Iterator<Item = (String, i32)> {
    let above = (1..=15).map(|offset| format!("RTMIN+{offset}"));
    let below = (1..=14).rev().map(|offset| format!("RTMAX-{offset}"));
    let names = ORDINARY.split(' ').map(str::to_owned).chain(above).chain(below).chain(["RTMAX".to_owned()]);
    names.map(|name| format!("SIG{name}")).zip(1..)
}

/// 0, the runtime's default, for an empty or unknown name.
pub fn number(name: &str) -> i32 {
    if name.is_empty() { 0 } else { all().find(|(known, _)| known == name).map_or(0, |(_, number)| number) }
}

/// Empty for the runtime's default.
pub fn name(number: i32) -> String {
    if number == 0 { String::new() } else { all().find(|known| known.1 == number).unwrap_or_default().0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_have_the_numbers_of_cri() {
        let known =
            [("", 0), ("SIGKILL", 13), ("SIGTERM", 23), ("SIGRTMIN+1", 36), ("SIGRTMAX-14", 51), ("SIGRTMAX", 65)];
        for (text, value) in known {
            assert_eq!((number(text), name(value)), (value, text.to_owned()));
        }
    }
}
