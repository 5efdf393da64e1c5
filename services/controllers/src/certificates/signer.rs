//! The signers that Kubernetes has built in: which requests they accept. Pure.

use std::collections::BTreeSet;

use objects::signer;
use process_runtime::{
    grpc::SYSTEM_MASTERS,
    tls::{AlternativeName, CertificateRequest},
};

const NODES: &str = "system:nodes";
const NODE_USER: &str = "system:node:";
const CLIENT_AUTH: &str = "client auth";
const SERVER_AUTH: &str = "server auth";
const DIGITAL_SIGNATURE: &str = "digital signature";
/// Only RSA keys are used for it.
const KEY_ENCIPHERMENT: &str = "key encipherment";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signer {
    /// Users of the API.
    ApiServerClient,
    /// Kubelets as users of the API.
    KubeletClient,
    /// Kubelets as servers.
    KubeletServing,
    /// Anything: requests from before signers had names.
    LegacyUnknown,
}

/// A kind of subjectAltName.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameKind {
    Dns,
    Email,
    Ip,
    Uri,
}

/// What a request asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    pub common_names: Vec<String>,
    pub organizations: Vec<String>,
    pub names: BTreeSet<NameKind>,
}

impl Subject {
    pub fn of(request: &CertificateRequest) -> Self {
        Self {
            common_names: request.common_names().to_vec(),
            organizations: request.organizations().to_vec(),
            names: request.names().iter().map(kind_of).collect(),
        }
    }

    /// The user that a client certificate with this subject would be.
    pub fn user(&self) -> Option<&str> {
        match self.common_names.as_slice() {
            [only] => Some(only),
            _ => None,
        }
    }
}

fn kind_of(name: &AlternativeName) -> NameKind {
    match name {
        AlternativeName::Dns(_) => NameKind::Dns,
        AlternativeName::Email(_) => NameKind::Email,
        AlternativeName::Ip(_) => NameKind::Ip,
        AlternativeName::Uri(_) => NameKind::Uri,
    }
}

impl Signer {
    /// The built-in signer with this name.
    pub fn of(name: &str) -> Option<Self> {
        match name {
            signer::APISERVER_CLIENT => Some(Self::ApiServerClient),
            signer::KUBELET_CLIENT => Some(Self::KubeletClient),
            signer::KUBELET_SERVING => Some(Self::KubeletServing),
            signer::LEGACY_UNKNOWN => Some(Self::LegacyUnknown),
            _ => None,
        }
    }

    /// # Errors
    /// Why this signer does not sign such a request.
    pub(crate) fn check(self, subject: &Subject, usages: &[String]) -> Result<(), String> {
        match self {
            Self::LegacyUnknown => Ok(()),
            // kubectl shows the approver the last common name, and the API would take the first.
            Self::ApiServerClient if subject.common_names.len() > 1 => {
                Err("subject has multiple common names: specify only one".to_owned())
            }
            Self::ApiServerClient if subject.organizations.iter().any(|group| group == SYSTEM_MASTERS) => {
                Err(format!("subject organization {SYSTEM_MASTERS} is not allowed"))
            }
            Self::ApiServerClient => check_client_usages(usages),
            Self::KubeletClient => {
                check_organization(subject)?;
                let forbidden =
                    [(NameKind::Dns, "DNS"), (NameKind::Email, "Email"), (NameKind::Ip, "IP"), (NameKind::Uri, "URI")];
                check_names(subject, &forbidden)?;
                check_kubelet_usages(usages, CLIENT_AUTH)?;
                check_common_name(subject)
            }
            Self::KubeletServing => {
                check_organization(subject)?;
                if !subject.names.contains(&NameKind::Dns) && !subject.names.contains(&NameKind::Ip) {
                    return Err("DNS or IP subjectAltName is required".to_owned());
                }
                check_names(subject, &[(NameKind::Email, "Email"), (NameKind::Uri, "URI")])?;
                check_kubelet_usages(usages, SERVER_AUTH)?;
                check_common_name(subject)
            }
        }
    }
}

