//! Lets the API server judge one pod of each workload, in a dry run: quotas, LimitRanges, Pod Security, webhooks.

use api_client::{Client, Error, denied_by::DeniedBy, target};
use proto::{
    Kind, Object, Resource,
    forestay::api::v1::{CreateRequest, WriteOptions},
    k8s::{
        authorization::v1::{ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec},
        core::v1::{LimitRange, Namespace, Pod, ServiceAccount},
        scheduling::v1::PriorityClass,
    },
};

use super::{Change, Declared, pods::Workload};
use crate::{
    read::{self, Source},
    refusal::{
        limit_range::{request_limits, set_defaults},
        quota,
    },
    snapshot::Snapshot,
    steps::quoted,
};

/// Declared objects that pods refer to, and that do not exist yet.
pub struct Admission {
    namespaces: Vec<String>,
    /// By namespace and name.
    accounts: Vec<(String, String)>,
    priority_classes: Vec<String>,
}

impl Admission {
    pub fn of(declared: &[Declared]) -> Self {
        fn new<K: Kind>(declared: &[Declared]) -> Vec<(String, String)> {
            let created = declared.iter().filter(|one| matches!(one.change, Change::Created | Change::Unchecked));
            let objects = created.filter_map(|one| one.object.decode_as::<K>().ok());
            objects.map(|object| (object.meta().namespace.clone(), object.meta().name.clone())).collect()
        }
        let names = |objects: Vec<(String, String)>| objects.into_iter().map(|(_, name)| name).collect();
        Self {
            namespaces: names(new::<Namespace>(declared)),
            accounts: new::<ServiceAccount>(declared),
            priority_classes: names(new::<PriorityClass>(declared)),
        }
    }

    /// Completes the template by the server's defaults, or notes why the server refuses it.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn admit(&self, source: &Source, mut workload: Workload) -> Result<Workload, Error> {
        let template = &mut workload.template;
        let namespace = template.meta().namespace.clone();
        if self.namespaces.contains(&namespace) {
            request_limits(template);
            return Ok(workload);
        }
        let request = CreateRequest {
            target: Some(target::<Pod>(&namespace, "")),
            object: Some(Object::of(&self.sample(template))),
            options: Some(WriteOptions { dry_run: true, field_manager: "stay".to_owned() }),
        };
        let declared_class = self.priority_class(template);
        match source.client.raw().create(request).await.map_err(Error::from) {
            Ok(answer) => {
                template.spec = answer.into_inner().decode_as::<Pod>()?.spec;
                if let Some(class) = declared_class {
                    // The scheduler's rules look it up among the declared ones.
                    let spec = template.spec.get_or_insert_default();
                    (spec.priority_class_name, spec.priority, spec.preemption_policy) = (class, None, None);
                }
            }
            // A webhook that cannot be called is an internal error, and refuses the real pods too.
            Err(error) if error.is_transient() && !matches!(error, Error::Internal(_)) => return Err(error),
            // Who may create workloads need not be allowed to create pods.
            Err(Error::Forbidden(_)) if is_denied_pods(&source.client, &namespace).await => request_limits(template),
            // Old pods make room first.
            Err(Error::Forbidden(status))
                if !workload.replaced.is_empty() && lacks_room(source, template, DeniedBy::of(&status)).await? =>
            {
                request_limits(template)
            }
            Err(error) => workload.refusal = format!("The API server rejects them: {}.", quoted(&error.to_string())),
        }
        Ok(workload)
    }

    /// A pod that exists neither now nor after the dry run, and refers to nothing that does not exist yet.
    fn sample(&self, template: &Pod) -> Pod {
        let mut pod = template.clone();
        let meta = pod.meta_mut();
        meta.generate_name = format!("{}-", std::mem::take(&mut meta.name));
        meta.owner_references.clear();
        meta.uid.clear();
        meta.resource_version.clear();
        let account = (meta.namespace.clone(), objects::pod::spec(template).service_account_name.clone());
        let spec = pod.spec.get_or_insert_default();
        spec.node_name.clear();
        if self.accounts.contains(&account) {
            spec.service_account_name.clear();
            spec.service_account.clear();
        }
        if self.priority_class(template).is_some() {
            spec.priority_class_name.clear();
            (spec.priority, spec.preemption_policy) = (None, None);
        }
        pod
    }

    /// The pod's class, if it is declared with it.
    fn priority_class(&self, pod: &Pod) -> Option<String> {
        let class = &objects::pod::spec(pod).priority_class_name;
        self.priority_classes.contains(class).then(|| class.clone())
    }
}

/// Whether authorization says that the user may not create pods.
async fn is_denied_pods(client: &Client, namespace: &str) -> bool {
    let attributes = ResourceAttributes {
        namespace: namespace.to_owned(),
        verb: "create".to_owned(),
        resource: Pod::PLURAL.to_owned(),
        ..Default::default()
    };
    let spec = SelfSubjectAccessReviewSpec { resource_attributes: Some(attributes), ..Default::default() };
    let review = client.create(&SelfSubjectAccessReview { spec: Some(spec), ..Default::default() }).await;
    review.is_ok_and(|review| review.status.is_none_or(|status| !status.allowed))
}

/// Whether the pod was refused because a quota is used up.
async fn lacks_room(source: &Source, pod: &Pod, by: Option<DeniedBy>) -> Result<bool, Error> {
    let Some(by @ DeniedBy::Quota(_)) = by else { return Ok(false) };
    let decide = |snapshot: &Snapshot| {
        let mut pod = pod.clone();
        request_limits(&mut pod);
        for range in snapshot.list::<LimitRange>(&pod.meta().namespace).unwrap_or_default() {
            set_defaults(range, &mut pod);
        }
        quota::lacks_room(snapshot, &pod, &by)
    };
    read::complete(source, &mut Snapshot::unread(read::now()), decide).await
}
