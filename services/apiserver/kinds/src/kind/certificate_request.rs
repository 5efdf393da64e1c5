//! CertificateSigningRequests: validation of the request and its conditions. The spec is immutable, and only the
//! subresource `approval` approves or denies.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use base64::{Engine, engine::general_purpose::STANDARD};
use objects::{condition, signer, validate};
use process_runtime::tls::CertificateRequest;
use proto::k8s::{
    certificates::v1::{
        CertificateSigningRequest, CertificateSigningRequestCondition, CertificateSigningRequestSpec,
        CertificateSigningRequestStatus,
    },
    meta::v1::Time,
};
use x509_parser::{certificate::X509Certificate, parse_x509_certificate, pem::Pem};

use crate::Strategy;

const USAGES: &[&str] = &[
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];
const STATUSES: &[&str] = &[condition::FALSE, condition::TRUE, condition::UNKNOWN];
const DECISIONS: &[&str] = &[condition::APPROVED, condition::DENIED];
/// Conditions that are never taken back.
const FINAL: &[&str] = &[condition::APPROVED, condition::DENIED, condition::FAILED];
const LIFETIME_SECONDS_MIN: i32 = 600;
const SIGNER_DOMAIN_BYTES_MAX: usize = 253;
const SIGNER_BYTES_MAX: usize = 571;

type Problems = fn(&str) -> Vec<String>;

pub(super) struct CertificateRequests;

impl Strategy for CertificateRequests {
    type Object = CertificateSigningRequest;

    fn prepare_update(&self, new: &mut CertificateSigningRequest, old: &CertificateSigningRequest) {
        new.spec.clone_from(&old.spec);
    }

    fn validate(&self, request: &CertificateSigningRequest, causes: &mut Causes) {
        validate_spec(&request.spec.clone().unwrap_or_default(), causes);
    }

    fn validate_update(&self, _: &CertificateSigningRequest, _: &CertificateSigningRequest, _: &mut Causes) {}

