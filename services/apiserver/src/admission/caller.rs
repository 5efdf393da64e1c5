//! Built-in rules about who writes: nodes, and users who give rights or certificates to others.

use super::rules::{
    certificate_requester, certificate_signer, deny_external_ips, node_restriction, param_access, role_escalation,
};
use crate::{
    api::{RequestContext, Target},
    handlers::Api,
    registry::AnyObject,
    status_error::Result,
};

impl Api {
    /// Checks a new object in its stored version, and notes its user where the object has a field for that.
    ///
    /// # Errors
    /// 403.
    pub(crate) async fn check_creator(
        &self,
        context: &RequestContext,
        target: &Target<'_>,
        object: &mut dyn AnyObject,
    ) -> Result<()> {
        node_restriction::validate_create(&self.objects, context, object, target.resource).await?;
        role_escalation::validate_create(self, context, target, object)?;
        param_access::validate(self, context, target, object, None)?;
        if self.options.denies_external_ips {
            deny_external_ips::validate(target, object, None)?;
        }
        certificate_requester::set(context, object);
        certificate_signer::validate_bundle(self, context, target, object, None)?;
        certificate_signer::validate_create(object, target.resource)
    }

    /// Checks a changed object in its stored version.
    ///
    /// # Errors
    /// 403.
    pub(crate) fn check_updater(
        &self,
        context: &RequestContext,
        target: &Target<'_>,
        new: &dyn AnyObject,
        old: &dyn AnyObject,
    ) -> Result<()> {
        node_restriction::validate_update(context, target, new, old)?;
        role_escalation::validate_update(self, context, target, new, old)?;
        param_access::validate(self, context, target, new, Some(old))?;
        if self.options.denies_external_ips {
            deny_external_ips::validate(target, new, Some(old))?;
        }
        certificate_signer::validate_bundle(self, context, target, new, Some(old))?;
        certificate_signer::validate_update(self, context, target, new, old)
    }
}
