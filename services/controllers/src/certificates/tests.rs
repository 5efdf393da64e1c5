use expect_test::expect;
use proptest::prelude::*;
use proto::k8s::certificates::v1::{
    CertificateSigningRequestCondition, CertificateSigningRequestStatus, ExtraValue as Extra,
};

use super::*;
use crate::testing::{FakeObjects, acting, ago, check, named, now, settles};

const KUBELET: &str = "kubernetes.io/kube-apiserver-client-kubelet";
const USER: &str = "kubernetes.io/kube-apiserver-client";

/// A request that is a minute old.
fn request(signer: &str, user: &str, conditions: &[(&str, i64)]) -> CertificateSigningRequest {
    let (pem, usages): (&[u8], _) = if signer == USER {
        (include_bytes!("../../testdata/user.csr"), vec!["client auth".to_owned()])
    } else {
        let usages = vec!["client auth".to_owned(), "digital signature".to_owned()];
        (include_bytes!("../../testdata/kubelet-client.csr"), usages)
    };
    let spec = CertificateSigningRequestSpec {
        request: pem.to_vec(),
        signer_name: signer.into(),
        usages,
        username: user.into(),
        groups: vec!["system:nodes".into()],
        ..Default::default()
    };
    let conditions = conditions.iter().map(|(kind, age)| CertificateSigningRequestCondition {
        r#type: (*kind).into(),
        status: "True".into(),
        last_update_time: Some(ago(*age)),
        ..Default::default()
    });
    let status = CertificateSigningRequestStatus { conditions: conditions.collect(), ..Default::default() };
    let mut request = CertificateSigningRequest { spec: Some(spec), status: Some(status), ..named("r") };
    request.meta_mut().creation_timestamp = Some(ago(60));
    request
}

fn planned(request: &CertificateSigningRequest, answer: Option<StepOutcome>) -> Vec<Action> {
    plan(&Snapshot { request: Arc::new(request.clone()), answer, now: now() })
}

