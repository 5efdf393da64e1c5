use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use tempfile::TempDir;

use super::*;
use crate::command_flags::{MasterFlags, NodeFlags, ResetFlags, TokenFlags};

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    file: ConfigFileFlag,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    Master(Box<MasterFlags>),
    Node(Box<NodeFlags>),
    Reset(Box<ResetFlags>),
    Token(Box<TokenFlags>),
}

struct Fixture(TempDir);

impl Fixture {
    fn new(text: &str) -> Self {
        let fixture = Self(tempfile::tempdir().unwrap());
        fs::write(fixture.0.path().join("c.yaml"), text).unwrap();
        fs::create_dir(fixture.0.path().join("c.yaml.d")).unwrap();
        fixture
    }

    fn drop_in(self, name: &str, text: &str) -> Self {
        fs::write(self.0.path().join("c.yaml.d").join(name), text).unwrap();
        self
    }

    fn parse(&self, words: &str) -> Result<CommandLine, String> {
        let folder = format!("{}/", self.0.path().display());
        let line = format!("forestay --config={folder}c.yaml {words}");
        let parsed = parse(Program::command(), line.split(' ').map(OsString::from).collect());
        parsed.map_err(|error| format!("{error:#}").replace(&folder, ""))
    }

    fn master(&self, words: &str) -> MasterFlags {
        MasterFlags::from_arg_matches(self.parse(words).unwrap().matches.subcommand().unwrap().1).unwrap()
    }

    fn keys(&self, words: &str) -> Vec<String> {
        self.parse(words).unwrap().places.into_keys().collect()
    }
}

#[test]
fn false_turns_off_a_default_of_new_clusters() {
    let files = Fixture::new("secrets-encryption: false\nhistory-secret-values: false");
    let keys = files.master("master").settings.keys;
    assert!(keys.no_secrets_encryption && keys.no_history_secret_values);
    assert!(!files.master("master --secrets-encryption").settings.keys.no_secrets_encryption);
}

#[test]
fn flags_win_over_drop_ins_and_those_over_the_file() {
    let files =
        Fixture::new("max-pods: 1\napi-port: 1\nstore-port: 1\nnode-name: a\nalways-tunnel: yes\nserver: [a, b]")
            .drop_in("20.yaml", "api-port: 3\nnode-name:\nalways-tunnel: false")
            .drop_in("10.yml", "api-port: 2\nstore-port: 2\nserver: [c]")
            .drop_in("30.yaml.bak", "nonsense")
            .drop_in("40.yaml", "# nothing yet");
    let settings = files.master("master --store-port 4").settings;
    assert_eq!((settings.kubelet.max_pods, settings.ports.api_port, settings.ports.store_port), (1, 3, 4));
    assert_eq!((settings.node_name, settings.always_tunnel), (None, false));
    assert_eq!(settings.servers, ["c"]);
    assert_eq!(files.master("master --server=d").settings.servers, ["d"]);
}

#[test]
fn values_mean_what_they_mean_on_the_command_line() {
    let files = Fixture::new(
        "node-name: 010\napi-audiences: [no, 1.10]\nkeep-rules: no\npod-cidr: [10.1.0.0/16, 'fd00::/56']\nresolv-conf: dns",
    );
    let settings = files.master("master").settings;
    assert_eq!((settings.node_name.as_deref(), settings.keep_rules), (Some("010"), false));
    assert_eq!(settings.authentication.api_audiences, ["no", "1.10"]);
    assert_eq!(settings.pod_cidr.to_string(), "10.1.0.0/16,fd00::/56");
    assert_eq!(settings.resolv_conf, Some(files.0.path().join("dns")));
}

#[test]
fn each_command_takes_its_part_of_one_file() {
    let files = Fixture::new("master: {api-port: 2}\napi-port: 1\ninit: true\nmasters: 3\nnode: {join: m1}");
    assert_eq!(files.keys("master"), ["api-port", "init"]);
    assert_eq!(files.master("master").settings.ports.api_port, 2);
    assert_eq!(files.keys("node"), ["api-port", "join"]);
    for words in ["reset", "token delete -- abc", "master --join=m2"] {
        assert_eq!(files.keys(words), ["api-port"], "{words}");
    }
    assert!(files.keys("master --supervised").is_empty());
}

