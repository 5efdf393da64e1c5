//! Damaged text of pods, images and containers is refused or read, within limits of time and memory.

use fuzzing::fuzz;
use kubelet::{
    image::{pull_credentials::credentials, reference::Reference},
    network::{
        host_ports::{self, HostPorts},
        nat_rules::NatRules,
    },
    pod::{
        env_file,
        expansion::{Allowance, expand},
        image_user::ImageUser,
    },
    static_pods::manifest,
};
use proto::k8s::core::v1::{Container, ContainerPort, PodSpec, Secret};

#[test]
fn image_names_are_parsed_or_refused() {
    let digest = format!("registry.example:5000/shop/web:1.0@sha256:{}", "a".repeat(64));
    let names = [digest.as_str(), "nginx", "[::1]:5000/a__b--c"];
    fuzz(&names, &["/", ":", "@", "..", "docker.io/", "@sha256:", "[", "é"], |bytes| {
        let Ok(reference) = Reference::parse(std::str::from_utf8(bytes).unwrap_or_default()) else { return false };
        // The long form names the same image.
        Reference::parse(&reference.repository).is_ok_and(|again| again.repository == reference.repository)
    });
}

#[test]
fn logins_are_read_or_refused() {
    let configurations = [
        r#"{"auths":{"https://index.docker.io/v1/":{"auth":"YW5uOnNlY3JldDoh"},"*.example:5000/shop":{"username":"bob"}}}"#,
        r#"{"auths":{"reg[0-9a-f]?*.example":{"username":"ann","password":"x","email":"a@b"}},"HttpHeaders":{}}"#,
    ];
    fuzz(&configurations, &["*", "[^", "?", "-", "]", "\"auths\":null,", "registry.example:5000"], |bytes| {
        let secret = Secret {
            r#type: "kubernetes.io/dockerconfigjson".to_owned(),
            data: [(".dockerconfigjson".to_owned(), bytes.to_vec())].into(),
            ..Default::default()
        };
        let of_secret = credentials("registry.example:5000/shop/web", [&secret].into_iter(), None);
        let of_node = credentials("docker.io/library/nginx", std::iter::empty(), Some(bytes));
        of_secret.is_ok() && of_node.is_ok()
    });
}

#[test]
fn references_to_variables_expand_within_their_allowance() {
    const BYTES_MAX: usize = 1 << 20;
    let known = [("A".to_owned(), "a".repeat(100_000)), ("B".to_owned(), "$(A)".to_owned())].into();
    fuzz(&["$(A)/$(B) $$(A) $(NONE) é$", "$(open"], &["$(", "$(A)", "$$", ")", "é"], |bytes| {
        let expanded = expand(&String::from_utf8_lossy(bytes), &known, &mut Allowance::new(BYTES_MAX));
        expanded.inspect(|text| assert!(text.len() <= BYTES_MAX)).is_ok()
    });
}

#[test]
fn files_of_variables_are_read_or_refused() {
    let files = ["# db\r\n  HOST='db' # the first\nTEXT='a\nü'\nEMPTY= 'x'\nKEY='last'"];
    fuzz(&files, &["'", "=", "\n", "#", "KEY", "ü", "\u{a0}"], |bytes| {
        env_file::value(&String::from_utf8_lossy(bytes), "KEY").is_ok()
    });
}

#[test]
fn the_runtime_is_given_the_user_that_was_read() {
    fuzz(&["1000:1000", "web", "00", ""], &[":", "0", "+", "-", "root"], |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let user = ImageUser::parse(&text);
        assert_eq!(ImageUser::parse(&user.to_string()), user);
        true
    });
}

#[test]
fn manifests_of_static_pods_are_read_or_refused() {
    let manifests =
        ["apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec:\n  containers:\n  - {name: a, image: web}\n"];
    fuzz(&manifests, &["&a ", "*a", "---\n", "volumes: [{name: v}]", "null"], |bytes| {
        manifest::read(&String::from_utf8_lossy(bytes), "web.yaml", "n1", jiff::Timestamp::UNIX_EPOCH).is_ok()
    });
}

/// They run as root.
#[test]
fn no_text_of_a_pod_gets_into_the_scripts_of_the_firewall() {
    fuzz(&["TCP 192.0.2.7", "UDP 0.0.0.0"], &["\n", "}", ";", " ", "%", "flush ruleset", "::1"], |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let (protocol, host_ip) = text.split_once(' ').unwrap_or_default();
        let (protocol, host_ip) = (protocol.to_owned(), host_ip.to_owned());
        let port = ContainerPort { protocol, host_ip, host_port: 8080, container_port: 80, ..Default::default() };
        let spec =
            PodSpec { containers: vec![Container { ports: vec![port], ..Default::default() }], ..Default::default() };
        let script = |ports| {
            NatRules { pod_cidr: "10.244.0.0/16".parse().unwrap(), service_cidr: None, ports, is_encrypted: false }
                .nftables()
        };
        let mut ports = HostPorts::default();
        let is_opened = ports.open("uid", host_ports::of_pod(&spec, [10, 244, 0, 2].into())).unwrap();
        let added = script(ports).replacen(&script(HostPorts::default()), "", 1);
        const WORDS: &str = "add element ip forestay_pods on_address on_node hairpin tcp udp sctp { } . :";
        let is_own = |word: &str| {
            WORDS.split(' ').any(|own| own == word) || word.chars().all(|c| c.is_ascii_digit() || c == '.')
        };
        assert!(added.split_whitespace().all(is_own), "{added}");
        is_opened
    });
}
