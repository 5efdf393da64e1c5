//! Lets the API server judge one pod of each workload, in a dry run: quotas, LimitRanges, Pod Security, webhooks.

use api_client::{Client, Error, target};
use proto::{
    Kind, Object,
    forestay::api::v1::{CreateRequest, WriteOptions},
    k8s::{
        core::v1::{Namespace, Pod, ServiceAccount},
        scheduling::v1::PriorityClass,
    },
};

use super::{Change, Declared, pods::Workload};
use crate::steps::quoted;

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
    pub async fn admit(&self, client: &Client, mut workload: Workload) -> Result<Workload, Error> {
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
        match client.raw().create(request).await.map_err(Error::from) {
            Ok(answer) => {
                template.spec = answer.into_inner().decode_as::<Pod>()?.spec;
                if let Some(class) = declared_class {
                    // The scheduler's rules look it up among the declared ones.
                    let spec = template.spec.get_or_insert_default();
                    (spec.priority_class_name, spec.priority, spec.preemption_policy) = (class, None, None);
                }
            }
            // Old pods make room first.
            Err(error) if error.to_string().contains("exceeded quota") && !workload.replaced.is_empty() => {
                request_limits(template);
            }
            // Who may create workloads need not be allowed to create pods.
            Err(error) if error.is_forbidden() && error.to_string().contains("cannot create resource") => {
                request_limits(template);
            }
            Err(error) if error.is_transient() && !error.to_string().contains("webhook") => return Err(error),
            Err(error) => workload.refusal = format!("The API server refuses them: {}.", quoted(&error.to_string())),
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
        let account = (meta.namespace.clone(), model::pod::spec(template).service_account_name.clone());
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
        let class = &model::pod::spec(pod).priority_class_name;
        self.priority_classes.contains(class).then(|| class.clone())
    }
}

/// The default that matters for scheduling: what is limited and not requested, is requested.
fn request_limits(pod: &mut Pod) {
    let spec = pod.spec.get_or_insert_default();
    for container in spec.containers.iter_mut().chain(&mut spec.init_containers) {
        if let Some(resources) = &mut container.resources {
            for (name, limit) in resources.limits.clone() {
                resources.requests.entry(name).or_insert(limit);
            }
        }
    }
}
