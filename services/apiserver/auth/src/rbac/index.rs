//! The index behind RBAC decisions: roles by name, bindings by subject.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use apiserver_request::RequestContext;
use objects::rbac::{self, Request};
use prost::Message;
use proto::{
    Kind,
    k8s::rbac::v1::{ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, RoleRef, Subject},
};
use tracing::warn;

use super::{AccessDecision, defaults::Defaults};

const SERVICE_ACCOUNT: &str = "system:serviceaccount:";

/// Cluster-scoped objects have the namespace "".
#[derive(Default)]
pub(crate) struct Index {
    /// Rules by namespace and name.
    roles: HashMap<String, HashMap<String, Vec<PolicyRule>>>,
    /// By namespace and name.
    bindings: HashMap<(String, String), Arc<Binding>>,
    /// Users, and service accounts by their user names.
    users: HashMap<String, Grants>,
    groups: HashMap<String, Grants>,
}

/// The bindings of one subject, by namespace and name.
type Grants = HashMap<String, BTreeMap<String, Arc<Binding>>>;

struct Binding {
    namespace: String,
    name: String,
    role: RoleRef,
    subjects: Vec<Subject>,
}

impl Index {
    pub fn of(defaults: Defaults) -> Self {
        let mut index = Self::default();
        for role in defaults.cluster_roles {
            index.set_role("", &role.meta().name.clone(), role.rules);
        }
        for role in defaults.roles {
            let meta = role.meta().clone();
            index.set_role(&meta.namespace, &meta.name, role.rules);
        }
        for binding in defaults.cluster_role_bindings {
            let name = binding.meta().name.clone();
            index.set_binding("", &name, binding.role_ref, binding.subjects);
        }
        for binding in defaults.role_bindings {
            let meta = binding.meta().clone();
            index.set_binding(&meta.namespace, &meta.name, binding.role_ref, binding.subjects);
        }
        index
    }

    /// Stores a role or binding, or removes it if there is no message.
    pub fn set(&mut self, plural: &str, namespace: &str, name: &str, raw: Option<&[u8]>) {
        if let Err(error) = self.try_set(plural, namespace, name, raw) {
            warn!(plural, namespace, name, %error, "cannot decode an RBAC object; ignoring the permissions it grants");
            self.remove(plural, namespace, name);
        }
    }

    fn try_set(
        &mut self,
        plural: &str,
        namespace: &str,
        name: &str,
        raw: Option<&[u8]>,
    ) -> Result<(), prost::DecodeError> {
        let Some(raw) = raw else {
            self.remove(plural, namespace, name);
            return Ok(());
        };
        match plural {
            "clusterroles" => self.set_role("", name, ClusterRole::decode(raw)?.rules),
            "roles" => self.set_role(namespace, name, Role::decode(raw)?.rules),
            "clusterrolebindings" => {
                let binding = ClusterRoleBinding::decode(raw)?;
                self.set_binding("", name, binding.role_ref, binding.subjects);
            }
            "rolebindings" => {
                let binding = RoleBinding::decode(raw)?;
                self.set_binding(namespace, name, binding.role_ref, binding.subjects);
            }
            _ => {}
        }
        Ok(())
    }

    fn remove(&mut self, plural: &str, namespace: &str, name: &str) {
        match plural {
            "clusterroles" | "roles" => {
                if let Some(roles) = self.roles.get_mut(namespace) {
                    roles.remove(name);
                    if roles.is_empty() {
                        self.roles.remove(namespace);
                    }
                }
            }
            _ => self.remove_binding(namespace, name),
        }
    }

    fn set_role(&mut self, namespace: &str, name: &str, rules: Vec<PolicyRule>) {
        self.roles.entry(namespace.to_owned()).or_default().insert(name.to_owned(), rules);
    }

    fn set_binding(&mut self, namespace: &str, name: &str, role: Option<RoleRef>, subjects: Vec<Subject>) {
        self.remove_binding(namespace, name);
        let role = role.unwrap_or_default();
        let binding = Arc::new(Binding { namespace: namespace.to_owned(), name: name.to_owned(), role, subjects });
        for subject in &binding.subjects {
            let Some((subjects, key)) = self.place(subject, namespace) else { continue };
            let grants = subjects.entry(key).or_default();
            grants.entry(namespace.to_owned()).or_default().insert(name.to_owned(), binding.clone());
        }
        self.bindings.insert((namespace.to_owned(), name.to_owned()), binding);
    }

    fn remove_binding(&mut self, namespace: &str, name: &str) {
        let Some(binding) = self.bindings.remove(&(namespace.to_owned(), name.to_owned())) else { return };
        for subject in &binding.subjects {
            let Some((subjects, key)) = self.place(subject, namespace) else { continue };
            let Some(grants) = subjects.get_mut(&key) else { continue };
            if let Some(bindings) = grants.get_mut(namespace) {
                bindings.remove(name);
                if bindings.is_empty() {
                    grants.remove(namespace);
                }
            }
            if grants.is_empty() {
                subjects.remove(&key);
            }
        }
    }

