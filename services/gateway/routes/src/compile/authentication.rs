//! Resolves the Secrets and servers with which rules authenticate. A rule that cannot authenticate is closed.

use gateway_table::{Attachment, BackendTls, BasicAuth, Message, Policy, Rule, Table, UNAUTHENTICATED};
use objects::gateway::SHARED_NAMESPACE;

use super::{gateway::Gateway, references::Resolver};
use crate::{
    access::Server,
    desired::Problem,
    entry::Content,
    ingress::closed,
    key::{Key, Kind},
    route::{BackendRef, Transport, whole_host},
};

const REASON: &str = "InvalidAuthentication";
const FORMATS: &str =
    "up to 1000 users with bcrypt (cost up to 12), apr1, SHA or SHA-crypt (up to 100000 rounds) hashes";
/// Each rule has a copy of its users.
const COPIES_BYTES_MAX: usize = 1 << 20;

/// Completes the policies of `rules`, and returns the first problem.
pub fn authenticate(gateway: &mut Gateway<'_>, from: &Key, rules: &mut [Rule]) -> Option<Problem> {
    let (mut first, mut bytes) = (None, 0);
    for rule in rules {
        let Some(policy) = rule.policy.as_deref_mut().filter(|policy| policy.authenticates()) else { continue };
        let resolved = if bytes > COPIES_BYTES_MAX {
            Err(Problem::new(REASON, "there are too many paths for this number of users; combine some paths"))
        } else {
            resolve(gateway, from, policy)
        };
        bytes += policy.encoded_len();
        let problem = resolved.unwrap_or_else(|Problem { reason, message }| {
            (rule.status, rule.policy) = (503, None);
            Some(Problem::new(
                reason,
                format!("requests get status 503, because they cannot be authenticated: {message}"),
            ))
        });
        first = first.or(problem);
    }
    first
}

/// Closes the hosts of a restricted route that exceeds its budget, because their other routes would serve its paths.
/// There is one entry per host, however many routes are rejected.
pub fn block_hosts(table: &mut Table, attachments: &[Attachment]) {
    for Attachment { listener, hostnames } in attachments {
        for host in hostnames.iter().map(Some).chain(hostnames.is_empty().then_some(None)) {
            let route = table.routes.entry(format!("blocked/{}", host.map_or("", String::as_str))).or_default();
            route.rules = vec![closed(whole_host())];
            if route.attachments.iter().all(|attachment| attachment.listener != *listener) {
                route
                    .attachments
                    .push(Attachment { listener: listener.clone(), hostnames: Vec::from_iter(host.cloned()) });
            }
        }
    }
}

/// `Ok` may have a problem that affects only some users.
fn resolve(gateway: &mut Gateway<'_>, from: &Key, policy: &mut Policy) -> Result<Option<Problem>, Problem> {
    policy.denied_sources.push(UNAUTHENTICATED.to_owned());
    if let Some(external) = policy.external_auth.as_deref_mut().filter(|external| external.filter.is_none()) {
        external.backend = server_backend(gateway, from, &external.url)?;
    }
    policy.basic_auth.as_deref_mut().map_or(Ok(None), |basic| read_users(gateway.resolver, from, basic))
}

fn read_users(resolver: &Resolver<'_>, from: &Key, basic: &mut BasicAuth) -> Result<Option<Problem>, Problem> {
    let secret = Key::new(Kind::Secret, &from.namespace, &basic.secret);
    let passwords = resolver.credentials(&secret, REASON)?.passwords.as_deref();
    let users = passwords.map(|passwords| if basic.is_map { &passwords.map } else { &passwords.file });
    let Some(users) = users.filter(|users| !users.hashes.is_empty()) else {
        let place = if basic.is_map { "a key for each of" } else { "the key auth, with an htpasswd file of" };
        return Err(Problem::new(REASON, format!("{secret} must have {place} {FORMATS}")));
    };
    basic.users.clone_from(&users.hashes);
    Ok((users.skipped > 0).then(|| {
        Problem::new(
            REASON,
            format!("{} of the users in {secret} cannot log in; the gateway supports {FORMATS}", users.skipped),
        )
    }))
}

/// The key of the backend for `url`, which is empty for a host of the Gateway.
fn server_backend(gateway: &mut Gateway<'_>, from: &Key, url: &str) -> Result<String, Problem> {
    let server = Server::of(url).ok_or_else(|| {
        Problem::new(
            REASON,
            "the authentication URL must name SERVICE.NAMESPACE.svc, $host, or a host that this Gateway serves",
        )
    })?;
    let Server::Service { service, port, uses_tls } = server else { return Ok(String::new()) };
    if let Err(problem) = gateway.resolver.permit(from, &service)
        && let Some(obstacle) = obstacle(gateway, from, &service)
    {
        return Err(Problem::new(problem.reason, format!("{}, because {obstacle}", problem.message)));
    }
    // ingress-nginx does not verify the server's certificate either.
    let server_name = format!("{}.{}.svc", service.name, service.namespace);
    let tls = uses_tls.then(|| BackendTls { server_name, skip_verification: true, ..BackendTls::default() });
    let mut reference = BackendRef::new(from, service, port.to_owned(), Transport::Stream);
    reference.id.push_str(if uses_tls { "+auth+tls" } else { "+auth" });
    gateway.backends.serve_permitted(from, &reference, tls)?;
    Ok(reference.id)
}

/// Why pods in the namespace of `from` might be unable to reach what the proxy reaches through `service`.
fn obstacle(gateway: &Gateway<'_>, from: &Key, service: &Key) -> Option<&'static str> {
    let (resolver, snapshot) = (gateway.resolver, gateway.resolver.snapshot);
    let Some(Content::Service { selector, .. }) = resolver.get(service) else { return None };
    if &*service.namespace == SHARED_NAMESPACE {
        return Some("system Services can lead to nodes");
    }
    if selector.is_empty() || snapshot.endpoints(service).any(|endpoint| !endpoint.is_selected) {
        return Some("its endpoints do not come from a pod selector");
    }
    let own = &gateway.reachability.addresses;
    if snapshot.endpoints(service).any(|endpoint| own.contains(&endpoint.address.ip().to_string())) {
        return Some("its pods use the network of a gateway node");
    }
    let is_isolated = snapshot.isolations(&from.namespace).any(|policy| policy.restricts_egress)
        || snapshot.isolations(&service.namespace).any(|policy| policy.may_protect(selector));
    is_isolated.then_some("a NetworkPolicy may separate the two namespaces")
}
