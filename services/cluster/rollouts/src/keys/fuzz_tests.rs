//! What operators and other machines send: authorities, keyrings, credentials and the ConfigMap of a rotation.

use base64::{Engine, prelude::BASE64_STANDARD};
use forestay_pki::keyring::{Authority, Keyring, SecretsKey};
use jiff::Timestamp;
use process_runtime::tls::Ca;

use crate::plans::progress::{Progress, Report};

const NOW: Timestamp = Timestamp::UNIX_EPOCH;
/// Its subject has an attribute with the OID 2.999.1, which rcgen cannot write again.
const CERTIFICATE: &str = include_str!("testdata/authority.crt");
const KEY: &str = include_str!("testdata/authority.key");
const WHILE_VALID: Timestamp = Timestamp::constant(1_900_000_000, 0);
const NUMBERS: &[&str] = &["null", "-1", "18446744073709551615", "[]"];

fn authority(name: &str) -> Authority {
    Authority::generate(name).unwrap()
}

fn keyring() -> Keyring {
    Keyring::create(authority("a"), authority("b"), Some(SecretsKey::generate(NOW))).unwrap()
}

fn der(pem: &str) -> Vec<u8> {
    BASE64_STANDARD.decode(pem.lines().filter(|line| !line.starts_with('-')).collect::<String>()).unwrap()
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

#[test]
fn an_authority_with_an_unusual_attribute_signs() {
    let signed = Ca::from_pem(CERTIFICATE, KEY).unwrap().cross_sign(&Ca::create("next").unwrap()).unwrap();
    assert!(process_runtime::tls::is_signed_by(&signed, CERTIFICATE));
}

#[test]
fn a_damaged_authority_is_refused_or_begins_a_rotation() {
    let (present, store) = (keyring(), authority("d"));
    let begins = |certificate: &str, key: &str| {
        Ca::import(certificate, key, WHILE_VALID)
            .is_ok_and(|imported| present.with_authorities(imported.into(), store.clone(), NOW).is_ok())
    };
    fuzzing::fuzz(&[der(CERTIFICATE)], &["99991231235959Z"], |bytes| begins(&pem("CERTIFICATE", bytes), KEY));
    fuzzing::fuzz(&[der(KEY)], &["0"], |bytes| {
        ["EC PRIVATE KEY", "PRIVATE KEY"].iter().any(|label| begins(CERTIFICATE, &pem(label, bytes)))
    });
}

#[test]
fn an_accepted_keyring_reads_back_the_same() {
    fuzzing::fuzz(&[keyring().to_json()], NUMBERS, |bytes| {
        let Ok(read) = Keyring::from_json(&String::from_utf8_lossy(bytes)) else { return false };
        assert!(Keyring::from_json(&read.to_json()).unwrap() == read);
        true
    });
}

#[test]
fn no_other_credential_is_accepted() {
    let keyring = keyring();
    let right = keyring.credential();
    fuzzing::fuzz(&[&right], &["00", " "], |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let is_accepted = keyring.accepts(&text);
        assert_eq!(is_accepted, text.eq_ignore_ascii_case(&right));
        is_accepted
    });
}

#[test]
fn no_changed_report_counts_for_another_master_or_stage() {
    let present = keyring();
    let next = present.with_key(SecretsKey::generate(NOW), NOW);
    let report = serde_json::to_string(&Report::new(&present, "m1", "https://m1:6443".into())).unwrap();
    fuzzing::fuzz(&[report], NUMBERS, |bytes| {
        let mut progress = Progress::empty();
        progress
            .0
            .data
            .extend(["m1", "m2"].map(|name| (Report::key(name), String::from_utf8_lossy(bytes).into_owned())));
        assert!(!progress.has_reported("m2", &present) && !progress.has_reported("m1", &next));
        progress.has_reported("m1", &present)
    });
}
