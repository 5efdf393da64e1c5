//! The static pods of a control plane that kubeadm has set up.

use serde_json::Value;

/// The flags of a pod's first container, each as `--name=value` or `--name`.
pub fn flags(pod: &Value) -> Vec<String> {
    let container = &pod["spec"]["containers"][0];
    let words = ["command", "args"].into_iter().filter_map(|field| container[field].as_array()).flatten();
    let mut flags: Vec<String> = Vec::new();
    for word in words.filter_map(Value::as_str) {
        if word.starts_with('-') {
            flags.push(word.to_owned());
        } else if let Some(last) = flags.last_mut().filter(|last| !last.contains('=')) {
            *last = format!("{last}={word}");
        }
    }
    flags
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_value_may_be_a_word_of_its_own() {
        let container = serde_json::json!({"command": ["kube-apiserver", "--a=1", "--b", "2"], "args": ["--c"]});
        assert_eq!(super::flags(&serde_json::json!({"spec": {"containers": [container]}})), ["--a=1", "--b=2", "--c"]);
    }
}
