//! Access reviews (`kubectl auth can-i`, `whoami`) and token reviews: objects that are answered and not stored.

use apiserver_admission::request::{Caller, RequestOptions};
use apiserver_request::{
    StoredObject, Target, WriteOptions, WriteResult,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use proto::{
    Kind,
    codec::ResourceInfo,
    k8s::authentication::v1::{SelfSubjectReview, SelfSubjectReviewStatus},
};

use super::{access_review, token_review::user_info};
use crate::handlers::Api;

/// Whether objects of this resource are answered and not stored.
pub(super) fn is_review(info: &ResourceInfo) -> bool {
    let named = &info.resource;
    matches!(
        (named.group.as_str(), named.plural.as_str()),
        (
            "authorization.k8s.io",
            "selfsubjectaccessreviews"
                | "selfsubjectrulesreviews"
                | "subjectaccessreviews"
                | "localsubjectaccessreviews"
        ) | ("authentication.k8s.io", "selfsubjectreviews" | "tokenreviews")
    )
}

impl Api {
    pub(super) fn review<'a>(
        &'a self,
        state: &'a RequestState,
        target: Target<'a>,
        raw: &'a [u8],
        options: &'a WriteOptions,
    ) -> BoxFuture<'a, Result<WriteResult>> {
        Box::pin(async move {
            self.authorize_early(state, Verb::Create, &target).await?;
            let caller = Caller { state, target, options: RequestOptions::Write(options) };
            let bytes = match target.resource.resource.plural.as_str() {
                "selfsubjectaccessreviews" => {
                    let mut review = self.admitted(caller, raw).await?;
                    access_review::answer_self(&self.authorizer, state, target.resource, &mut review).await?;
                    review.encode_to_vec()
                }
                "subjectaccessreviews" => {
                    let mut review = self.admitted(caller, raw).await?;
                    access_review::answer(&self.authorizer, target.resource, &mut review).await?;
                    review.encode_to_vec()
                }
                "localsubjectaccessreviews" => {
                    let mut review = self.admitted(caller, raw).await?;
                    access_review::answer_local(&self.authorizer, &target, &mut review).await?;
                    review.encode_to_vec()
                }
                "selfsubjectrulesreviews" => {
                    let mut review = self.admitted(caller, raw).await?;
                    access_review::answer_rules(&self.authorizer, state, &mut review)?;
                    review.encode_to_vec()
                }
                "tokenreviews" => self.review_token(self.admitted(caller, raw).await?).await?.encode_to_vec(),
                _ => {
                    let mut review: SelfSubjectReview = self.admitted(caller, raw).await?;
                    review.meta_mut().creation_timestamp = Some(self.now());
                    review.status = Some(SelfSubjectReviewStatus { user_info: Some(user_info(state)) });
                    review.encode_to_vec()
                }
            };
            let object = StoredObject::new(target.resource, 0, Bytes::from(bytes));
            Ok(WriteResult { object, created: true, warnings: Vec::new() })
        })
    }

    /// The review that a client has sent, as policies and webhooks leave it.
    async fn admitted<K: Kind>(&self, caller: Caller<'_>, raw: &[u8]) -> Result<K> {
        let mut review =
            K::decode(raw).map_err(|error| StatusError::bad_request(format!("cannot decode the review: {error}")))?;
        self.admission.dynamic.admit_unstored(caller, &mut review).await?;
        Ok(review)
    }
}
