//! CPU and memory in the units of `kubectl top`.

use objects::resources::Amount;

pub fn cpu(amount: Amount) -> String {
    format!("{}m", amount.milli_value())
}

pub fn memory(amount: Amount) -> String {
    format!("{}Mi", amount.value() >> 20)
}