    fn validate_status(&self, new: &CertificateSigningRequest, old: &CertificateSigningRequest, causes: &mut Causes) {
        let (new, old) = (new.status.clone().unwrap_or_default(), old.status.clone().unwrap_or_default());
        validate_conditions(&new.conditions, &old.conditions, causes);
        for decision in DECISIONS {
            let of = |status: &CertificateSigningRequestStatus| -> Vec<CertificateSigningRequestCondition> {
                status.conditions.iter().filter(|condition| condition.r#type == *decision).cloned().collect()
            };
            let (now, before) = (of(&new), of(&old));
            if now.len() >= before.len() && now != before {
                let change = if now.len() > before.len() { "add" } else { "modify" };
                let detail = format!("updates may not {change} a condition of type {decision:?}");
                causes.forbidden("status.conditions", detail);
            }
        }
        if new.certificate != old.certificate {
            if !old.certificate.is_empty() {
                causes.forbidden("status.certificate", "updates may not modify existing certificate content");
            }
            if let Err(problem) = check_certificate(&new.certificate) {
                causes.invalid("status.certificate", "<certificate data>", problem);
            }
        }
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        validate::path_segment(name)
    }
}

/// What an update of the subresource `approval` stores: of the sent request only the metadata and the conditions.
///
/// # Errors
/// If a condition is invalid, or an approval or denial is taken back.
pub fn approve(
    sent: &CertificateSigningRequest,
    old: &CertificateSigningRequest,
    now: Time,
) -> Result<CertificateSigningRequest, Causes> {
    let mut conditions = sent.status.clone().unwrap_or_default().conditions;
    let mut status = old.status.clone().unwrap_or_default();
    set_times(&mut conditions, &status.conditions, now);
    let mut causes = Causes::default();
    validate_conditions(&conditions, &status.conditions, &mut causes);
    if !causes.is_empty() {
        return Err(causes);
    }
    status.conditions = conditions;
    Ok(CertificateSigningRequest { metadata: sent.metadata.clone(), spec: old.spec.clone(), status: Some(status) })
}

/// Completes an update of the subresource `status`. Approvals and denials stay as they are.
pub fn complete_status(sent: &mut CertificateSigningRequest, old: &CertificateSigningRequest, now: Time) {
    let stored = old.status.clone().unwrap_or_default().conditions;
    let Some(status) = &mut sent.status else { return };
    for decision in DECISIONS {
        let known = stored.iter().filter(|condition| condition.r#type == *decision);
        let sent = status.conditions.iter_mut().filter(|condition| condition.r#type == *decision);
        if known.clone().count() == sent.count() {
            let sent = status.conditions.iter_mut().filter(|condition| condition.r#type == *decision);
            sent.zip(known).for_each(|(sent, known)| sent.clone_from(known));
        }
    }
    set_times(&mut status.conditions, &stored, now);
}

/// Dates the conditions that have no times. One that keeps its status keeps the time of its transition.
fn set_times(
    conditions: &mut [CertificateSigningRequestCondition],
    stored: &[CertificateSigningRequestCondition],
    now: Time,
) {
    for condition in conditions {
        condition.last_update_time.get_or_insert(now);
        let same = |stored: &&CertificateSigningRequestCondition| {
            stored.r#type == condition.r#type && stored.status == condition.status
        };
        let since = stored.iter().find(same).and_then(|stored| stored.last_transition_time);
        condition.last_transition_time.get_or_insert(since.unwrap_or(now));
    }
}

fn validate_spec(spec: &CertificateSigningRequestSpec, causes: &mut Causes) {
    if let Err(problem) = CertificateRequest::parse(&spec.request) {
        causes.invalid("spec.request", &STANDARD.encode(&spec.request), problem.to_string());
    }
    if spec.usages.is_empty() {
        causes.required("spec.usages", "");
    }
    for (index, usage) in spec.usages.iter().enumerate().filter(|(_, usage)| !USAGES.contains(&usage.as_str())) {
        causes.not_supported(format!("spec.usages[{index}]"), usage, USAGES);
    }
    let mut known = BTreeSet::new();
    for (index, usage) in spec.usages.iter().enumerate() {
        if !known.insert(usage) {
            causes.duplicate(format!("spec.usages[{index}]"), usage);
        }
    }
    if spec.signer_name == signer::LEGACY_UNKNOWN {
        let detail = "the legacy signerName is not allowed via this API version";
        causes.invalid("spec.signerName", &spec.signer_name, detail);
    }
    validate_signer(&spec.signer_name, "spec.signerName", causes);
    if let Some(seconds) = spec.expiration_seconds.filter(|seconds| *seconds < LIFETIME_SECONDS_MIN) {
        let detail = "may not specify a duration less than 600 seconds (10 minutes)";
        causes.invalid_number("spec.expirationSeconds", i64::from(seconds), detail);
    }
}

fn check_certificate(pem: &[u8]) -> Result<(), String> {
    let mut blocks = 0;
    for block in Pem::iter_from_buffer(pem) {
        let block = block.map_err(|error| error.to_string())?;
        if block.label != "CERTIFICATE" {
            return Err(format!("only CERTIFICATE PEM blocks are allowed, found {:?}", block.label));
        }
        parse_x509_certificate(&block.contents).map_err(|error| error.to_string())?;
        blocks += 1;
    }
    if blocks == 0 && !pem.is_empty() {
        return Err("must contain at least one CERTIFICATE PEM block".to_owned());
    }
    Ok(())
}

/// One certificate in DER, with nothing behind it.
pub(super) fn parse_certificate(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse_x509_certificate(der).ok().filter(|(rest, _)| rest.is_empty()).map(|(_, certificate)| certificate)
}

/// A domain and a name: `kubernetes.io/kube-apiserver-client`. Follows `ValidateSignerName`.
pub(super) fn validate_signer(name: &str, field: &str, causes: &mut Causes) {
    if name.is_empty() {
        causes.required(field, "");
        return;
    }
    let Some((domain, path)) = name.split_once('/').filter(|(_, path)| !path.contains('/')) else {
        let detail = "must be a fully qualified domain and path of the form 'example.com/signer-name'";
        causes.invalid(field, name, detail);
        return;
    };
    for (text, bytes_max) in [(domain, SIGNER_DOMAIN_BYTES_MAX), (name, SIGNER_BYTES_MAX)] {
        causes.limit_bytes(field, text.len(), bytes_max);
    }
    let rules: [(_, Problems); 2] = [(domain, validate::dns_label), (path, validate::dns_subdomain)];
    for (part, problems) in rules {
        let wrong = part.split('.').map(|label| (label, problems(label))).find(|(_, problems)| !problems.is_empty());
        for (label, problem) in wrong.iter().flat_map(|(label, problems)| problems.iter().map(move |p| (label, p))) {
            causes.invalid(field, part, format!("validating label {label:?}: {problem}"));
        }
    }
    if !domain.contains('.') {
        causes.invalid(field, domain, "should be a domain with at least two segments separated by dots");
    }
}

fn validate_conditions(
    new: &[CertificateSigningRequestCondition],
    old: &[CertificateSigningRequestCondition],
    causes: &mut Causes,
) {
    let field = "status.conditions";
    let mut known = BTreeSet::new();
    for (index, condition) in new.iter().enumerate() {
        let (field, kind) = (format!("{field}[{index}]"), condition.r#type.as_str());
        if kind.is_empty() {
            causes.required(format!("{field}.type"), "");
        }
        let statuses = if FINAL.contains(&kind) { &[condition::TRUE] } else { STATUSES };
        causes.one_of(format!("{field}.status"), &condition.status, statuses);
        if DECISIONS.iter().any(|decision| *decision != kind && DECISIONS.contains(&kind) && known.contains(decision)) {
            let detail = "Approved and Denied conditions are mutually exclusive";
            causes.invalid("status.conditions", kind, detail);
        }
        if !known.insert(kind) {
            causes.duplicate(format!("{field}.type"), kind);
        }
    }
    for kind in FINAL.iter().filter(|kind| !known.contains(*kind) && old.iter().any(|old| old.r#type == **kind)) {
        causes.forbidden(field, format!("updates may not remove a condition of type {kind:?}"));
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, objects};

    /// `openssl req -new -newkey ec -subj /CN=jane`
    const REQUEST: &str = "\
        LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIS01IRUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWFtRnVaVEJaTUJN\
        R0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSApBMElBQkRra0wyS3B2ajVqSzJNMUtUWGJYWG5mc3FBQnNGc1paakVDb3dGSXY0emh1\
        WHVZay93Z0EyR0dPYThmCk1FRFg5MFRudnZsWTE5bkRqZXowUUJBUllDNmdBREFLQmdncWhrak9QUVFEQWdOSkFEQkdBaUVBbDU2\
        VHpuY1AKb3RsNG5uSTFKTzNCallTQlFnNExSR2pFQnVRTjBDaVlKS1lDSVFDNVNhVzZETkY2Y2Mwdzl5Z0RXd09CYVJrYgpwbUZj\
        VTBzV0pkcWhHdGp4Y1E9PQotLS0tLUVORCBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0K";

    fn request(conditions: &str) -> CertificateSigningRequest {
        objects(&CertificateRequests, &format!("status: {{conditions: [{conditions}]}}")).remove(0)
    }

    #[test]
    fn a_request_is_signed_by_its_own_key() {
        let valid = format!(
            "spec: {{request: {REQUEST}, signerName: kubernetes.io/kube-apiserver-client, usages: [client auth]}}\n"
        );
        check(&CertificateRequests, &valid, expect![""]);
        check(
            &CertificateRequests,
            "
            spec: {request: eA==, signerName: a, usages: [client auth, client auth, fun], expirationSeconds: 5}
            ---
            spec: {signerName: A/b_c}
            ",
            expect![[r#"
                spec.request: Invalid value: "eA==": PEM block type must be CERTIFICATE REQUEST
                spec.usages[2]: Unsupported value: "fun": supported values: "any", "cert sign", "client auth", "code signing", "content commitment", "crl sign", "data encipherment", "decipher only", "digital signature", "email protection", "encipher only", "ipsec end system", "ipsec tunnel", "ipsec user", "key agreement", "key encipherment", "microsoft sgc", "netscape sgc", "ocsp signing", "s/mime", "server auth", "signing", "timestamping"
                spec.usages[1]: Duplicate value: "client auth"
                spec.signerName: Invalid value: "a": must be a fully qualified domain and path of the form 'example.com/signer-name'
                spec.expirationSeconds: Invalid value: 5: may not specify a duration less than 600 seconds (10 minutes)
                ---
                spec.request: Invalid value: "": PEM block type must be CERTIFICATE REQUEST
                spec.usages: Required value
                spec.signerName: Invalid value: "A": validating label "A": a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')
                spec.signerName: Invalid value: "b_c": validating label "b_c": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.signerName: Invalid value: "A": should be a domain with at least two segments separated by dots
            "#]],
        );
    }

    #[test]
    fn a_second_request_in_the_field_is_refused() {
        let one = STANDARD.decode(REQUEST).unwrap();
        let spec = CertificateSigningRequestSpec {
            request: [b" ".as_slice(), &one, &one].concat(),
            signer_name: "kubernetes.io/kube-apiserver-client".into(),
            usages: vec!["client auth".into()],
            ..Default::default()
        };
        let mut causes = Causes::default();
        validate_spec(&spec, &mut causes);
        assert!(causes.lines().contains("must be one PEM block, not 2"), "{}", causes.lines());
    }

    #[test]
    fn a_name_is_one_segment_of_a_path() {
        assert!(CertificateRequests.validate_name("system:node:W1_csr").is_empty());
        for name in ["a/b", "..", "a%2Fb"] {
            assert!(!CertificateRequests.validate_name(name).is_empty(), "{name}");
        }
    }

    #[test]
    fn only_the_approval_approves() {
        let (open, approved) = (request(""), request("{type: Approved, status: 'True'}"));
        let now = Time { seconds: 5, nanos: 0 };
        let stored = approve(&approved, &open, now).unwrap();
        let condition = &stored.status.as_ref().unwrap().conditions[0];
        assert_eq!((condition.last_update_time, condition.last_transition_time), (Some(now), Some(now)));
        let denied = request("{type: Denied, status: 'False'}");
        expect![[r#"
            status.conditions[0].status: Unsupported value: "False": supported values: "True"
            status.conditions: Forbidden: updates may not remove a condition of type "Approved"
        "#]]
        .assert_eq(&approve(&denied, &stored, now).unwrap_err().lines());

        let mut causes = Causes::default();
        CertificateRequests.validate_status(&approved, &open, &mut causes);
        expect![[r#"
            status.conditions: Forbidden: updates may not add a condition of type "Approved"
        "#]]
        .assert_eq(&causes.lines());
    }
}
