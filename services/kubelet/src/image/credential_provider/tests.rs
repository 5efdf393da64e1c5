use std::{fs, os::unix::fs::symlink, sync::Arc, time::Duration};

use client_testing::Logs;
use nix::{sys::stat::Mode, unistd::mkfifo};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{io::AsyncReadExt, time::Instant};

use super::{
    CredentialProviders,
    cache::{Cache, ENTRIES_MAX},
    config::{self, ProviderConfig},
    exchange::{self, Response, Scope},
    process::TIMEOUT,
};

const V1: &str = "credentialprovider.kubelet.k8s.io/v1";
const WEB: &str = "a.example/shop/web";
const MINUTE: Duration = Duration::from_secs(60);
const CONFIG: &str = "\
apiVersion: kubelet.config.k8s.io/v1
kind: CredentialProviderConfig
providers:
- name: cloud
  matchImages: ['*.example', 'b.example:5000/shop']
  defaultCacheDuration: 1m
  apiVersion: credentialprovider.kubelet.k8s.io/v1
  args: [get]
  env: [{name: KEY, value: s3cret}]
";

fn read(text: &str) -> Result<Vec<ProviderConfig>, String> {
    let mut providers = Vec::new();
    config::read(text, "c.yaml", &mut providers).map_err(|error| error.to_string())?;
    Ok(providers)
}

/// A response with a user for each place.
fn answer(scope: &str, users: &[(&str, &str)]) -> Value {
    let mut answer = json!({ "apiVersion": V1, "kind": "CredentialProviderResponse", "cacheKeyType": scope });
    for (place, user) in users {
        answer["auth"][*place] = json!({ "username": user, "password": "s3cret" });
    }
    answer
}

fn prints(answer: &Value) -> String {
    format!("echo '{answer}'")
}

/// Plugins `p0`, `p1` and so on for `*.example`, each in a file of its own. They note their requests in `p0.sh.asked`.
///
/// Each is the shell with a script as argument: a new file cannot be executed while another test forks.
fn plugins(scripts: &[&str]) -> (TempDir, CredentialProviders) {
    let dir = tempfile::tempdir().unwrap();
    for (at, script) in scripts.iter().enumerate() {
        let name = format!("p{at}");
        let path = dir.path().join(format!("{name}.sh"));
        fs::write(&path, format!("cat >> \"$0.asked\"\n{script}\n")).unwrap();
        symlink("/bin/sh", dir.path().join(&name)).unwrap();
        let provider = json!({
            "name": name, "matchImages": ["*.example"], "defaultCacheDuration": "1h", "apiVersion": V1,
            "args": [path, "first"], "env": [{ "name": "KEY", "value": "s3cret" }],
        });
        let config = json!({
            "apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [provider],
        });
        fs::write(dir.path().join(format!("{name}.json")), config.to_string()).unwrap();
    }
    let providers = CredentialProviders::load(dir.path(), dir.path()).unwrap();
    (dir, providers)
}

fn asked(dir: &TempDir) -> Vec<String> {
    fs::read_to_string(dir.path().join("p0.sh.asked")).unwrap_or_default().lines().map(str::to_owned).collect()
}

async fn users(providers: &CredentialProviders, repository: &str) -> Vec<String> {
    providers.credentials(repository).await.into_iter().map(|found| found.login.username).collect()
}

#[test]
fn all_three_versions_are_read() {
    for version in ["/v1", "/v1beta1", "/v1alpha1"] {
        let provider = read(&CONFIG.replace("/v1", version)).unwrap().remove(0);
        assert!(provider.api_version.ends_with(version));
        assert_eq!(provider.match_images, ["*.example", "b.example:5000/shop"]);
        assert_eq!(provider.default_cache_duration, MINUTE);
    }
}

