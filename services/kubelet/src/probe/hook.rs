//! HTTP lifecycle hooks.

use std::time::Duration;

use proto::k8s::core::v1::{HttpGetAction, HttpHeader};

use super::{ProbeError, ProbeTarget, Prober};

impl Prober {
    /// Unlike a probe, a hook succeeds with any status code. See `runHTTPHandler` in
    /// <https://github.com/kubernetes/kubernetes/blob/v1.36.0/pkg/kubelet/lifecycle/handlers.go>.
    pub(super) async fn http_hook(
        &self,
        action: &HttpGetAction,
        target: &ProbeTarget,
        limit: Duration,
    ) -> Result<(), ProbeError> {
        outcome(self.http(&with_user_agent(action.clone()), target, limit).await)
    }
}

fn with_user_agent(mut action: HttpGetAction) -> HttpGetAction {
    if !action.http_headers.iter().any(|header| header.name.eq_ignore_ascii_case("user-agent")) {
        action.http_headers.push(HttpHeader { name: "User-Agent".into(), value: "kube-lifecycle/1.36".into() });
    }
    action
}

fn outcome(response: Result<String, ProbeError>) -> Result<(), ProbeError> {
    match response {
        Ok(_) | Err(ProbeError::HttpStatus(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hook_fails_only_without_a_response() {
        assert_eq!(outcome(Err(ProbeError::HttpStatus(503))), Ok(()));
        assert!(outcome(Err(ProbeError::Failed("connection refused".into()))).is_err());
    }

    #[test]
    fn hook_has_its_own_default_user_agent() {
        let mut action = with_user_agent(HttpGetAction::default());
        assert!(action.http_headers[0].value.starts_with("kube-lifecycle/"));
        action.http_headers[0].value = "drain".into();
        assert_eq!(with_user_agent(action.clone()), action);
    }
}
