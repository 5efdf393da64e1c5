//! The messages of events about writes: [`crate::action::OutcomeEvent`].

/// Values for the placeholders of a message.
#[derive(Clone, Copy, Debug, Default)]
pub struct Placeholders<'a> {
    /// The written object's name.
    pub name: &'a str,
    /// The name of the object that the event is about.
    pub owner: &'a str,
    pub remark: &'a str,
    /// Empty if the write succeeded.
    pub error: &'a str,
}

/// Replaces the placeholders of a message; without placeholders, appends the values.
pub fn fill(message: &str, values: Placeholders<'_>) -> String {
    if !message.contains('{') {
        return match values {
            Placeholders { error, .. } if !error.is_empty() => format!("{message}{error}"),
            Placeholders { name, remark: "", .. } => format!("{message}{name}"),
            Placeholders { name, remark, .. } => format!("{message}{name} {remark}"),
        };
    }
    let mut text = String::new();
    let mut rest = message;
    while let Some((before, behind)) = rest.split_once('{') {
        let (placeholder, after) = behind.split_once('}').unwrap_or((behind, ""));
        text.push_str(before);
        text.push_str(match placeholder {
            "name" => values.name,
            "owner" => values.owner,
            "remark" => values.remark,
            "error" => values.error,
            other => other,
        });
        rest = after;
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: Placeholders<'_> = Placeholders { name: "web-0", owner: "web", remark: "from {owner}", error: "" };

    #[test]
    fn placeholders_are_replaced_once() {
        assert_eq!(fill("create {name} in {owner}: {remark}!", VALUES), "create web-0 in web: from {owner}!");
        let failed = Placeholders { error: "no {name}", ..VALUES };
        assert_eq!(fill("{name} failed: {error}", failed), "web-0 failed: no {name}");
    }

    #[test]
    fn values_are_appended_to_a_message_without_placeholders() {
        assert_eq!(fill("Created pod: ", Placeholders { remark: "", ..VALUES }), "Created pod: web-0");
        assert_eq!(fill("Scaled up ", Placeholders { remark: "from 1 to 2", ..VALUES }), "Scaled up web-0 from 1 to 2");
        assert_eq!(fill("Error creating: ", Placeholders { error: "quota", ..VALUES }), "Error creating: quota");
    }
}
