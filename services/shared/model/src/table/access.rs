//! Who may do what: role bindings, and requests for certificates.

use objects::condition;
use prost::Message;
use proto::{
    Kind,
    k8s::{
        certificates::v1::CertificateSigningRequest,
        meta::v1::ObjectMeta,
        rbac::v1::{ClusterRoleBinding, RoleBinding, RoleRef, Subject},
    },
};

use super::{AGE, Column, NAME, Printer, Row, age, or, span, text};

const BINDING_COLUMNS: &[Column] = &[
    NAME,
    Column::text("Role", "The role that is granted."),
    AGE,
    Column::text("Users", "The users who are granted the role.").wide(),
    Column::text("Groups", "The groups that are granted the role.").wide(),
    Column::text("ServiceAccounts", "The service accounts that are granted the role.").wide(),
];

pub static ROLE_BINDINGS: Printer = printer!(BINDING_COLUMNS, RoleBinding, |binding: &RoleBinding, now| {
    row(binding.meta(), binding.role_ref.as_ref(), &binding.subjects, now)
});

pub static CLUSTER_ROLE_BINDINGS: Printer =
    printer!(BINDING_COLUMNS, ClusterRoleBinding, |binding: &ClusterRoleBinding, now| {
        row(binding.meta(), binding.role_ref.as_ref(), &binding.subjects, now)
    });

fn row(meta: &ObjectMeta, role: Option<&RoleRef>, subjects: &[Subject], now: i64) -> Row {
    let role = role.cloned().unwrap_or_default();
    let names = |kind: &str| {
        let named = subjects.iter().filter(|subject| subject.kind == kind).map(|subject| match kind {
            "ServiceAccount" => format!("{}/{}", subject.namespace, subject.name),
            _ => subject.name.clone(),
        });
        named.collect::<Vec<_>>().join(", ")
    };
    Row::of([
        text(&meta.name),
        format!("{}/{}", role.kind, role.name).into(),
        age(meta.creation_timestamp.as_ref(), now).into(),
        names("User").into(),
        names("Group").into(),
        names("ServiceAccount").into(),
    ])
}

pub static CERTIFICATE_REQUESTS: Printer = printer!(
    &[
        NAME,
        AGE,
        Column::text("SignerName", "The requested signer."),
        Column::text("Requestor", "The user who requested the certificate."),
        Column::text("RequestedDuration", "The requested validity period of the certificate."),
        Column::text("Condition", "Whether the request was approved, denied or issued."),
    ],
    CertificateSigningRequest,
    |request: &CertificateSigningRequest, now| {
        let spec = request.spec.clone().unwrap_or_default();
        let duration = spec.expiration_seconds.map(|seconds| span(i64::from(seconds)));
        Row::of([
            text(&request.meta().name),
            age(request.meta().creation_timestamp.as_ref(), now).into(),
            text(or(&spec.signer_name, "<none>")),
            text(&spec.username),
            duration.unwrap_or_else(|| "<none>".to_owned()).into(),
            state(request).into(),
        ])
    }
);

/// `Pending`, or what was decided and done: `Approved,Issued`.
pub fn state(request: &CertificateSigningRequest) -> String {
    let status = request.status.clone().unwrap_or_default();
    let has = |kind: &str| status.conditions.iter().any(|condition| condition.r#type == kind);
    let mut words = vec![match () {
        () if has(condition::DENIED) => condition::DENIED,
        () if has(condition::APPROVED) => condition::APPROVED,
        // literal: only shown
        () => "Pending",
    }];
    if has(condition::FAILED) {
        words.push(condition::FAILED);
    }
    if !status.certificate.is_empty() {
        words.push(condition::ISSUED);
    }
    words.join(",")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::super::show::rows;

    #[test]
    fn a_binding_shows_its_role_and_subjects() {
        rows(
            "
            apiVersion: rbac.authorization.k8s.io/v1
            kind: RoleBinding
            metadata: {name: admins}
            roleRef: {kind: ClusterRole, name: admin}
            subjects:
            - {kind: User, name: jane}
            - {kind: User, name: joe}
            - {kind: Group, name: ops}
            - {kind: ServiceAccount, namespace: ci, name: deployer}
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: Role
            metadata: {name: reader, creationTimestamp: '2026-01-02T03:04:05Z'}
            ",
            &expect![[r#"
                Name             admins
                Role             ClusterRole/admin
                Age              <unknown>
                Users            jane, joe
                Groups           ops
                ServiceAccounts  ci/deployer
                ---
                Name        reader
                Created At  2026-01-02T03:04:05Z
            "#]],
        );
    }

    #[test]
    fn a_request_for_a_certificate_shows_what_was_decided() {
        rows(
            "
            apiVersion: certificates.k8s.io/v1
            kind: CertificateSigningRequest
            metadata: {name: jane}
            spec: {signerName: kubernetes.io/kube-apiserver-client, username: jane, expirationSeconds: 86400}
            ---
            apiVersion: certificates.k8s.io/v1
            kind: CertificateSigningRequest
            metadata: {name: joe}
            status: {certificate: eA==, conditions: [{type: Approved, status: 'True'}]}
            ",
            &expect![[r#"
                Name               jane
                Age                <unknown>
                SignerName         kubernetes.io/kube-apiserver-client
                Requestor          jane
                RequestedDuration  24h
                Condition          Pending
                ---
                Name               joe
                Age                <unknown>
                SignerName         <none>
                Requestor          
                RequestedDuration  <none>
                Condition          Approved,Issued
            "#]],
        );
    }
}
