//! `stay auth reconcile`: brings roles and bindings to at least what files declare.

use anyhow::{Context as _, bail};
use api_client::Error;
use objects::rbac::{
    Binding, Difference, Extras, GROUP, Operation, reconcile_binding, reconcile_role, set_default_groups,
};
use proto::{
    Kind as _, Object, Resource,
    k8s::{
        core::v1::Namespace,
        rbac::v1::{ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, Subject},
    },
};

use crate::{
    failure::Failures,
    flags::{DryRun, Filenames, WriteFlags},
    manifest::{self, Manifest},
    output::{PrintFlags, ResourceObject, ResultPrinter, Streams},
    session::{Session, is_not_found, write_options},
};

/// Attempts, if others change the object meanwhile.
const ATTEMPTS: usize = 3;

/// Create missing roles and bindings, and add missing rules and subjects to existing ones
#[derive(Debug, clap::Args)]
pub struct Reconcile {
    #[command(flatten)]
    pub files: Filenames,
    /// Remove rules that are not declared in the files
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub remove_extra_permissions: bool,
    /// Remove subjects that are not declared in the files
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub remove_extra_subjects: bool,
    #[command(flatten)]
    pub write_flags: WriteFlags,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

impl Reconcile {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        if self.write_flags.dry_run == DryRun::Server {
            bail!("--dry-run=server for command reconcile is not supported yet: use --dry-run=client");
        }
        let mut failures = Failures::default();
        let mut printer = ResultPrinter::new(&self.print_flags, self.write_flags.dry_run);
        for manifest in manifest::read(&self.files, session, self.write_flags.validate, streams.err).await? {
            if manifest.info.resource.group != GROUP {
                continue;
            }
            match self.reconcile(session, &manifest).await {
                Ok((object, report)) => {
                    printer.print(streams, &object, "reconciled")?;
                    streams.err.write_all(report.as_bytes())?;
                }
                Err(error) => {
                    let context = format!("error when reconciling {:?}", manifest.source);
                    failures.report(streams, &error.context(context))?;
                }
            }
        }
        failures.into_result()
    }

    async fn reconcile(&self, session: &Session, manifest: &Manifest) -> anyhow::Result<(ResourceObject, String)> {
        let extras = |remove: bool| if remove { Extras::Remove } else { Extras::Keep };
        let (rules, subjects) = (extras(self.remove_extra_permissions), extras(self.remove_extra_subjects));
        match manifest.info.resource.kind.as_str() {
            "ClusterRole" => {
                self.write::<ClusterRole>(session, manifest, |it, file| reconcile_role(it, file, rules)).await
            }
            "Role" => self.write::<Role>(session, manifest, |it, file| reconcile_role(it, file, rules)).await,
            "ClusterRoleBinding" => {
                self.write::<ClusterRoleBinding>(session, manifest, |it, file| compare(it, file, subjects)).await
            }
            "RoleBinding" => self.write::<RoleBinding>(session, manifest, |it, file| compare(it, file, subjects)).await,
            kind => bail!("{kind} is not a role or binding"),
        }
    }

    /// Compares the object with the file's, writes the difference, and describes it.
    async fn write<K: Resource>(
        &self,
        session: &Session,
        manifest: &Manifest,
        compare: impl Fn(Option<&K>, &K) -> Difference<K>,
    ) -> anyhow::Result<(ResourceObject, String)> {
        let expected: K = manifest.new_object(&manifest.value)?.decode_as()?;
        let mut attempts = 1;
        loop {
            let present = match session.get(manifest.target()).await {
                Err(error) if is_not_found(&error) => None,
                found => Some(found?.decode_as::<K>()?),
            };
            let difference = compare(present.as_ref(), &expected);
            let (info, object) = (manifest.info, Object::of(&difference.object));
            if self.write_flags.dry_run != DryRun::None || difference.is_protected {
                return Ok((ResourceObject { info, object }, self.report(&difference)));
            }
            match self.carry_out(session, manifest, difference.operation, object).await {
                Ok(object) => return Ok((ResourceObject { info, object }, self.report(&difference))),
                Err(error) if attempts < ATTEMPTS && is_outdated(&error) => attempts += 1,
                Err(error) => return Err(error),
            }
        }
    }

    async fn carry_out(
        &self,
        session: &Session,
        manifest: &Manifest,
        operation: Operation,
        object: Object,
    ) -> anyhow::Result<Object> {
        let options = || write_options(DryRun::None, &self.write_flags.field_manager);
        match operation {
            Operation::None => return Ok(object),
            Operation::Update => return session.update(manifest.target(), object, options()).await,
            Operation::Recreate => {
                session
                    .delete(manifest.target(), Default::default())
                    .await
                    .context("cannot delete the existing binding")?;
            }
            Operation::Create => {}
        }
        match session.create(manifest.target(), object.clone(), options()).await {
            // The namespace is missing.
            Err(error) if is_not_found(&error) && !manifest.namespace.is_empty() => {
                let mut namespace = Namespace::default();
                namespace.meta_mut().name.clone_from(&manifest.namespace);
                let target = api_client::target::<Namespace>("", "");
                session
                    .create(target, Object::of(&namespace), options())
                    .await
                    .context("cannot create the namespace")?;
                session.create(manifest.target(), object, options()).await
            }
            created => created,
        }
    }

