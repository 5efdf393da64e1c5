//! A CertificateSigningRequest names the user who created it. Signers rely on it: a client cannot claim another name.

use proto::k8s::certificates::v1::{CertificateSigningRequest, ExtraValue};

use crate::{api::RequestContext, registry::AnyObject};

pub(crate) fn set(context: &RequestContext, object: &mut dyn AnyObject) {
    let Some(request) = object.as_kind_mut::<CertificateSigningRequest>() else { return };
    let spec = request.spec.get_or_insert_default();
    spec.username.clone_from(&context.user);
    spec.groups.clone_from(&context.groups);
    spec.uid.clone_from(&context.uid);
    let extra = context.extra.iter().map(|(key, values)| (key.clone(), ExtraValue { items: values.clone() }));
    spec.extra = extra.collect();
}
