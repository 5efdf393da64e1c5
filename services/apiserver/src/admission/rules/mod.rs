//! The built-in admission rules.

pub(crate) mod certificate_requester;
pub(crate) mod certificate_signer;
pub(crate) mod claim_status;
pub(crate) mod default_ingress_class;
pub(crate) mod default_toleration_seconds;
pub(crate) mod deny_external_ips;
pub(crate) mod device_access;
pub(crate) mod limit_ranger;
pub(crate) mod namespace_lifecycle;
pub(crate) mod node_certificates;
pub(crate) mod node_restriction;
pub(crate) mod node_taint;
pub(crate) mod param_access;
pub(crate) mod pod_resize;
pub(crate) mod pod_status;
pub(crate) mod priority;
pub(crate) mod role_escalation;
pub(crate) mod runtime_class;
pub(crate) mod service_account;
pub(crate) mod storage;
pub(crate) mod topology;