fn check_organization(subject: &Subject) -> Result<(), String> {
    if subject.organizations == [NODES] { Ok(()) } else { Err(format!("subject organization is not {NODES}")) }
}

fn check_common_name(subject: &Subject) -> Result<(), String> {
    let is_node = subject.user().is_some_and(|user| user.starts_with(NODE_USER));
    if is_node { Ok(()) } else { Err(format!("subject common name does not begin with {NODE_USER}")) }
}

fn check_names(subject: &Subject, forbidden: &[(NameKind, &str)]) -> Result<(), String> {
    match forbidden.iter().find(|(kind, _)| subject.names.contains(kind)) {
        Some((_, name)) => Err(format!("{name} subjectAltNames are not allowed")),
        None => Ok(()),
    }
}

fn check_kubelet_usages(usages: &[String], purpose: &str) -> Result<(), String> {
    let mut given: BTreeSet<&str> = usages.iter().map(String::as_str).collect();
    given.remove(KEY_ENCIPHERMENT);
    if given == BTreeSet::from([DIGITAL_SIGNATURE, purpose]) {
        return Ok(());
    }
    let mut wanted = [DIGITAL_SIGNATURE, KEY_ENCIPHERMENT, purpose];
    wanted.sort_unstable();
    Err(format!("usages did not match [{}]", wanted.join(" ")))
}