    /// The map that has a subject, and its key there.
    fn place(&mut self, subject: &Subject, namespace: &str) -> Option<(&mut HashMap<String, Grants>, String)> {
        match subject.kind.as_str() {
            "User" => Some((&mut self.users, subject.name.clone())),
            "Group" => Some((&mut self.groups, subject.name.clone())),
            "ServiceAccount" => {
                let namespace = if subject.namespace.is_empty() { namespace } else { &subject.namespace };
                if namespace.is_empty() {
                    return None;
                }
                Some((&mut self.users, format!("{SERVICE_ACCOUNT}{namespace}:{}", subject.name)))
            }
            _ => None,
        }
    }

    /// The rules of a role.
    pub fn role(&self, namespace: &str, name: &str) -> Option<&[PolicyRule]> {
        self.roles.get(namespace)?.get(name).map(Vec::as_slice)
    }

    /// The rules that a binding grants, unless its role does not exist.
    fn rules_of(&self, binding: &Binding) -> Option<&[PolicyRule]> {
        let namespace = if binding.role.kind == "Role" { binding.namespace.as_str() } else { "" };
        self.role(namespace, &binding.role.name)
    }

    /// The bindings of a user: ClusterRoleBindings, then those in the namespace.
    fn bindings_of<'a>(&'a self, user: &'a RequestContext, namespace: &'a str) -> impl Iterator<Item = &'a Binding> {
        let namespaces = ["", namespace].into_iter().take(if namespace.is_empty() { 1 } else { 2 });
        namespaces.flat_map(move |namespace| {
            let (users, groups) = (&self.users, &self.groups);
            let by_group = user.groups.iter().filter_map(move |group| groups.get(group));
            let grants = users.get(&user.user).into_iter().chain(by_group);
            let bindings = grants.filter_map(move |grants| grants.get(namespace)).flat_map(BTreeMap::values);
            bindings.map(|binding| &**binding)
        })
    }

    pub fn allows(&self, user: &RequestContext, namespace: &str, request: &Request<'_>) -> bool {
        self.bindings_of(user, namespace)
            .filter_map(|binding| self.rules_of(binding))
            .any(|rules| rules.iter().any(|rule| rbac::allows(rule, request)))
    }

    pub fn explain(&self, user: &RequestContext, namespace: &str, request: &Request<'_>) -> AccessDecision {
        let mut errors = Vec::new();
        for binding in self.bindings_of(user, namespace) {
            match self.rules_of(binding) {
                Some(rules) if rules.iter().any(|rule| rbac::allows(rule, request)) => {
                    let reason = format!("RBAC: allowed by {}", binding.describe(user));
                    return AccessDecision { is_allowed: true, is_denied: false, reason };
                }
                Some(_) => {}
                None => add(&mut errors, missing_role(&binding.role)),
            }
        }
        let reason = match errors.as_slice() {
            [] => String::new(),
            [only] => format!("RBAC: {only}"),
            all => format!("RBAC: [{}]", all.join(", ")),
        };
        AccessDecision { is_allowed: false, is_denied: false, reason }
    }

    pub fn rules(&self, user: &RequestContext, namespace: &str) -> (Vec<PolicyRule>, Vec<String>) {
        let (mut seen, mut rules, mut errors) = (Vec::new(), Vec::new(), Vec::new());
        for binding in self.bindings_of(user, namespace) {
            // A binding may name the user and some of the user's groups.
            if seen.iter().any(|known| std::ptr::eq(*known, binding)) {
                continue;
            }
            seen.push(binding);
            match self.rules_of(binding) {
                Some(found) => rules.extend(found.iter().cloned()),
                None => add(&mut errors, missing_role(&binding.role)),
            }
        }
        (rules, errors)
    }
}

fn add(errors: &mut Vec<String>, error: String) {
    if !errors.contains(&error) {
        errors.push(error);
    }
}

/// The error about a binding whose role does not exist.
pub fn missing_role(role: &RoleRef) -> String {
    format!("{}.{} {:?} not found", role.kind.to_lowercase(), rbac::GROUP, role.name)
}

impl Binding {
    /// `ClusterRoleBinding "a" of ClusterRole "view" to User "ann"`, with the first subject that is the user.
    fn describe(&self, user: &RequestContext) -> String {
        let subject = self.subjects.iter().find(|subject| self.means(subject, user));
        let subject = subject.map(|subject| {
            let name = match subject.kind.as_str() {
                "ServiceAccount" => format!("{}/{}", subject.name, self.namespace_of(subject)),
                _ => subject.name.clone(),
            };
            format!(" to {} {name:?}", subject.kind)
        });
        let (kind, name) = match self.namespace.as_str() {
            "" => ("ClusterRoleBinding", self.name.clone()),
            namespace => ("RoleBinding", format!("{}/{namespace}", self.name)),
        };
        format!("{kind} {name:?} of {} {:?}{}", self.role.kind, self.role.name, subject.unwrap_or_default())
    }

    fn means(&self, subject: &Subject, user: &RequestContext) -> bool {
        match subject.kind.as_str() {
            "User" => subject.name == user.user,
            "Group" => user.groups.contains(&subject.name),
            _ => {
                let account = user.user.strip_prefix(SERVICE_ACCOUNT).and_then(|account| account.split_once(':'));
                account == Some((self.namespace_of(subject), subject.name.as_str()))
            }
        }
    }

    /// The namespace of a service account: by default that of the binding.
    fn namespace_of<'a>(&'a self, subject: &'a Subject) -> &'a str {
        if subject.namespace.is_empty() { &self.namespace } else { &subject.namespace }
    }
}

#[cfg(test)]
#[path = "index_tests.rs"]
mod tests;
