//! `stay notify`: configures the webhook to which masters report problems.

use std::{collections::BTreeMap, path::PathBuf};

use anyhow::{Context as _, anyhow};
use diagnosis::history::local_time;
use proto::forestay::cluster::v1::{
    ConfigureNotificationsRequest, GetNotificationStatusRequest, NotificationStatus, SendTestNotificationRequest,
    notifications_client::NotificationsClient,
};
use tonic::{Code, Response, Status};

use crate::{
    output::{Streams, columns},
    session::Session,
};

/// Send the problems that `doctor` and `why` find to a webhook, Slack or ntfy
#[derive(Debug, clap::Args)]
pub struct Notify {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Enable notifications, replacing all earlier settings
    Set(Box<Webhook>),
    /// Send a test message from a master
    Test,
    /// Show the receiver and the open problems. Exits with code 1 if notifications are failing
    Status,
    /// Disable notifications, and delete their settings
    Disable,
}

#[derive(Debug, clap::Args)]
struct Webhook {
    /// Webhook URL, or - to read it from standard input
    url: String,
    /// Message format [default: slack for hooks.slack.com, ntfy for ntfy.sh, otherwise json]
    #[arg(long, value_parser = ["json", "slack", "ntfy"])]
    format: Option<String>,
    /// Name of this cluster in messages [default: Forestay]
    #[arg(long, value_name = "NAME")]
    cluster_name: Option<String>,
    /// Lowest severity to report [default: warning]
    #[arg(long, value_parser = ["warning", "error"])]
    severity: Option<String>,
    /// Time between checks [default: 1m]
    #[arg(long, value_name = "SPAN")]
    interval: Option<String>,
    /// URL to request after every check, so that an external monitor notices if the cluster is down
    #[arg(long, value_name = "URL")]
    heartbeat_url: Option<String>,
    /// Quote container logs, termination messages and probe output, which can contain secrets
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    include_logs: bool,
    /// File with a bearer token for the webhook
    #[arg(long, value_name = "PATH")]
    webhook_token_file: Option<PathBuf>,
    /// File with additional CA certificates for the webhook
    #[arg(long, value_name = "PATH")]
    webhook_ca_file: Option<PathBuf>,
}

impl Notify {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let mut master = NotificationsClient::new(session.channel()?.clone());
        match self.action {
            Action::Set(webhook) => {
                let request = ConfigureNotificationsRequest { settings: webhook.into_settings()? };
                let NotificationStatus { receiver, format, .. } = checked(master.configure(request).await)?;
                writeln!(
                    streams.out,
                    "Problems will be reported to {receiver} in {format} format. To verify, run: stay notify test"
                )?;
            }
            Action::Test => {
                let status = checked(master.send_test(SendTestNotificationRequest {}).await)?;
                writeln!(streams.out, "{} accepted the test message.", status.receiver)?;
            }
            Action::Status => {
                return print(checked(master.get_status(GetNotificationStatusRequest {}).await)?, streams);
            }
            Action::Disable => {
                checked(master.configure(ConfigureNotificationsRequest::default()).await)?;
                writeln!(streams.out, "Notifications are disabled.")?;
            }
        }
        Ok(0)
    }
}

impl Webhook {
    fn into_settings(self) -> anyhow::Result<BTreeMap<String, String>> {
        let read =
            |path: PathBuf| std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()));
        let url = match self.url.as_str() {
            "-" => std::io::stdin().lines().next().context("no URL was provided on standard input")??,
            _ => self.url,
        };
        let settings = [
            ("url", Some(url)),
            ("format", self.format),
            ("cluster", self.cluster_name),
            ("severity", self.severity),
            ("interval", self.interval),
            ("heartbeat-url", self.heartbeat_url),
            // Masters of 0.4 reject the key, so the default is not stored.
            ("include-logs", self.include_logs.then(|| "true".to_owned())),
            ("token", self.webhook_token_file.map(read).transpose()?),
            ("ca.crt", self.webhook_ca_file.map(read).transpose()?),
        ];
        Ok(settings.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect())
    }
}

fn checked(response: Result<Response<NotificationStatus>, Status>) -> anyhow::Result<NotificationStatus> {
    response.map(Response::into_inner).map_err(|status| match status.code() {
        Code::Unimplemented => anyhow!("notifications require masters that run Forestay 0.4 or later"),
        Code::FailedPrecondition | Code::InvalidArgument => anyhow!("{}", status.message()),
        _ => api_client::Error::from(status).into(),
    })
}

fn print(status: NotificationStatus, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
    let NotificationStatus { receiver, format, error, last_delivery_seconds, mut problems } = status;
    let time = |seconds: i64| if seconds == 0 { "none".to_owned() } else { local_time(seconds.saturating_mul(1000)) };
    if receiver.is_empty() {
        writeln!(streams.out, "Notifications are disabled. To enable them, run: stay notify set URL")?;
    } else {
        writeln!(streams.out, "Receiver: {receiver} ({format})\nLast notification: {}", time(last_delivery_seconds))?;
    }
    if !error.is_empty() {
        writeln!(streams.out, "Error: {error}")?;
    }
    if !problems.is_empty() {
        problems.sort_by_key(|problem| problem.since_seconds);
        let mut rows = vec![["SINCE", "SUBJECT", "CAUSE"].map(str::to_owned).to_vec()];
        rows.extend(problems.into_iter().map(|open| vec![time(open.since_seconds), open.subject, open.cause]));
        writeln!(streams.out)?;
        columns::print(streams.out, &rows)?;
    }
    Ok((!error.is_empty()).into())
}
