//! APIServices: who serves a version of an API group. The API server itself serves those without a Service.

use apiserver_request::Causes;
use objects::{condition, validate};
use proto::{
    Kind,
    k8s::{
        apiregistration::v1::{ApiService, ApiServiceCondition},
        meta::v1::Time,
    },
};

use crate::{Strategy, meta};

const GROUP_PRIORITY_MAX: i32 = 20_000;
const VERSION_PRIORITY_MAX: i32 = 1000;
const STATUSES: &[&str] = &[condition::TRUE, condition::FALSE, condition::UNKNOWN];
const HTTPS: i32 = 443;

pub(super) struct ApiServices;

impl Strategy for ApiServices {
    type Object = ApiService;

    fn set_defaults(&self, object: &mut ApiService) {
        if let Some(service) = object.spec.as_mut().and_then(|spec| spec.service.as_mut()) {
            service.port.get_or_insert(HTTPS);
        }
    }

    fn prepare_create(&self, object: &mut ApiService, now: Time) {
        if object.spec.as_ref().is_none_or(|spec| spec.service.is_none()) {
            object.status.get_or_insert_default().conditions = vec![local_condition(now)];
        }
    }

    fn prepare_status(&self, new: &mut ApiService, old: &ApiService) {
        meta::reset_for_status(new.meta_mut(), old.meta());
    }

    fn validate(&self, object: &ApiService, causes: &mut Causes) {
        let spec = object.spec.clone().unwrap_or_default();
        let (meta, required) = (object.meta(), format!("{}.{}", spec.version, spec.group));
        for (field, name) in [("metadata.generateName", &meta.generate_name), ("metadata.name", &meta.name)] {
            if !name.is_empty() && *name != required {
                causes.invalid(field, name, format!("must be `spec.version+\".\"+spec.group`: {required:?}"));
            }
        }
        if spec.group.is_empty() && spec.version != "v1" {
            causes.required("spec.group", "only v1 may have an empty group and it better be legacy kube");
        }
        if !spec.group.is_empty() {
            causes.invalid_each("spec.group", &spec.group, validate::dns_subdomain(&spec.group));
        }
        causes.invalid_each("spec.version", &spec.version, validate::dns1035_label(&spec.version));
        for (field, priority, max) in [
            ("spec.groupPriorityMinimum", spec.group_priority_minimum, GROUP_PRIORITY_MAX),
            ("spec.versionPriority", spec.version_priority, VERSION_PRIORITY_MAX),
        ] {
            if !(1..=max).contains(&priority) {
                causes.invalid_number(field, priority.into(), format!("must be positive and less than {max}"));
            }
        }
        let Some(service) = &spec.service else {
            if !spec.ca_bundle.is_empty() {
                let size = format!("{} bytes", spec.ca_bundle.len());
                causes.invalid("spec.caBundle", &size, "local APIServices may not have a caBundle");
            }
            if spec.insecure_skip_tls_verify {
                let detail = "local APIServices may not have insecureSkipTLSVerify";
                causes.invalid_json("spec.insecureSkipTLSVerify", true, detail);
            }
            return;
        };
        for (field, value) in [("namespace", &service.namespace), ("name", &service.name)] {
            if value.is_empty() {
                causes.required(format!("spec.service.{field}"), "");
            }
        }
        let port = i64::from(service.port.unwrap_or(HTTPS));
        for problem in validate::port(port) {
            causes.invalid_number("spec.service.port", port, format!("port is not valid: {problem}"));
        }
        if spec.insecure_skip_tls_verify && !spec.ca_bundle.is_empty() {
            causes.invalid_json("spec.insecureSkipTLSVerify", true, "may not be true if caBundle is present");
        }
    }

    fn validate_status(&self, new: &ApiService, _: &ApiService, causes: &mut Causes) {
        for (index, condition) in new.status.iter().flat_map(|status| &status.conditions).enumerate() {
            causes.supported(format_args!("status.conditions[{index}].status"), &condition.status, STATUSES);
        }
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        validate::path_segment(name)
    }
}

/// The condition of a group that this server serves.
pub(crate) fn local_condition(now: Time) -> ApiServiceCondition {
    ApiServiceCondition {
        r#type: condition::AVAILABLE.to_owned(),
        status: condition::TRUE.to_owned(),
        last_transition_time: Some(now),
        reason: "Local".to_owned(),
        message: "Local APIServices are always available".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_defaults};

    #[test]
    fn a_service_has_port_443_unless_it_says_otherwise() {
        check_defaults(
            &ApiServices,
            "spec: {service: {namespace: a, name: b}}",
            expect![[r#"
                metadata: {}
                spec:
                  service:
                    namespace: a
                    name: b
                    port: 443
                  groupPriorityMinimum: 0
                  versionPriority: 0
                status: {}
            "#]],
        );
    }

    #[test]
    fn a_group_of_this_server_is_available_from_the_start() {
        let mut local = ApiService::default();
        ApiServices.prepare_create(&mut local, Time { seconds: 1, nanos: 0 });
        assert!(objects::condition::is_true(&local.status.unwrap().conditions, "Available"));
        let mut other = ApiService::default();
        other.spec.get_or_insert_default().service = Some(Default::default());
        ApiServices.prepare_create(&mut other, Time { seconds: 1, nanos: 0 });
        assert_eq!(other.status, None);
    }

    #[test]
    fn mistakes_are_named_all_at_once() {
        check(
            &ApiServices,
            "
            metadata: {name: v1.shop.example}
            spec: {group: shop.example, version: v1, groupPriorityMinimum: 20000, versionPriority: 1000}
            ---
            metadata: {name: v1.shop}
            spec: {group: Shop, version: 1a, groupPriorityMinimum: 20001, caBundle: YQ==, insecureSkipTLSVerify: true}
            ---
            metadata: {name: v2.}
            spec:
              version: v2
              groupPriorityMinimum: 1
              versionPriority: 1
              caBundle: YQ==
              insecureSkipTLSVerify: true
              service: {port: 70000}
            ",
            expect![[r#"
                ---
                metadata.name: Invalid value: "v1.shop": must be `spec.version+"."+spec.group`: "1a.Shop"
                spec.group: Invalid value: "Shop": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.version: Invalid value: "1a": a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')
                spec.groupPriorityMinimum: Invalid value: 20001: must be positive and less than 20000
                spec.versionPriority: Invalid value: 0: must be positive and less than 1000
                spec.caBundle: Invalid value: "1 bytes": local APIServices may not have a caBundle
                spec.insecureSkipTLSVerify: Invalid value: true: local APIServices may not have insecureSkipTLSVerify
                ---
                spec.group: Required value: only v1 may have an empty group and it better be legacy kube
                spec.service.namespace: Required value
                spec.service.name: Required value
                spec.service.port: Invalid value: 70000: port is not valid: must be between 1 and 65535, inclusive
                spec.insecureSkipTLSVerify: Invalid value: true: may not be true if caBundle is present
            "#]],
        );
    }
}
