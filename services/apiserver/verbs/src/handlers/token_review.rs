//! TokenReview: whose token is this? And the user of a request as an API object.

use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError},
};
use proto::k8s::authentication::v1::{ExtraValue, TokenReview, TokenReviewStatus, UserInfo};

use crate::handlers::Api;

impl Api {
    pub(super) async fn review_token(&self, mut review: TokenReview) -> Result<TokenReview> {
        let spec = review.spec.clone().unwrap_or_default();
        if spec.token.is_empty() {
            return Err(StatusError::bad_request("spec.token is required: specify the token to review"));
        }
        let own = &self.authentication.options.audiences;
        let wanted = if spec.audiences.is_empty() { own.clone() } else { spec.audiences };
        let rejected = |error: String| TokenReviewStatus { error, ..TokenReviewStatus::default() };
        review.status = Some(match self.authentication.verify_token(&spec.token, self).await {
            Ok(token) => match token.accepted_by(&wanted, own) {
                audiences if audiences.is_empty() => {
                    rejected(format!("the token is not valid for the audiences {}", wanted.join(", ")))
                }
                audiences => TokenReviewStatus {
                    authenticated: true,
                    user: Some(user_info(&token.user)),
                    audiences,
                    error: String::new(),
                },
            },
            Err(error) if error.code() == 401 => rejected(error.message().to_owned()),
            Err(error) => return Err(error),
        });
        Ok(review)
    }
}

/// The user of a request, for reviews.
pub(super) fn user_info(context: &RequestContext) -> UserInfo {
    let RequestContext { user, groups, uid, extra } = context.clone();
    let extra = extra.into_iter().map(|(key, items)| (key, ExtraValue { items }));
    UserInfo { username: user, uid, groups, extra: extra.collect() }
}