/// The permissions that would approve a request.
fn approvals(request: &CertificateSigningRequest) -> Vec<&'static str> {
    match next_step(request) {
        Step::Approve(approvals) => approvals.iter().map(|approval| approval.subresource).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn only_kubelets_are_approved_without_a_person() {
    assert_eq!(approvals(&request(KUBELET, "system:node:w1", &[])), ["selfnodeclient", "nodeclient"]);
    assert_eq!(approvals(&request(KUBELET, "system:bootstrap:abcdef", &[])), ["nodeclient"]);
    assert_eq!(approvals(&request(KUBELET, "system:node:w1", &[("Denied", 1)])), [""; 0]);
    assert_eq!(approvals(&request(USER, "jane", &[])), [""; 0]);
    // The kubelet's subject for another signer does not count.
    assert_eq!(approvals(&request("example.com/signer", "system:node:w1", &[])), [""; 0]);
}

#[test]
fn a_permitted_request_is_approved_and_another_is_asked_for_again_ever_more_rarely() {
    let pending = request(KUBELET, "system:node:w1", &[]);
    let Step::Approve(approvals) = next_step(&pending) else { panic!("it waits for approval") };
    check(
        planned(&pending, Some(StepOutcome::Allowed(approvals[0]))),
        expect![[r#"
            wake at 1970-01-13T13:45:40Z
            approval certificatesigningrequest/r AutoApproved
        "#]],
    );
    // A minute old: again in a minute.
    check(
        planned(&pending, None),
        expect![[r#"
            wake at 1970-01-13T13:45:40Z
            wake at 1970-01-12T13:47:40Z
        "#]],
    );
}

#[test]
fn an_approved_request_is_signed_or_fails_for_good() {
    let approved = request(USER, "jane", &[("Approved", 5)]);
    check(
        planned(&approved, Some(StepOutcome::Signed("PEM".into()))),
        expect![[r#"
            wake at 1970-01-13T13:46:35Z
            status certificatesigningrequest/r signed
        "#]],
    );
    // This machine cannot sign.
    check(planned(&approved, None), expect![["wake at 1970-01-13T13:46:35Z\n"]]);
    let mut serving = approved;
    serving.spec.as_mut().unwrap().usages = vec!["server auth".into()];
    check(
        planned(&serving, None),
        expect![[r#"
            wake at 1970-01-13T13:46:35Z
            status certificatesigningrequest/r Failed: invalid usage for client certificate: server auth
        "#]],
    );
    // Somebody else signs for this one.
    check(
        planned(&request("example.com/signer", "jane", &[("Approved", 5)]), None),
        expect![["wake at 1970-01-13T13:46:35Z\n"]],
    );
}

#[tokio::test]
async fn a_certificate_is_issued_in_a_later_second_than_its_request() {
    let (client, _api) = client_testing::FakeApi::start().await;
    let authority = Some(Arc::new(Ca::create("test").unwrap()));
    let controller = CertificateRequests::new(client, authority, Duration::from_secs(3600));
    let mut approved = request(KUBELET, "system:node:w1", &[("Approved", 0)]);
    assert_eq!(signing_delay(&approved, now()), None);
    let created = crate::time::api_time(Timestamp::now());
    approved.meta_mut().creation_timestamp = Some(created);
    let Step::Sign(checked) = next_step(&approved) else { panic!("the request is approved") };
    let Some(StepOutcome::Signed(pem)) = controller.sign(&checked, &approved).await else { panic!("signing failed") };
    assert!(tls::Identity::new(pem, String::new()).validity().unwrap().issued.as_second() > created.seconds);
}

/// Earlier builds stored such requests.
#[test]
fn an_approved_request_of_two_blocks_is_not_signed() {
    let mut approved = request(USER, "jane", &[("Approved", 5)]);
    let field = &mut approved.spec.as_mut().unwrap().request;
    *field = [b" ".as_slice(), include_bytes!("../../testdata/kubelet-client.csr"), field.as_slice()].concat();
    let why = "must be one PEM block, not 2: send only the certificate request";
    assert_eq!(next_step(&approved), Step::Fail(why.to_owned()));
}

#[test]
fn old_requests_are_deleted() {
    let is_deleted =
        |request: &CertificateSigningRequest| matches!(planned(request, None).as_slice(), [Action::Delete(_)]);
    let of_age = |age| {
        let mut request = request(USER, "jane", &[]);
        request.meta_mut().creation_timestamp = Some(ago(age));
        request
    };
    let (hour, day) = (3600, 24 * 3600);
    assert!(!is_deleted(&of_age(day - 1)) && is_deleted(&of_age(day)));
    for (kind, kept) in [("Denied", hour), ("Failed", hour), ("Approved", day)] {
        assert!(!is_deleted(&request(USER, "jane", &[(kind, kept - 1)])), "{kind}");
        assert!(is_deleted(&request(USER, "jane", &[(kind, kept)])), "{kind}");
    }
    let issued = |age| {
        let mut request = request(USER, "jane", &[("Approved", age)]);
        request.status.as_mut().unwrap().certificate = b"PEM".to_vec();
        request
    };
    assert!(!is_deleted(&issued(hour - 1)) && is_deleted(&issued(hour)));
}

#[test]
fn a_review_tells_everything_about_the_user() {
    let mut spec = request(KUBELET, "system:node:w1", &[]).spec.unwrap();
    (spec.uid, spec.extra) = ("u1".into(), [("k".to_owned(), Extra { items: vec!["v".into()] })].into());
    let Step::Approve(approvals) = next_step(&request(KUBELET, "system:node:w1", &[])) else { panic!("approval") };
    let review = access_review(&spec, approvals[0]).spec.unwrap();
    assert_eq!((review.user.as_str(), review.uid.as_str()), ("system:node:w1", "u1"));
    assert_eq!((review.groups, &review.extra["k"].items), (spec.groups, &vec!["v".to_owned()]));
    assert_eq!(review.resource_attributes.unwrap().subresource, "selfnodeclient");
}

proptest! {
    #[test]
    fn requests_settle(
        signer in "kubernetes.io/kube-apiserver-client(-kubelet)?|kubernetes.io/kubelet-serving|example.com/s",
        user in "system:node:w[12]|jane",
        conditions in prop::collection::btree_map("Approved|Denied|Failed|Other", 0..90_000_i64, 0..3),
        may_be_approved: bool,
        can_sign: bool,
    ) {
        let conditions: Vec<(&str, i64)> = conditions.iter().map(|(kind, age)| (kind.as_str(), *age)).collect();
        let mut fake_objects = FakeObjects::default().with([request(&signer, &user, &conditions)]);
        let observed = |fake_objects: &FakeObjects| {
            let Some(request) = fake_objects.get::<CertificateSigningRequest>("r") else { return Vec::new() };
            let answer = match next_step(&request) {
                Step::Approve(approvals) if may_be_approved => Some(StepOutcome::Allowed(approvals[0])),
                Step::Sign(_) if can_sign => Some(StepOutcome::Signed("PEM".into())),
                _ => None,
            };
            plan(&Snapshot { request, answer, now: now() })
        };
        settles(&mut fake_objects, 3, observed, &[acting::<CertificateSigningRequest>]);
    }
}