fn check_client_usages(usages: &[String]) -> Result<(), String> {
    let known = [CLIENT_AUTH, DIGITAL_SIGNATURE, KEY_ENCIPHERMENT];
    if let Some(other) = usages.iter().find(|usage| !known.contains(&usage.as_str())) {
        return Err(format!("invalid usage for client certificate: {other}"));
    }
    if usages.iter().any(|usage| usage == CLIENT_AUTH) {
        return Ok(());
    }
    Err(format!("missing required usage for client certificate: {CLIENT_AUTH}"))
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::STANDARD};
    use expect_test::expect;
    use process_runtime::tls::{Ca, PeerCertificate};

    use super::*;

    fn node() -> Subject {
        Subject {
            common_names: vec!["system:node:w1".into()],
            organizations: vec![NODES.into()],
            names: BTreeSet::new(),
        }
    }

    fn texts(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|&text| text.to_owned()).collect()
    }

    #[test]
    fn a_request_is_read_with_all_its_groups_and_names() {
        let read = |pem: &[u8]| Subject::of(&CertificateRequest::parse(pem).unwrap());
        assert_eq!(read(include_bytes!("../../testdata/kubelet-client.csr")), node());
        let names = BTreeSet::from([NameKind::Dns, NameKind::Ip]);
        assert_eq!(read(include_bytes!("../../testdata/kubelet-serving.csr")), Subject { names, ..node() });
        let user = read(include_bytes!("../../testdata/user.csr"));
        assert_eq!(user.user(), Some("jane"));
        assert_eq!(user.organizations, texts(&["developers", "testers"]));
    }

    /// Whether a text is a request. If so, its certificate has the subject that was read.
    fn is_signed_as_read(authority: &Ca, pem: &[u8]) -> bool {
        let Ok(request) = CertificateRequest::parse(pem) else { return false };
        let signed = authority.sign(&request, &texts(&[CLIENT_AUTH]), std::time::Duration::from_secs(600)).unwrap();
        let user = PeerCertificate::from_pem(&signed).unwrap().subject().unwrap();
        assert_eq!(Some(user.common_name.as_str()), request.user());
        assert_eq!(user.organizations, request.organizations());
        true
    }

    #[test]
    fn damaged_requests_are_signed_as_they_are_read_or_refused() {
        let authority = Ca::create("test").unwrap();
        let samples = [include_str!("../../testdata/kubelet-serving.csr"), include_str!("../../testdata/user.csr")];
        let words = ["-----", "-----BEGIN ", "-----END ", "\n", "\r\n", " ", "=", "a: b\n\n", samples[0]];
        fuzzing::fuzz(&samples.map(str::as_bytes), &words, |pem| is_signed_as_read(&authority, pem));

        // Damaged base64 is mostly refused as such: here the DER is damaged before it is encoded.
        let content = |pem: &str| pem.lines().filter(|line| !line.starts_with('-')).collect::<String>();
        let contents = samples.map(|pem| STANDARD.decode(content(pem)).unwrap());
        fuzzing::fuzz(&contents, &["0\0", "1\0", "\u{5}\0", "\u{6}\u{3}U\u{4}\u{3}"], |der| {
            let text = STANDARD.encode(der);
            let pem = format!("-----BEGIN CERTIFICATE REQUEST-----\n{text}\n-----END CERTIFICATE REQUEST-----\n");
            is_signed_as_read(&authority, pem.as_bytes())
        });
    }

    #[test]
    fn each_signer_has_its_rules() {
        let (client, serving) = (["client auth", "digital signature"], ["digital signature", "server auth"]);
        let with = |names: &[NameKind]| Subject { names: names.iter().copied().collect(), ..node() };
        let other = |name: &str| Subject { common_names: texts(&[name]), ..node() };
        let twice = Subject { common_names: texts(&["system:node:w1", "admin"]), ..node() };
        let grouped = Subject { organizations: texts(&[NODES, "system:masters"]), ..node() };
        let cases: &[(&str, Subject, &[&str])] = &[
            ("kube-apiserver-client", other("jane"), &["client auth", "key encipherment"]),
            ("kube-apiserver-client", other("jane"), &["client auth", "server auth"]),
            ("kube-apiserver-client", other("jane"), &["digital signature"]),
            ("kube-apiserver-client", twice.clone(), &client),
            ("kube-apiserver-client", grouped.clone(), &client),
            ("kube-apiserver-client-kubelet", node(), &client),
            ("kube-apiserver-client-kubelet", node(), &["client auth"]),
            ("kube-apiserver-client-kubelet", grouped, &client),
            ("kube-apiserver-client-kubelet", other("jane"), &client),
            ("kube-apiserver-client-kubelet", twice, &client),
            ("kube-apiserver-client-kubelet", with(&[NameKind::Ip]), &client),
            ("kubelet-serving", with(&[NameKind::Dns]), &serving),
            ("kubelet-serving", node(), &serving),
            ("kubelet-serving", with(&[NameKind::Dns, NameKind::Uri]), &serving),
            ("kubelet-serving", with(&[NameKind::Ip]), &client),
            ("legacy-unknown", other("anything"), &["cert sign"]),
        ];
        let told: String = cases
            .iter()
            .map(|(name, subject, usages)| {
                let signer = Signer::of(&format!("kubernetes.io/{name}")).unwrap();
                let answer = signer.check(subject, &texts(usages)).err().unwrap_or_else(|| "signs".to_owned());
                format!("{name}: {answer}\n")
            })
            .collect();
        expect![[r#"
            kube-apiserver-client: signs
            kube-apiserver-client: invalid usage for client certificate: server auth
            kube-apiserver-client: missing required usage for client certificate: client auth
            kube-apiserver-client: subject has multiple common names: specify only one
            kube-apiserver-client: subject organization system:masters is not allowed
            kube-apiserver-client-kubelet: signs
            kube-apiserver-client-kubelet: usages did not match [client auth digital signature key encipherment]
            kube-apiserver-client-kubelet: subject organization is not system:nodes
            kube-apiserver-client-kubelet: subject common name does not begin with system:node:
            kube-apiserver-client-kubelet: subject common name does not begin with system:node:
            kube-apiserver-client-kubelet: IP subjectAltNames are not allowed
            kubelet-serving: signs
            kubelet-serving: DNS or IP subjectAltName is required
            kubelet-serving: URI subjectAltNames are not allowed
            kubelet-serving: usages did not match [digital signature key encipherment server auth]
            legacy-unknown: signs
        "#]]
        .assert_eq(&told);
        assert_eq!(Signer::of("example.com/signer"), None);
    }
}
