//! The gateway's evidence about routes and Ingresses.

use api_client::Target;

use super::Snapshot;
use crate::{
    query::{Query, QueryResult},
    report::ObjectRef,
    traffic::{Request, Traffic},
};

impl Snapshot {
    /// Leaves out what visitors can influence (traffic, logs of running containers), and what arrives later from outside
    /// (DNS records, certificates, external addresses).
    #[must_use]
    pub fn for_release(self) -> Self {
        Self { is_for_release: true, checks_routes: true, ..self }
    }

    pub(crate) fn checking_routes(self, checks_routes: bool) -> Self {
        Self { checks_routes, ..self }
    }

    pub fn is_for_release(&self) -> bool {
        self.is_for_release
    }

    /// Whether an object that the snapshot lacks is known not to exist.
    pub(crate) fn has_read(&self, target: Target) -> bool {
        self.is_known(Query::Objects(target))
    }

    /// The last hour of the route that was created at `created_seconds`. Returns `None` if it is not known.
    pub fn traffic(&self, route: &ObjectRef, created_seconds: i64) -> Option<Traffic> {
        if self.is_for_release {
            return Some(Traffic::default());
        }
        // One request serves all routes of a namespace, if the user may list them.
        let all = Query::Traffic(ObjectRef { name: String::new(), ..route.clone() });
        let found = match self.result(all.clone(), true) {
            Some(QueryResult::Traffic(found)) if !found.is_truncated => found,
            _ => match self.result(Query::Traffic(route.clone()), self.answers.contains_key(&all))? {
                QueryResult::Traffic(found) => found,
                _ => return None,
            },
        };
        let own = found.routes.iter().find(|one| one.name == route.name && one.created_seconds >= created_seconds);
        let mut traffic = own.map(Traffic::from).or_else(|| found.skipped_nodes.is_empty().then(Traffic::default))?;
        if self.is_redacted {
            // Paths can contain tokens.
            traffic.errors.iter_mut().filter(|error| error.path != "/").for_each(|error| error.path = "/...".into());
        }
        Some(traffic)
    }

    /// The results of requesting the route's own paths now. Callers that poll send them only if the route `is_suspect`.
    pub fn route_checks(&self, route: &ObjectRef, is_suspect: bool) -> Vec<Request> {
        match self.result(Query::RouteCheck(route.clone()), self.checks_routes || is_suspect) {
            Some(QueryResult::Traffic(found)) => {
                found.routes.iter().flat_map(|route| &route.checks).map(Request::from).collect()
            }
            _ => Vec::new(),
        }
    }
}
