//! Error messages, in kubectl's wording, so that scripts can match them.

use std::{fmt, io};

use api_client::{Error, denied_by::DeniedBy, error::ConnectionFailure};

use crate::output::Streams;

/// Failures of single objects: reported at once, while the command continues with the others.
#[derive(Default)]
pub struct Failures {
    count: usize,
}

/// The failure has been printed; only the exit code is left.
#[derive(Debug)]
struct AlreadyReported;

impl Failures {
    /// Prints a failure, after flushing standard output to keep the order.
    pub fn report(&mut self, streams: &mut Streams<'_>, error: &anyhow::Error) -> io::Result<()> {
        self.count += 1;
        streams.out.flush()?;
        writeln!(streams.err, "{}", describe(error))
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// # Errors
    /// If any failure was reported.
    pub fn into_result(self) -> anyhow::Result<()> {
        if self.is_empty() { Ok(()) } else { Err(anyhow::Error::new(AlreadyReported)) }
    }
}

impl fmt::Display for AlreadyReported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("failed")
    }
}

impl std::error::Error for AlreadyReported {}

/// Whether the error has been printed already.
pub fn is_reported(error: &anyhow::Error) -> bool {
    error.is::<AlreadyReported>()
}

/// Whether the reader of a pipe went away (`stay get pods | head`): no failure.
pub fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error
        .chain()
        .any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == io::ErrorKind::BrokenPipe))
}

/// `Error from server (NotFound): pods "x" not found`, or `error: ...` for local errors.
pub fn describe(error: &anyhow::Error) -> String {
    let Some(refusal) = error.chain().find_map(|cause| cause.downcast_ref::<Error>()) else {
        return format!("error: {error:#}");
    };
    // Context added by the caller: `error when creating "web.yaml"`.
    let context: String = error
        .chain()
        .take_while(|cause| cause.downcast_ref::<Error>().is_none())
        .map(|cause| format!("{cause}: "))
        .collect();
    of_server(refusal, &context)
}

/// As [`describe`], for an error of the API server.
pub fn of_server(error: &Error, context: &str) -> String {
    let status = error.status();
    match error.connection_failure() {
        Some(ConnectionFailure::Refused { server }) => {
            format!("The connection to the server {server} was refused - did you specify the right host or port?")
        }
        Some(ConnectionFailure::Other) => {
            format!("Unable to connect to the server: {}", status.message.trim_end_matches(": transport error"))
        }
        _ if status.reason == "Invalid" => invalid(error, context),
        // literal: the reason of a Status
        _ if status.reason.is_empty() || status.reason == "Unknown" => {
            format!("Error from server: {context}{}", status.message)
        }
        _ => format!("Error from server ({}): {context}{}", status.reason, status.message),
    }
}

/// `The Pod "x" is invalid: spec.containers: Required value`, one line per cause where there are several.
fn invalid(error: &Error, context: &str) -> String {
    let status = error.status();
    let Some(details) = &status.details else {
        return format!("The request is invalid: {context}{}", status.message);
    };
    let subject = if details.kind.is_empty() && details.name.is_empty() {
        "The request is invalid".to_owned()
    } else {
        format!("The {} {:?} is invalid", details.kind, details.name)
    };
    let mut causes: Vec<String> = Vec::new();
    for cause in details.causes.iter().filter(|cause| cause.reason != DeniedBy::CAUSE) {
        let text =
            if cause.field.is_empty() { cause.message.clone() } else { format!("{}: {}", cause.field, cause.message) };
        if !causes.contains(&text) {
            causes.push(text);
        }
    }
    match &causes[..] {
        [] if details.kind.is_empty() => format!("{subject}: {context}{}", status.message),
        [] => format!("{subject}: {}", status.message),
        [cause] => format!("{subject}: {cause}"),
        causes => format!("{subject}: \n* {}", causes.join("\n* ")),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use api_client::error::failure;
    use expect_test::expect;
    use proto::k8s::meta::v1::{Status, StatusCause, StatusDetails};

    use super::*;
    use crate::output::escaping::Escaping;
    use crate::verb::fixture::OutputBuffer;

    fn text(status: Status) -> String {
        describe(&anyhow::Error::from(Error::from_status(status)))
    }

    #[test]
    fn a_refusal_names_its_reason() {
        expect![[r#"Error from server (NotFound): pods "x" not found"#]].assert_eq(&text(failure(
            404,
            "NotFound",
            r#"pods "x" not found"#,
        )));
    }

    #[test]
    fn what_was_being_done_stands_before_the_message() {
        let error =
            anyhow::Error::from(Error::from_status(failure(409, "AlreadyExists", r#"services "web" already exists"#)))
                .context(r#"error when creating "web.yaml""#);
        expect![[
            r#"Error from server (AlreadyExists): error when creating "web.yaml": services "web" already exists"#
        ]]
        .assert_eq(&describe(&error));
    }

    #[test]
    fn an_invalid_object_lists_its_causes() {
        let cause =
            |field: &str| StatusCause { field: field.into(), message: "Required value".into(), ..Default::default() };
        let details = |causes| StatusDetails { kind: "Pod".into(), name: "x".into(), causes, ..Default::default() };
        let status = |causes| Status { details: Some(details(causes)), ..failure(422, "Invalid", "all of it") };
        expect![[r#"The Pod "x" is invalid: spec.containers: Required value"#]]
            .assert_eq(&text(status(vec![cause("spec.containers")])));
        expect![[r#"
            The Pod "x" is invalid: 
            * spec.containers: Required value
            * metadata.name: Required value"#]]
        .assert_eq(&text(status(vec![cause("spec.containers"), cause("metadata.name")])));
    }

    /// A terminal shows both streams, and output is buffered.
    #[test]
    fn a_failure_stands_behind_what_was_done_before_it() {
        let output = OutputBuffer::default();
        let (mut out, mut err) = (io::BufWriter::new(output.clone()), output.clone());
        writeln!(out, "pod/a created").unwrap();
        Failures::default()
            .report(
                &mut Streams { out: &mut Escaping(&mut out), err: &mut Escaping(&mut err) },
                &anyhow::anyhow!("no b"),
            )
            .unwrap();
        assert_eq!(output.text(), "pod/a created\nerror: no b\n");
    }

    #[test]
    fn what_fails_here_is_an_error() {
        expect!["error: read kubeconfig: no such file"]
            .assert_eq(&describe(&anyhow::anyhow!("no such file").context("read kubeconfig")));
    }

    #[tokio::test]
    async fn a_server_that_does_not_answer_is_told_from_one_that_is_busy() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let server = socket.local_addr().unwrap();
        let ca_pem = process_runtime::tls::Ca::create("test").unwrap().cert_pem().to_owned();
        let tls = process_runtime::tls::ClientTls { ca_pem, identity: None };
        let call = async || {
            let channel = process_runtime::tls::channel(&[format!("https://{server}")], &tls).unwrap();
            describe(&api_client::Client::from_channel(channel).version().await.unwrap_err().into())
        };
        assert_eq!(
            call().await,
            format!("The connection to the server {server} was refused - did you specify the right host or port?")
        );

        let listener = socket.listen(8).unwrap();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        let closed = call().await;
        assert!(closed.starts_with(&format!("Unable to connect to the server: connect to {server}: ")), "{closed}");
        assert!(!closed.contains("transport error"), "{closed}");

        expect!["Error from server (ServiceUnavailable): no leader"].assert_eq(&text(failure(
            503,
            "ServiceUnavailable",
            "no leader",
        )));
    }
}
