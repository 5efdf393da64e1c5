//! Amounts given as a number or as a share of a total: `maxSurge: 1`, `maxUnavailable: 25%`.

use proto::k8s::intstr::IntOrString;

/// Where a share is no whole number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rounding {
    Up,
    Down,
}

/// The amount, of `total` where it is a share; none where it is neither a number nor a percentage.
pub fn scaled_value(value: &IntOrString, total: i32, rounding: Rounding) -> Option<i32> {
    if value.r#type == 0 {
        return Some(value.int_val);
    }
    let percent = i64::from(percent(value)?);
    let share = percent * i64::from(total);
    let share = match rounding {
        Rounding::Up => share.div_euclid(100) + i64::from(share.rem_euclid(100) > 0),
        Rounding::Down => share.div_euclid(100),
    };
    i32::try_from(share).ok()
}

/// The number before the percent sign.
pub fn percent(value: &IntOrString) -> Option<i32> {
    (value.r#type != 0).then(|| value.str_val.strip_suffix('%')?.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> IntOrString {
        IntOrString { r#type: 1, int_val: 0, str_val: text.to_owned() }
    }

    #[test]
    fn a_share_is_rounded_as_asked() {
        for (percent, total, up, down) in
            [("25%", 3, 1, 0), ("25%", 4, 1, 1), ("0%", 10, 0, 0), ("100%", 7, 7, 7), ("34%", 10, 4, 3)]
        {
            assert_eq!(scaled_value(&text(percent), total, Rounding::Up), Some(up), "{percent} of {total}");
            assert_eq!(scaled_value(&text(percent), total, Rounding::Down), Some(down), "{percent} of {total}");
        }
    }

    #[test]
    fn a_number_is_itself_and_other_text_is_nothing() {
        let five = IntOrString { int_val: 5, ..Default::default() };
        assert_eq!(scaled_value(&five, 100, Rounding::Up), Some(5));
        for wrong in ["5", "x%", "%", "1.5%", ""] {
            assert_eq!(scaled_value(&text(wrong), 100, Rounding::Up), None, "{wrong}");
        }
    }
}