#[test]
fn a_flag_may_need_one_that_the_file_has() {
    let flags = Fixture::new("oidc-client-id: a").master("master --oidc-issuer-url=https://localhost");
    assert_eq!(flags.settings.authentication.oidc_client_id.as_deref(), Some("a"));
}

#[test]
fn errors_name_the_file_the_key_and_the_remedy() {
    for (text, expected) in [
        ("\nmaxPod: 1", r#"c.yaml:2:1: unknown key "maxPod": did you mean "max-pods""#),
        ("force: true", r#"unknown key "force""#),
        ("reset: {force: true}", r#"unknown key "reset""#),
        ("supervised: true", r#"unknown key "supervised""#),
        ("node: {init: true}", r#"unknown key "node.init""#),
        (
            "runtime: rkt",
            r#"c.yaml:1:10: invalid value for "runtime": "rkt": expected one of auto, docker, cri, builtin, fake, none"#,
        ),
        ("init: 1", "expected one of true, false"),
        ("api-port: 70000", "is not in 0..=65535"),
        ("node-name: [a, b]", "not a list"),
        ("token: hunter2", r#"invalid value for "token": copy the whole secret"#),
        ("- a", "FLAG: VALUE"),
        ("init: true\njoin: m1", "c.yaml:2: join"),
    ] {
        let error = Fixture::new(text).parse("master").unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let files = Fixture::new("");
    fs::remove_file(files.0.path().join("c.yaml")).unwrap();
    assert!(files.parse("master").unwrap_err().contains("read the configuration file c.yaml"));
    assert!(files.parse("master --help").unwrap_err().contains("Usage"));
}

#[test]
fn every_flag_is_a_key_that_takes_its_default() {
    let keys = Keys::new();
    for command in ["up", "master", "node"] {
        for flag in keys.service(command).unwrap().get_arguments().filter(|flag| !flag.is_hide_set()) {
            let key = flag.get_long().unwrap();
            let text = format!("{key}: {:?}", flag.get_default_values());
            assert_eq!(keys.entries(&text, Path::new("/c.yaml"), command).unwrap().len(), 1, "{text}");
            let sounds_secret =
                ["token", "secret", "password", "passphrase", "-key"].iter().any(|end| key.ends_with(end));
            assert!(!sounds_secret || flag_values::is_secret(flag) || flag_values::is_path(flag), "hide --{key}");
        }
    }
}

#[test]
fn files_that_are_out_of_reach_or_cannot_be_read_twice_are_errors() {
    let files = Fixture::new(&"#".repeat(1 << 20));
    let (file, drop_ins) = (files.0.path().join("c.yaml"), files.0.path().join("c.yaml.d"));
    assert!(files.parse("master").unwrap_err().contains("larger than 256 KiB"));
    fs::remove_file(&file).unwrap();
    nix::unistd::mkfifo(&file, nix::sys::stat::Mode::S_IRWXU).unwrap();
    assert!(files.parse("master").unwrap_err().contains("regular file"));
    fs::remove_file(&file).unwrap();
    std::os::unix::fs::symlink("/dev/null", &file).unwrap();
    assert!(files.keys("master").is_empty());
    fs::remove_dir(&drop_ins).unwrap();
    std::os::unix::fs::symlink("not-mounted", &drop_ins).unwrap();
    assert!(files.parse("master").unwrap_err().contains("read the drop-in files in c.yaml.d"));
}

#[test]
fn fuzz_a_key_sets_no_other_flag_than_its_own() {
    let samples = [
        "max-pods: 010\npod-cidr: [10.1.0.0/16, 'fd00::/56']\nmaster:\n  init: yes\nnode: {join: m1}\n",
        "backup-interval: 2h\nbackup-s3: s3://b/p\nmanifests-dir: &a m\nserver:\n- *a\n- 1.10\n---\nnode-name:\n",
    ];
    let keys = Keys::new();
    fuzzing::fuzz(&samples, &["token: ", "\u{feff}", "\r", "é", " --force", "<<: ", "!!int "], |bytes| {
        let Ok(entries) = keys.entries(&String::from_utf8_lossy(bytes), Path::new("/c.yaml"), "master") else {
            return false;
        };
        for Entry { key, arguments, .. } in entries {
            assert!(arguments.iter().all(|argument| argument.split('=').next() == Some(format!("--{key}").as_str())));
        }
        true
    });
}

#[test]
fn empty_list_does_not_select_the_default() {
    let files = Fixture::new("allowed-unsafe-sysctls: []\neviction-hard: []\nnode-labels: []\nserver: []");
    let kubelet = files.master("master").settings.kubelet;
    assert_eq!((kubelet.allowed_unsafe_sysctls.concat().as_str(), kubelet.eviction_hard.as_deref()), ("", Some("")));
    assert_eq!(files.keys("master"), ["allowed-unsafe-sysctls", "eviction-hard"]);
}

#[test]
fn separating_whitespace_is_not_part_of_a_value() {
    let settings = Fixture::new("api-audiences: a, b,\nnode-name: >\n  n1\n").master("master").settings;
    assert_eq!(settings.authentication.api_audiences, ["a", "b"]);
    assert_eq!(settings.node_name.as_deref(), Some("n1"));
}

#[test]
fn values_that_would_be_misread_are_rejected() {
    for (text, words, cause) in [
        ("pod-cidr: []", "master", "an empty list is not valid"),
        ("data-dir: ~/x", "master", "not expanded"),
        ("", "master --data-dir=~/x", "not expanded"),
        ("", "master --audit-log-path=$HOME/x", "not expanded"),
        ("max-pods:\u{a0}7\ninit: true", "master", "c.yaml:1:10: unexpected no-break space"),
        ("node-name: a\u{a0}", "master", "no-break space"),
        ("node-name: \u{201c}a\u{201d}", "master", "typographic quotes"),
    ] {
        let error = Fixture::new(text).parse(words).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn every_duration_flag_accepts_days() {
    let keys = Keys::new();
    for flag in keys.service("up").unwrap().get_arguments() {
        let name = flag.get_value_names().unwrap_or_default().first().map(|name| name.as_str());
        if matches!(name, Some("DURATION" | "SECONDS")) {
            assert_eq!(flag_values::check(flag, "0d1s"), Ok(()), "{flag}");
        }
    }
}

#[test]
fn upgrade_is_rejected_only_if_a_value_changes_its_meaning() {
    let keys = Keys::new();
    let check = |text: &str, from| upgrade::check(&keys.entries(text, Path::new("/c.yaml"), "up").unwrap(), from);
    for text in [
        "eviction-hard: []",
        "allowed-unsafe-sysctls: []",
        "api-audiences: a, b",
        "api-audiences: a,",
        "node-name: >\n  n1\n",
    ] {
        assert!(check(text, "0.3.0").unwrap_err().to_string().contains("/c.yaml:1: "), "{text}");
        assert!(check(text, "unknown").is_err() && check(text, "0.4.0").is_ok() && check(text, "0.10.0").is_ok());
    }
    let unchanged = "eviction-hard: ''\nallowed-unsafe-sysctls: null\nserver: []\nresolv-conf: ./dns\nmax-pods: 010\n\
        pod-cidr: [10.1.0.0/16, 'fd00::/56']\napi-audiences: [no, 'a,b']\nalways-tunnel: yes";
    check(unchanged, "0.3.0").unwrap();
}

/// A difference breaks existing files. If it is unavoidable, add it to `changes.rs`.
#[test]
fn values_keep_the_meaning_of_0_4() {
    let keys = Keys::new();
    let released = include_str!("../../../../../tests/compatibility/482589c4/config.txt");
    for line in released.lines().skip(1) {
        let (text, expected) = line.split_once(" =>").unwrap();
        let entries = keys.entries(text, Path::new("/etc/c.yaml"), "up").unwrap();
        assert_eq!(entries[0].arguments.join(" "), expected.trim(), "{text}");
    }
}
