//! `stay auth`: who one is, what one may do, and roles from files.

use anyhow::{Context as _, bail};
use proto::{
    Kind as _, Object,
    k8s::{
        authentication::v1::SelfSubjectReview,
        authorization::v1::{
            NonResourceAttributes, ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
            SelfSubjectRulesReview, SelfSubjectRulesReviewSpec,
        },
        rbac::v1::PolicyRule,
    },
};

use crate::{
    flags::DryRun,
    output::{self, Format, ResourceObject, Streams, columns},
    resource,
    session::{Session, write_options},
};
use reconcile::Reconcile;

mod reconcile;

/// Check permissions. Examples: `stay auth can-i create deployments`, `stay auth whoami`
#[derive(Debug, clap::Args)]
pub struct Auth {
    #[command(subcommand)]
    pub action: Action,
}

#[derive(Debug, clap::Subcommand)]
pub enum Action {
    CanI(CanI),
    Reconcile(Reconcile),
    Whoami(Whoami),
}

/// Check whether an action is allowed. Exits with code 1 if it is not
#[derive(Debug, clap::Args)]
pub struct CanI {
    /// Action to check: VERB followed by TYPE, TYPE/NAME or a path such as /healthz; * is a wildcard
    #[arg(value_name = "VERB TYPE | TYPE/NAME | PATH", num_args = 0..=2)]
    pub words: Vec<String>,
    /// Subresource to check, such as log or scale
    #[arg(long, default_value = "")]
    pub subresource: String,
    /// Include all namespaces
    #[arg(short = 'A', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
    /// List all allowed actions
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub list: bool,
    /// Omit column headers from the --list output
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_headers: bool,
    /// Print nothing; only set the exit code
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub quiet: bool,
}

/// Show your username and groups, as authenticated by the server
#[derive(Debug, clap::Args)]
pub struct Whoami {
    /// Output format: yaml, json or jsonpath=TEMPLATE
    #[arg(short = 'o', long)]
    pub output: Option<Format>,
}

impl Auth {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        match self.action {
            Action::CanI(question) if question.list => question.list(session, streams).await.map(|()| 0),
            Action::CanI(question) => question.check(session, streams).await,
            Action::Reconcile(action) => action.run(session, streams).await.map(|()| 0),
            Action::Whoami(question) => question.run(session, streams).await.map(|()| 0),
        }
    }
}

/// Has the server answer a review.
async fn review<K: proto::Resource>(session: &Session, review: &K) -> anyhow::Result<K> {
    let target = api_client::target::<K>("", "");
    Ok(session.create(target, Object::of(review), write_options(DryRun::None, "stay")).await?.decode_as()?)
}

impl CanI {
    async fn check(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let spec = self.spec(session).await?;
        let answer = review(session, &SelfSubjectAccessReview { spec: Some(spec), ..Default::default() }).await?;
        let status = answer.status.unwrap_or_default();
        if !self.quiet {
            let reasons = [&status.reason, &status.evaluation_error];
            let reasons: String =
                reasons.iter().filter(|text| !text.is_empty()).map(|text| format!(" - {text}")).collect();
            match status.allowed {
                true => writeln!(streams.out, "yes")?,
                false => writeln!(streams.out, "no{reasons}")?,
            }
        }
        Ok(u8::from(!status.allowed))
    }

    /// The action that the arguments name.
    async fn spec(&self, session: &Session) -> anyhow::Result<SelfSubjectAccessReviewSpec> {
        let [verb, object] = &self.words[..] else {
            bail!("you must specify two arguments: verb resource or verb resource/resourceName.");
        };
        if object.starts_with('/') {
            if !self.subresource.is_empty() {
                bail!("--subresource can not be used with NonResourceURL");
            }
            let attributes = NonResourceAttributes { verb: verb.clone(), path: object.clone() };
            return Ok(SelfSubjectAccessReviewSpec { non_resource_attributes: Some(attributes), ..Default::default() });
        }
        let (kind, name) = object.split_once('/').unwrap_or((object, ""));
        let (group, plural, namespaced) = match kind {
            "*" => ("*".to_owned(), "*".to_owned(), true),
            kind => {
                let found = &session.find_resource(kind).await?.resource;
                (found.group.clone(), found.plural.clone(), found.namespaced)
            }
        };
        let namespace = if self.all_namespaces || !namespaced { String::new() } else { session.namespace() };
        let attributes = ResourceAttributes {
            namespace,
            verb: verb.clone(),
            group,
            resource: plural,
            subresource: self.subresource.clone(),
            name: name.to_owned(),
            ..Default::default()
        };
        Ok(SelfSubjectAccessReviewSpec { resource_attributes: Some(attributes), ..Default::default() })
    }