    /// What was changed and why, in kubectl's words.
    fn report<K>(&self, difference: &Difference<K>) -> String {
        let operation = match difference.operation {
            Operation::None => return String::new(),
            Operation::Create => "create",
            Operation::Update => "update",
            Operation::Recreate => "recreate",
        };
        let caveat = match difference.is_protected {
            true => ", but object opted out (rbac.authorization.kubernetes.io/autoupdate: false)",
            false => "",
        };
        let mut text = format!("\treconciliation required {operation}{caveat}\n");
        let mut list = |title: &str, items: Vec<String>| {
            if !items.is_empty() {
                text += &format!("\t{title}:\n");
                items.iter().for_each(|item| text += &format!("\t\t{item}\n"));
            }
        };
        list("missing subjects added", difference.missing_subjects.iter().map(shown_subject).collect());
        if self.remove_extra_subjects {
            list("extra subjects removed", difference.extra_subjects.iter().map(shown_subject).collect());
        }
        list("missing rules added", difference.missing_rules.iter().map(shown_rule).collect());
        if self.remove_extra_permissions {
            list("extra rules removed", difference.extra_rules.iter().map(shown_rule).collect());
        }
        text
    }
}

/// Compares bindings. The server has filled in the API groups of the present one.
fn compare<K: Binding>(present: Option<&K>, expected: &K, extras: Extras) -> Difference<K> {
    let mut expected = expected.clone();
    let mut role = expected.role().cloned().unwrap_or_default();
    set_default_groups(expected.subjects_mut(), &mut role);
    expected.set_role(role);
    reconcile_binding(present, &expected, extras)
}

/// Whether the object was created, changed or deleted since it was read.
fn is_outdated(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Error::Conflict(_) | Error::AlreadyExists(_) | Error::NotFound(_)))
}

fn shown_subject(subject: &Subject) -> String {
    let Subject { kind, api_group, name, namespace } = subject;
    format!("{{Kind:{kind} APIGroup:{api_group} Name:{name} Namespace:{namespace}}}")
}

fn shown_rule(rule: &PolicyRule) -> String {
    let list = |values: &[String]| format!("[{}]", values.join(" "));
    format!(
        "{{Verbs:{} APIGroups:{} Resources:{} ResourceNames:{} NonResourceURLs:{}}}",
        list(&rule.verbs),
        list(&rule.api_groups),
        list(&rule.resources),
        list(&rule.resource_names),
        list(&rule.non_resource_urls)
    )
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    const ROLE: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: reader}
rules: [{apiGroups: [''], resources: [pods], verbs: [get, list]}]
";
    const BINDING: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: readers}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: reader}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: ann}]
";

    #[tokio::test]
    async fn missing_rules_are_added_and_extra_ones_removed_on_request() {
        let fixture = Fixture::new().await;
        let role = fixture.file("role.yaml", ROLE);
        let line = format!("auth reconcile -f {role}");
        fixture
            .check(
                &line,
                expect![[r#"
                    clusterrole.rbac.authorization.k8s.io/reader reconciled
                    stderr: 	reconciliation required create
                    stderr: 	missing rules added:
                    stderr: 		{Verbs:[get list] APIGroups:[] Resources:[pods] ResourceNames:[] NonResourceURLs:[]}
                "#]],
            )
            .await;
        fixture.check(&line, expect!["clusterrole.rbac.authorization.k8s.io/reader reconciled\n"]).await;
        let file = fixture.file("other.yaml", &ROLE.replace("[pods]", "[secrets]"));
        fixture
            .check(
                &format!("auth reconcile --remove-extra-permissions -f {file}"),
                expect![[r#"
                    clusterrole.rbac.authorization.k8s.io/reader reconciled
                    stderr: 	reconciliation required update
                    stderr: 	missing rules added:
                    stderr: 		{Verbs:[get] APIGroups:[] Resources:[secrets] ResourceNames:[] NonResourceURLs:[]}
                    stderr: 		{Verbs:[list] APIGroups:[] Resources:[secrets] ResourceNames:[] NonResourceURLs:[]}
                    stderr: 	extra rules removed:
                    stderr: 		{Verbs:[get] APIGroups:[] Resources:[pods] ResourceNames:[] NonResourceURLs:[]}
                    stderr: 		{Verbs:[list] APIGroups:[] Resources:[pods] ResourceNames:[] NonResourceURLs:[]}
                "#]],
            )
            .await;
    }

    #[tokio::test]
    async fn a_binding_to_another_role_is_created_anew() {
        let fixture = Fixture::new().await;
        fixture.create(BINDING).await;
        let file = fixture.file("binding.yaml", &BINDING.replace("name: reader}", "name: writer}"));
        fixture
            .check(
                &format!("auth reconcile --dry-run=client -f {file}"),
                expect![[r#"
                    clusterrolebinding.rbac.authorization.k8s.io/readers reconciled (dry run)
                    stderr: 	reconciliation required recreate
                "#]],
            )
            .await;
        let role = "get clusterrolebinding readers -o jsonpath={.roleRef.name}";
        assert_eq!(fixture.run(role).await, "reader");
        fixture.run(&format!("auth reconcile -f {file}")).await;
        assert_eq!(fixture.run(role).await, "writer");
    }
}
