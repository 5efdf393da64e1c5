//! The default pull policy of an image.

use std::sync::LazyLock;

use regex::Regex;

const PATH_BYTES_MAX: usize = 255;

/// `[HOST[:PORT]/]PATH[:TAG][@DIGEST]`, for references whose tag is `latest` or absent.
static LATEST: LazyLock<Regex> = LazyLock::new(|| {
    let label = "[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?";
    let host = format!(r"(?:{label}(?:\.{label})*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?");
    let part = "[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*";
    let digest = "sha256:[a-f0-9]{64}|sha384:[a-f0-9]{96}|sha512:[a-f0-9]{128}";
    let reference = format!("^(?:{host}/)?({part}(?:/{part})*)(?::latest(?:@(?:{digest}))?)?$");
    Regex::new(&reference).expect("the expression is constant")
});

/// Always pulls images whose tag is `latest`, written or implied, since they may have changed. A malformed reference has no tag.
/// Follows `SetDefaults_Container` and `ParseImageName`.
pub fn pull_policy(image: &str) -> &'static str {
    let is_id = image.len() == 64 && image.bytes().all(|byte| byte.is_ascii_hexdigit());
    let path = LATEST.captures(image).and_then(|parts| parts.get(1));
    if !is_id && path.is_some_and(|path| path.len() <= PATH_BYTES_MAX) { "Always" } else { "IfNotPresent" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_that_may_change_is_pulled_each_time() {
        let digest = format!("sha256:{}", "0".repeat(64));
        for (image, policy) in [
            ("nginx", "Always"),
            ("nginx:latest", "Always"),
            ("nginx:1.27", "IfNotPresent"),
            ("registry:5000/nginx", "Always"),
            ("registry:5000/nginx:1", "IfNotPresent"),
            (&format!("nginx@{digest}"), "IfNotPresent"),
            (&format!("nginx:latest@{digest}"), "Always"),
            ("Nginx", "IfNotPresent"),
            ("", "IfNotPresent"),
        ] {
            assert_eq!(pull_policy(image), policy, "{image}");
        }
    }
}
