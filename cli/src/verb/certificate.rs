//! `stay certificate approve` and `deny`: decides on CertificateSigningRequests.

use anyhow::{Context as _, bail};
use api_client::{Error, Target};
use objects::condition;
use proto::{
    Object,
    k8s::certificates::v1::{CertificateSigningRequest, CertificateSigningRequestCondition},
};

use crate::{
    failure::Failures,
    flags::{DryRun, Filenames},
    output::{PrintFlags, ResourceObject, ResultPrinter, Streams},
    selection::Selection,
    session::{Session, write_options},
};

/// Tries, if somebody else changes the request at the same time.
const ATTEMPTS: usize = 10;

/// Approve or deny certificate signing requests. Example: `stay certificate approve jane`
#[derive(Debug, clap::Args)]
pub struct Certificate {
    #[command(subcommand)]
    pub action: Action,
}

#[derive(Debug, clap::Subcommand)]
pub enum Action {
    /// Approve the certificate request, allowing the certificate's holder to authenticate as the requested user
    Approve(Requests),
    /// Deny the certificate request
    Deny(Requests),
}

/// The requests of a command.
#[derive(Debug, clap::Args)]
pub struct Requests {
    /// Names of the CertificateSigningRequests
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    #[command(flatten)]
    pub files: Filenames,
    /// Write the decision again, even if it is already recorded
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub force: bool,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

/// A condition that decides on a request, and what is printed then.
struct Decision {
    condition: &'static str,
    reason: &'static str,
    done: &'static str,
    verb: &'static str,
}

const APPROVAL: Decision = Decision {
    condition: condition::APPROVED,
    reason: "StayApprove",
    done: "approved",
    verb: "stay certificate approve",
};
const DENIAL: Decision =
    Decision { condition: condition::DENIED, reason: "StayDeny", done: "denied", verb: "stay certificate deny" };

impl Certificate {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (requests, decision) = match self.action {
            Action::Approve(requests) => (requests, APPROVAL),
            Action::Deny(requests) => (requests, DENIAL),
        };
        if requests.names.is_empty() && requests.files.is_empty() {
            bail!("one or more CSRs must be specified as <name> or -f <filename>");
        }
        let names = requests.names.iter().map(|name| name.split_once('/').map_or(name.as_str(), |(_, name)| name));
        let mut words: Vec<String> = names.map(str::to_owned).collect();
        if !words.is_empty() {
            words.insert(0, "certificatesigningrequests".to_owned());
        }
        let selection = Selection { words, files: requests.files.clone(), ..Selection::default() };
        let mut failures = Failures::default();
        let mut printer = ResultPrinter::new(&requests.print_flags, DryRun::None);
        for request in selection.references(session, streams).await? {
            match decision.write(session, &request.target, requests.force).await {
                Ok(object) => printer.print(streams, &ResourceObject { info: request.info, object }, decision.done)?,
                Err(error) => failures.report(streams, &error)?,
            }
        }
        failures.into_result()
    }
}

impl Decision {
    async fn write(&self, session: &Session, target: &Target, force: bool) -> anyhow::Result<Object> {
        let approval = Target { subresource: "approval".to_owned(), ..target.clone() };
        for _ in 0..ATTEMPTS {
            let stored = session.get(target.clone()).await?;
            let mut request: CertificateSigningRequest =
                stored.decode_as().context("cannot read the certificate signing request")?;
            if !self.apply(&mut request) && !force {
                return Ok(stored);
            }
            let options = write_options(DryRun::None, "stay");
            match session.update(approval.clone(), Object::of(&request), options).await {
                Err(error) if error.downcast_ref::<Error>().is_some_and(Error::is_conflict) => {}
                written => return written,
            }
        }
        bail!("the certificate signing request is being modified concurrently: try again")
    }

    /// Adds the condition; false if the request has it. The server dates it.
    fn apply(&self, request: &mut CertificateSigningRequest) -> bool {
        let conditions = &mut request.status.get_or_insert_default().conditions;
        if conditions.iter().any(|condition| condition.r#type == self.condition) {
            return false;
        }
        conditions.push(CertificateSigningRequestCondition {
            r#type: self.condition.to_owned(),
            status: condition::TRUE.to_owned(),
            reason: self.reason.to_owned(),
            message: format!("This CSR was {} by {}.", self.done, self.verb),
            ..CertificateSigningRequestCondition::default()
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::certificates::v1::CertificateSigningRequest;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn requests_are_approved_and_denied_by_name() {
        let fixture = Fixture::new().await;
        let request = |name| {
            format!(
                "apiVersion: certificates.k8s.io/v1\nkind: CertificateSigningRequest\nmetadata: {{name: {name}}}\n\
                 spec: {{request: eA==, signerName: example.com/s, usages: [client auth]}}\n"
            )
        };
        fixture.create(&request("jane")).await;
        fixture.create(&request("eve")).await;
        fixture
            .check("certificate approve jane", expect!["certificatesigningrequest.certificates.k8s.io/jane approved\n"])
            .await;
        fixture
            .check("certificate deny csr/eve", expect!["certificatesigningrequest.certificates.k8s.io/eve denied\n"])
            .await;
        let decisions = ["jane", "eve"].map(|name| {
            let request = fixture.fake.get::<CertificateSigningRequest>("", name).unwrap();
            request.status.unwrap().conditions.into_iter().map(|condition| condition.reason).collect::<Vec<_>>()
        });
        assert_eq!(decisions, [["StayApprove"], ["StayDeny"]]);
        fixture
            .check(
                "certificate approve",
                expect![[r#"
                    stderr: error: one or more CSRs must be specified as <name> or -f <filename>
                    exit code 1
                "#]],
            )
            .await;
    }
}