    async fn list(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        if !self.words.is_empty() {
            bail!("list option must be specified with no arguments");
        }
        let spec = Some(SelfSubjectRulesReviewSpec { namespace: session.namespace() });
        let answer = review(session, &SelfSubjectRulesReview { spec, ..Default::default() }).await?;
        let status = answer.status.unwrap_or_default();
        if status.incomplete {
            writeln!(streams.err, "Warning: the list may be incomplete: {}", status.evaluation_error)?;
        }
        let mut rows = Vec::new();
        if !self.no_headers {
            rows.push(["Resources", "Non-Resource URLs", "Resource Names", "Verbs"].map(str::to_owned).to_vec());
        }
        let of_resources = status.resource_rules.into_iter().map(|rule| PolicyRule {
            verbs: rule.verbs,
            api_groups: rule.api_groups,
            resources: rule.resources,
            resource_names: rule.resource_names,
            ..Default::default()
        });
        let of_urls = status.non_resource_rules.into_iter().map(|rule| PolicyRule {
            verbs: rule.verbs,
            non_resource_urls: rule.non_resource_urls,
            ..Default::default()
        });
        let rules: Vec<PolicyRule> = of_resources.chain(of_urls).collect();
        rows.extend(super::describe::rule_rows(&rules).into_iter().map(Vec::from));
        Ok(columns::print(streams.out, &rows)?)
    }
}

impl Whoami {
    async fn run(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let answer = review(session, &SelfSubjectReview::default()).await?;
        if let Some(format) = &self.output {
            let info = resource::of_kind(SelfSubjectReview::API_VERSION, SelfSubjectReview::KIND)
                .context("cannot find the access review resource")?;
            return output::print_one(
                streams.out,
                format,
                &ResourceObject { info, object: Object::of(&answer) },
                false,
            );
        }
        let user = answer.status.unwrap_or_default().user_info.unwrap_or_default();
        let mut rows =
            vec![vec!["ATTRIBUTE".to_owned(), "VALUE".to_owned()], vec!["Username".to_owned(), user.username]];
        if !user.uid.is_empty() {
            rows.push(vec!["UID".to_owned(), user.uid]);
        }
        if !user.groups.is_empty() {
            rows.push(vec!["Groups".to_owned(), format!("[{}]", user.groups.join(" "))]);
        }
        Ok(columns::print(streams.out, &rows)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::Connection;

    async fn asked(words: [&str; 2]) -> anyhow::Result<SelfSubjectAccessReviewSpec> {
        // Without a server to ask.
        let (namespace, kubeconfig) = (Some("shop".into()), Some("/nonexistent".into()));
        let session = Session::new(Connection { namespace, kubeconfig, ..Default::default() });
        let question = CanI {
            words: words.map(str::to_owned).to_vec(),
            subresource: String::new(),
            all_namespaces: false,
            list: false,
            no_headers: false,
            quiet: false,
        };
        question.spec(&session).await
    }

    #[tokio::test]
    async fn a_question_names_resource_group_and_namespace() {
        let asked_of = async |object: &str| asked(["get", object]).await.unwrap().resource_attributes.unwrap();
        let deployment = asked_of("deploy/web").await;
        assert_eq!((&*deployment.group, &*deployment.resource, &*deployment.name), ("apps", "deployments", "web"));
        assert_eq!((&*deployment.namespace, &*asked_of("nodes").await.namespace), ("shop", ""));
        assert_eq!(asked(["get", "/healthz"]).await.unwrap().non_resource_attributes.unwrap().path, "/healthz");
        assert!(asked(["get", "nonsense"]).await.is_err());
    }
}
