//! Which objects, resources and fields a message names. Names are part of the API; the words around them are not.

/// The words of a message, each with all the characters that a name may have.
pub fn words(message: &str) -> impl Iterator<Item = &str> {
    message.split(|char: char| !char.is_alphanumeric() && !"-._/".contains(char)).filter(|word| !word.is_empty())
}

/// Whether the message has this name as a whole word.
pub fn mentions(message: &str, name: &str) -> bool {
    !name.is_empty() && words(message).any(|word| word.trim_end_matches('.') == name)
}

/// Whether the message has this name in quotes: for names that could as well be words of a sentence.
pub fn quotes(message: &str, name: &str) -> bool {
    ['"', '\''].iter().any(|quote| message.contains(&format!("{quote}{name}{quote}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_a_name_is_not_mentioned() {
        let message = r#"pods "web-1": small, shop/login. memory."#;
        assert!(["web-1", "small", "shop/login", "memory"].iter().all(|name| mentions(message, name)));
        assert!(!["web", "login", ""].iter().any(|name| mentions(message, name)));
        assert!(quotes(message, "web-1") && !quotes(message, "small"));
    }
}
