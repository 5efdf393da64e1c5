//! CPU and memory in the units of `kubectl top`.

use objects::resources::Amount;

pub fn cpu(amount: Amount) -> String {
    format!("{}m", amount.milli_value())
}

pub fn memory(amount: Amount) -> String {
    format!("{}Mi", amount.value() >> 20)
}

/// As [`memory`], but in KiB where that would say 0.
pub fn small_memory(amount: Amount) -> String {
    if amount.value() >> 20 == 0 { format!("{}Ki", amount.value() >> 10) } else { memory(amount) }
}
