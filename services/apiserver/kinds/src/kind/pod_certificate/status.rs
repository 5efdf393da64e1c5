//! The signer's answer to a PodCertificateRequest. Follows `ValidatePodCertificateRequestStatusUpdate`.

use apiserver_request::Causes;
use objects::{
    certificates::{ANSWERS, ISSUED, answer},
    condition, pem,
};
use proto::k8s::{
    certificates::v1::{PodCertificateRequest, PodCertificateRequestStatus},
    meta::v1::{Condition, Time},
};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName};

use super::{LIFETIME_SECONDS_MIN, key};
use crate::{conditions, kind::certificate_request::parse_certificate};

const CHAIN: &str = "status.certificateChain";
const NOT_BEFORE: &str = "status.notBefore";
const NOT_AFTER: &str = "status.notAfter";
const BEGIN_REFRESH: &str = "status.beginRefreshAt";
const CHAIN_BYTES_MAX: usize = 100 << 10;
/// Between `beginRefreshAt` and each end of the certificate's life.
const REFRESH_MARGIN_SECONDS: i64 = 600;
const SKEW_SECONDS_MAX: u64 = 300;
const ONLY_CERTIFICATES: &str = "issued certificate chain must consist entirely of CERTIFICATE PEM blocks";

pub(super) fn validate(new: &PodCertificateRequest, old: &PodCertificateRequest, causes: &mut Causes) {
    let (status, stored) = (new.status.clone().unwrap_or_default(), old.status.clone().unwrap_or_default());
    validate_conditions(&status.conditions, causes);
    if !causes.is_empty() {
        return;
    }
    let (allowed, detail) = match (answer(old), answer(new)) {
        (Some(_), _) => (stored, "immutable after PodCertificateRequest is issued, denied, or failed"),
        (None, Some(answer)) if answer.r#type == ISSUED => return validate_issued(new, &status, causes),
        (None, Some(_)) => (
            PodCertificateRequestStatus { conditions: status.conditions.clone(), ..Default::default() },
            "non-condition status fields must be empty when denying or failing the PodCertificateRequest",
        ),
        (None, None) => (stored, r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#),
    };
    if status != allowed {
        causes.inconsistent("status", detail);
    }
}

fn validate_conditions(all: &[Condition], causes: &mut Causes) {
    let mut is_answered = false;
    for (index, condition) in all.iter().enumerate() {
        // With this dot, as in Kubernetes.
        let field = format!("status.conditions.[{index}]");
        if !ANSWERS.contains(&condition.r#type.as_str()) {
            causes.not_supported(format!("{field}.type"), &condition.r#type, ANSWERS);
            continue;
        }
        if std::mem::replace(&mut is_answered, true) {
            let detail = r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#;
            causes.invalid(format!("{field}.type"), &condition.r#type, detail);
        }
        causes.supported(format_args!("{field}.status"), &condition.status, &[condition::TRUE]);
    }
    conditions::validate(all, "status.conditions", causes);
}

fn validate_issued(request: &PodCertificateRequest, status: &PodCertificateRequestStatus, causes: &mut Causes) {
    if status.certificate_chain.len() > CHAIN_BYTES_MAX {
        return causes.too_long(CHAIN, CHAIN_BYTES_MAX);
    }
    let blocks = pem::blocks(&status.certificate_chain);
    let Some((first, intermediates)) = blocks.split_first() else {
        return causes.inconsistent(CHAIN, "issued certificate chain must contain at least one certificate");
    };
    if first.label != pem::CERTIFICATE {
        return causes.inconsistent(CHAIN, ONLY_CERTIFICATES);
    }
    let Some(leaf) = parse_certificate(&first.der) else {
        return causes.inconsistent(CHAIN, "leaf certificate does not parse as valid X.509");
    };
    validate_names(&leaf, causes);
    if !key::is_requested(request, leaf.public_key()) {
        return causes.inconsistent(CHAIN, "leaf certificate was not issued to the requested public key");
    }
    validate_times(request, status, &leaf, causes);
    if !causes.is_empty() {
        return;
    }
    if intermediates.iter().any(|block| block.label != pem::CERTIFICATE) {
        causes.inconsistent(CHAIN, ONLY_CERTIFICATES);
    } else if intermediates.iter().any(|block| parse_certificate(&block.der).is_none()) {
        causes.inconsistent(CHAIN, "intermediate certificate does not parse as valid X.509");
    }
}

fn validate_names(leaf: &X509Certificate<'_>, causes: &mut Causes) {
    let Ok(Some(names)) = leaf.subject_alternative_name() else { return };
    for name in &names.value.general_names {
        let (name, detail) = match *name {
            GeneralName::DNSName("") => ("", "leaf certificate should not contain empty DNSName"),
            GeneralName::DNSName(name) if name.contains("..") => {
                (name, "leaf certificate's DNSName should not contain '..'")
            }
            GeneralName::DNSName(name) if name.starts_with('.') || name.ends_with('.') => {
                (name, "leaf certificate's DNSName should not start or end with '.'")
            }
            GeneralName::RFC822Name(address) if !is_email_address(address) => {
                (address, "leaf certificate should not contain invalid EmailAddress")
            }
            _ => continue,
        };
        causes.invalid(CHAIN, name, detail);
    }
}

/// Two `dot-atom`s of RFC 5322.
fn is_email_address(text: &str) -> bool {
    let is_plain = |char: char| char.is_ascii_graphic() && !r#"()<>[]:;@\,""#.contains(char);
    let is_atom = |atom: &str| !atom.is_empty() && atom.chars().all(is_plain);
    text.split_once('@').is_some_and(|(local, domain)| local.split('.').chain(domain.split('.')).all(is_atom))
}

fn validate_times(
    request: &PodCertificateRequest,
    status: &PodCertificateRequestStatus,
    leaf: &X509Certificate<'_>,
    causes: &mut Causes,
) {
    let consistent = "must be present and consistent with the issued certificate";
    let [not_before, not_after, refresh] = [
        (NOT_BEFORE, status.not_before, consistent),
        (NOT_AFTER, status.not_after, consistent),
        (BEGIN_REFRESH, status.begin_refresh_at, "must be present and in the range [notbefore+10min, notafter-10min]"),
    ]
    .map(|(field, time, detail)| {
        if time.is_none() {
            causes.required(field, detail);
        }
        time.unwrap_or_default().seconds
    });
    if !causes.is_empty() {
        return;
    }
    let lifetime_max = request.spec.as_ref().map_or(0, |spec| spec.max_expiration_seconds());
    if not_before != leaf.validity().not_before.timestamp() {
        causes.inconsistent(NOT_BEFORE, "must be set to the NotBefore time encoded in the leaf certificate");
    } else if not_after != leaf.validity().not_after.timestamp() {
        causes.inconsistent(NOT_AFTER, "must be set to the NotAfter time encoded in the leaf certificate");
    } else if not_after - not_before < i64::from(LIFETIME_SECONDS_MIN) {
        causes.inconsistent(CHAIN, "leaf certificate lifetime must be >= 1 hour");
    } else if not_after - not_before > i64::from(lifetime_max) {
        let detail = format!("leaf certificate lifetime must be <= spec.maxExpirationSeconds ({lifetime_max})");
        causes.inconsistent(CHAIN, detail);
    } else if refresh < not_before + REFRESH_MARGIN_SECONDS {
        causes.inconsistent(BEGIN_REFRESH, "must be at least 10 minutes after status.notBefore");
    } else if refresh > not_after - REFRESH_MARGIN_SECONDS {
        causes.inconsistent(BEGIN_REFRESH, "must be at least 10 minutes before status.notAfter");
    }
}

/// The one rule that needs a clock, for a status that is valid otherwise and has just been written.
pub fn validate_issue_time(request: &PodCertificateRequest, now: Time, causes: &mut Causes) {
    let not_before = request.status.as_ref().and_then(|status| status.not_before);
    if not_before.is_some_and(|time| time.seconds.abs_diff(now.seconds) >= SKEW_SECONDS_MAX) {
        causes.inconsistent(NOT_BEFORE, "must be set to within 5 minutes of kube-apiserver's current time");
    }
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::STANDARD};
    use expect_test::expect;
    use proto::k8s::certificates::v1::PodCertificateRequestSpec;

    use super::*;

    /// An empty request, and a certificate for its key that is valid for the first day of 2020.
    const STUB: &str = "\
        MH8wMwIBADAAMCowBQYDK2VwAyEAjsCQ0rd4mpQFQ6j6g8QyZHf3LJD8dJNtV/XD/BLmlr+gADAFBgMrZXADQQBg/y8LRJs+I9nu\
        XKncud8t3C83LoHjVNB8Kij2bCCKwrdSqN4Dc0MCSszo67xz8E6ugTTcd9eIuT/LLAxz5IUC";
    const LEAF: &str = "\
        MIGrMF+gAwIBAgIBATAFBgMrZXAwADAeFw0yMDAxMDEwMDAwMDBaFw0yMDAxMDIwMDAwMDBaMAAwKjAFBgMrZXADIQCOwJDSt3ia\
        lAVDqPqDxDJkd/cskPx0k21X9cP8EuaWvzAFBgMrZXADQQAO/YiCQTFQbmHvkY1r9UvOlY6OizdnYCnLaWQtkspX4tna+HaffeWv\
        bBMVjezw1sXjzJtiGsfGQon0/jYgDbMN";
    const BEGIN: i64 = 1_577_836_800;
    const DAY: i64 = 86_400;

    /// The rules that Kubernetes checks after its clock: no recording reaches them.
    #[test]
    fn a_certificate_has_the_times_of_its_status_and_leaves_time_to_renew_it() {
        let problems = |lifetime_max: i32, refresh: i64, end: i64, intermediate: &str| {
            let spec = PodCertificateRequestSpec {
                max_expiration_seconds: Some(lifetime_max),
                stub_pkcs10_request: STANDARD.decode(STUB).unwrap(),
                ..Default::default()
            };
            let old = PodCertificateRequest { spec: Some(spec), ..Default::default() };
            let at = |seconds: i64| Some(Time { seconds: BEGIN + seconds, nanos: 0 });
            let block = |text: &str| pem::encode(pem::CERTIFICATE, &STANDARD.decode(text).unwrap());
            let issued = Condition {
                r#type: ISSUED.into(),
                status: "True".into(),
                reason: "A".into(),
                last_transition_time: at(0),
                ..Default::default()
            };
            let status = PodCertificateRequestStatus {
                conditions: vec![issued],
                certificate_chain: [block(LEAF), block(intermediate)].concat(),
                not_before: at(0),
                begin_refresh_at: at(refresh),
                not_after: at(end),
            };
            let (new, mut causes) = (PodCertificateRequest { status: Some(status), ..old.clone() }, Causes::default());
            validate(&new, &old, &mut causes);
            validate_issue_time(&new, at(299).unwrap(), &mut causes);
            causes.lines()
        };
        assert_eq!([problems(86_400, 600, DAY, LEAF), problems(86_400, DAY - 600, DAY, LEAF)], ["", ""]);
        let refused = [
            problems(86_400, 600, DAY + 1, LEAF),
            problems(86_399, 600, DAY, LEAF),
            problems(86_400, 599, DAY, LEAF),
            problems(86_400, DAY - 599, DAY, LEAF),
            problems(86_400, 600, DAY, STUB),
        ];
        expect![[r#"
            status.notAfter: Invalid value: must be set to the NotAfter time encoded in the leaf certificate
            status.certificateChain: Invalid value: leaf certificate lifetime must be <= spec.maxExpirationSeconds (86399)
            status.beginRefreshAt: Invalid value: must be at least 10 minutes after status.notBefore
            status.beginRefreshAt: Invalid value: must be at least 10 minutes before status.notAfter
            status.certificateChain: Invalid value: intermediate certificate does not parse as valid X.509
        "#]]
        .assert_eq(&refused.concat());
    }
}