#[test]
fn mistakes_are_named_with_file_and_field_but_without_passwords() {
    for (from, to, expected) in [
        ("kind: Cred", "kind: X", "c.yaml:2:1: kind: Invalid value: \"XentialProviderConfig\": write Cred"),
        ("config.k8s.io/v1", "config.k8s.io/v2", "apiVersion: Invalid value: \"kubelet.config.k8s.io/v2\""),
        ("kubelet.k8s.io/v1", "kubelet.k8s.io/v2", "providers[0].apiVersion: Invalid value"),
        ("providers:", "plugins:", "plugins: unknown field"),
        ("args:", "arg:", "c.yaml:8:3: providers[0].arg: unknown field"),
        ("args: [get]", "tokenAttributes: {}", "providers[0].tokenAttributes: service account tokens"),
        ("cloud", "../cloud", "providers[0].name: Invalid value: \"../cloud\""),
        ("cloud", "''", "providers[0].name: Required value"),
        ("['*.example', 'b.example:5000/shop']", "[]", "at least 1 item in matchImages"),
        (":5000", ":*", "matchImages[1]: Invalid value: \"b.example:*/shop\": match image is invalid: invalid port"),
        ("*.example", "a example", "invalid character"),
        ("1m", "-1m", "defaultCacheDuration: Invalid value: \"-1m\""),
        ("1m", "", "defaultCacheDuration: Required value"),
        ("[get]", "s3cret", "providers[0].args: must be a list"),
        ("value: s3cret", "value: [s3cret]", "providers[0].env[0].value: must be a string"),
        ("providers:", "---\nproviders:", "the file contains 2 documents"),
    ] {
        let error = read(&CONFIG.replace(from, to)).err().unwrap_or_default();
        assert!(error.starts_with("c.yaml:") && error.contains(expected), "{to}: {error}");
        assert!(!error.contains("s3cret"), "{error}");
    }
}

#[test]
fn missing_files_and_repeated_names_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let refused = |config: &str, bin_dir: &str, expected: &str| {
        let error = CredentialProviders::load(&path.join(config), &path.join(bin_dir)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    };
    refused(".", "none", "none is not a directory");
    refused("none", ".", "cannot read");
    refused(".", ".", "no configuration files found");
    fs::write(path.join("a.yaml"), CONFIG.split("providers:").next().unwrap()).unwrap();
    refused("a.yaml", ".", "at least 1 item");
    fs::write(path.join("b.yaml"), CONFIG).unwrap();
    fs::write(path.join("cloud"), "").unwrap();
    refused(".", ".", "cloud is not an executable file");
    fs::remove_file(path.join("cloud")).unwrap();
    symlink("/bin/sh", path.join("cloud")).unwrap();
    fs::write(path.join("c.yml"), CONFIG).unwrap();
    refused(".", ".", "c.yml:4:3: providers[0].name: Invalid value: \"cloud\": duplicate provider name");
}

#[test]
fn responses_are_checked_without_quoting_them() {
    let config = read(CONFIG).unwrap().remove(0);
    let with = |field: &str, value: Value| {
        let mut changed = answer("Image", &[("a.example", "ann")]);
        changed[field] = value;
        exchange::response(&config, changed.to_string().as_bytes())
    };
    for (value, seconds) in [(Value::Null, 60), (json!("5s"), 5), (json!("0s"), 0), (json!("-5s"), 0)] {
        assert_eq!(with("cacheDuration", value).unwrap().cache_duration.as_secs(), seconds);
    }
    for field in ["apiVersion", "kind", "cacheKeyType", "cacheDuration", "auth", "s3cret"] {
        let error = with(field, json!("s3cret")).unwrap_err();
        assert!(!error.contains("s3cret"), "{error}");
    }
}

#[test]
fn a_response_counts_within_its_scope_until_it_expires() {
    let now = Instant::now();
    for (scope, expected) in
        [(Scope::Image, [true, false, false]), (Scope::Registry, [true, true, false]), (Scope::Global, [true; 3])]
    {
        let mut cache = Cache::default();
        cache.insert(WEB, &Response { scope, cache_duration: MINUTE, logins: Arc::default() }, now);
        assert_eq!([WEB, "a.example/db", "b.example/db"].map(|name| cache.get(name, now).is_some()), expected);
        assert!(cache.get(WEB, now + MINUTE).is_none());
    }
}

#[test]
fn a_full_cache_gives_up_what_expires_first() {
    let (mut cache, now) = (Cache::default(), Instant::now());
    for at in 0..=ENTRIES_MAX {
        let cache_duration = MINUTE + Duration::from_secs(at as u64);
        cache.insert(&at.to_string(), &Response { scope: Scope::Image, cache_duration, logins: Arc::default() }, now);
    }
    assert!(cache.get("0", now).is_none() && cache.get("1", now).is_some());
}

