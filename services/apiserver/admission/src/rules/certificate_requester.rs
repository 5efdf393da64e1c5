//! A CertificateSigningRequest names the user who created it. Signers rely on it: a client cannot claim another name.

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use proto::k8s::certificates::v1::{CertificateSigningRequest, ExtraValue};

use crate::rule::Attempt;

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(request) = object.as_kind_mut::<CertificateSigningRequest>() else { return Ok(()) };
    let spec = request.spec.get_or_insert_default();
    spec.username.clone_from(&attempt.state.user);
    spec.groups.clone_from(&attempt.state.groups);
    spec.uid.clone_from(&attempt.state.uid);
    let extra = attempt.state.extra.iter().map(|(key, values)| (key.clone(), ExtraValue { items: values.clone() }));
    spec.extra = extra.collect();
    Ok(())
}