#[tokio::test]
async fn a_plugin_gets_request_args_and_env_and_its_logins_are_the_nodes() {
    let login = prints(&answer("Registry", &[("a.example", "ann")]));
    let (dir, providers) = plugins(&[format!("[ \"$1 $KEY\" = 'first s3cret' ] && {login}").as_str()]);
    assert!(users(&providers, "docker.io/library/nginx").await.is_empty());
    let found = providers.credentials(WEB).await;
    assert_eq!((found[0].login.password.as_str(), found[0].secret.as_deref()), ("s3cret", None));
    assert_eq!(users(&providers, "a.example/db").await, ["ann"]);
    assert_eq!(asked(&dir), [format!(r#"{{"kind":"CredentialProviderRequest","apiVersion":"{V1}","image":"{WEB}"}}"#)]);
    assert!(!format!("{providers:?}").contains("s3cret"));
}

#[tokio::test]
async fn the_most_specific_login_is_first_then_that_of_the_earlier_plugin() {
    let first = prints(&answer("Image", &[("a.example", "ann"), ("b.example", "other")]));
    let second = prints(&answer("Image", &[("a.example", "bob"), ("a.example/shop", "shop")]));
    let (_dir, providers) = plugins(&[first.as_str(), second.as_str()]);
    assert_eq!(users(&providers, WEB).await, ["shop", "ann", "bob"]);
}

#[tokio::test]
async fn requests_at_the_same_time_share_a_run_even_without_a_cache() {
    let mut once = answer("Image", &[("a.example", "ann")]);
    once["cacheDuration"] = json!("0s");
    // It answers only when both have asked.
    let (dir, providers) = plugins(&[format!("until [ -e \"$0.go\" ]; do :; done; {}", prints(&once)).as_str()]);
    let go = async { fs::write(dir.path().join("p0.sh.go"), "").unwrap() };
    let (one, other, ()) = futures::future::join3(users(&providers, WEB), users(&providers, WEB), go).await;
    assert_eq!([one, other], [["ann"], ["ann"]]);
    assert_eq!(asked(&dir).len(), 1);
    assert_eq!(users(&providers, WEB).await, ["ann"]);
    assert_eq!(asked(&dir).len(), 2);
}

#[tokio::test]
async fn a_failing_plugin_is_logged_and_the_others_count() {
    let logs = Logs::capture("warn");
    let good = prints(&answer("Image", &[("a.example", "ann")]));
    let (dir, providers) = plugins(&["exit 3", "echo nonsense", "exec yes", good.as_str()]);
    for runs in 1..=2 {
        assert_eq!(users(&providers, WEB).await, ["ann"]);
        assert_eq!(asked(&dir).len(), runs, "a failure is not cached");
    }
    for part in ["exit status: 3", "invalid JSON", "more than 1048576 bytes"] {
        logs.until(part).await;
    }
}

#[tokio::test]
async fn a_plugin_that_hangs_is_killed_with_its_children() {
    let logs = Logs::capture("warn");
    let (dir, providers) = plugins(&["sleep 600 3> \"$0.alive\" & wait"]);
    let path = dir.path().join("p0.sh.alive");
    mkfifo(path.as_path(), Mode::S_IRWXU).unwrap();
    let pass_time = async {
        // Opens when the plugin's child has the other end.
        let alive = tokio::fs::File::open(&path).await.unwrap();
        tokio::time::pause();
        tokio::time::advance(TIMEOUT).await;
        tokio::time::resume();
        alive
    };
    let (found, mut alive) = tokio::join!(users(&providers, WEB), pass_time);
    assert!(found.is_empty());
    logs.until("no response within 1m0s").await;
    let mut rest = Vec::new();
    tokio::time::timeout(MINUTE, alive.read_to_end(&mut rest)).await.unwrap().unwrap();
}

#[test]
fn configurations_and_responses_are_read_or_refused() {
    let config = read(CONFIG).unwrap().remove(0);
    let samples = [CONFIG.to_owned(), answer("Global", &[("*.example", "ann")]).to_string()];
    let words = ["null", "[", "]", "%", ":", "é", "&a ", "*a", "---\n", "\"cacheDuration\":\"2562047h\","];
    fuzzing::fuzz(&samples, &words, |bytes| {
        let response = exchange::response(&config, bytes);
        if let Ok(response) = &response {
            Cache::default().insert(WEB, response, Instant::now());
        }
        read(&String::from_utf8_lossy(bytes)).is_ok() || response.is_ok()
    });
}
