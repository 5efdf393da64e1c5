//! etcd's errors. Clients match on their texts and codes.

use tonic::{Code, Status};

/// An error with etcd's text and gRPC code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EtcdError {
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    #[error("etcdserver: key not found")]
    KeyNotFound,
    #[error("etcdserver: value is provided")]
    ValueProvided,
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    #[error("etcdserver: invalid sort option")]
    InvalidSortOption,
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    #[error("etcdserver: lease already exists")]
    LeaseExists,
    #[error("etcdserver: too large lease TTL")]
    LeaseTtlTooLarge,
    #[error("etcdserver: request is too large")]
    RequestTooLarge,
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    #[error("etcdserver: too many requests")]
    TooManyRequests,
    #[error("etcdserver: no leader")]
    NoLeader,
    #[error("etcdserver: not leader")]
    NotLeader,
    #[error("etcdserver: leader changed")]
    LeaderChanged,
    #[error("etcdserver: request timed out")]
    Timeout,
    #[error("etcdserver: request timed out, possibly due to previous leader failure")]
    TimeoutLeaderFailed,
    #[error("etcdserver: request timed out, possibly due to connection lost")]
    TimeoutConnectionLost,
    #[error("etcdserver: server stopped")]
    Stopped,
    #[error("etcdserver: member not found")]
    MemberNotFound,
    #[error("etcdserver: member ID already exist")]
    MemberExists,
    #[error("etcdserver: Peer URLs already exists")]
    PeerUrlExists,
    #[error("etcdserver: re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    #[error("etcdserver: given member URLs are invalid")]
    BadUrls,
    #[error("etcdserver: can only promote a learner member")]
    MemberNotLearner,
    #[error("etcdserver: can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    #[error("etcdserver: too many learner members in cluster")]
    TooManyLearners,
    #[error("etcdserver: rpc not supported for learner")]
    NotForLearner,
    #[error("the member has been permanently removed from the cluster")]
    MemberRemoved,
    #[error("etcdserver: unhealthy cluster")]
    Unhealthy,
    #[error("etcdserver: bad leader transferee")]
    BadTransferee,
    #[error("etcdserver: request timed out, leader transfer took too long")]
    TransferTimeout,
    #[error("etcdserver: root user does not exist")]
    RootUserMissing,
    #[error("etcdserver: root user does not have root role")]
    RootRoleMissing,
    #[error("etcdserver: user name already exists")]
    UserExists,
    #[error("etcdserver: user name is empty")]
    UserEmpty,
    #[error("etcdserver: user name not found")]
    UserNotFound,
    #[error("etcdserver: role name already exists")]
    RoleExists,
    #[error("etcdserver: role name not found")]
    RoleNotFound,
    #[error("etcdserver: role name is empty")]
    RoleEmpty,
    #[error("etcdserver: authentication failed, invalid user ID or password")]
    AuthFailed,
    #[error("etcdserver: permission not given")]
    PermissionNotGiven,
    #[error("etcdserver: permission denied")]
    PermissionDenied,
    #[error("etcdserver: role is not granted to the user")]
    RoleNotGranted,
    #[error("etcdserver: permission is not granted to the role")]
    PermissionNotGranted,
    #[error("etcdserver: authentication is not enabled")]
    AuthNotEnabled,
    #[error("etcdserver: invalid auth token")]
    InvalidToken,
    #[error("etcdserver: invalid auth management")]
    InvalidAuthManagement,
    #[error("auth: authentication failed, password was given for no password user")]
    NoPasswordUser,
}

/// All errors, for lookup by text.
const ALL: &[EtcdError] = &[
    EtcdError::EmptyKey,
    EtcdError::KeyNotFound,
    EtcdError::ValueProvided,
    EtcdError::LeaseProvided,
    EtcdError::TooManyOps,
    EtcdError::DuplicateKey,
    EtcdError::InvalidSortOption,
    EtcdError::Compacted,
    EtcdError::FutureRevision,
    EtcdError::NoSpace,
    EtcdError::LeaseNotFound,
    EtcdError::LeaseExists,
    EtcdError::LeaseTtlTooLarge,
    EtcdError::RequestTooLarge,
    EtcdError::TooManyRequests,
    EtcdError::Corrupt,
    EtcdError::NoLeader,
    EtcdError::NotLeader,
    EtcdError::LeaderChanged,
    EtcdError::Timeout,
    EtcdError::TimeoutLeaderFailed,
    EtcdError::TimeoutConnectionLost,
    EtcdError::Stopped,
    EtcdError::MemberNotFound,
    EtcdError::MemberExists,
    EtcdError::PeerUrlExists,
    EtcdError::NotEnoughStarted,
    EtcdError::BadUrls,
    EtcdError::MemberNotLearner,
    EtcdError::LearnerNotReady,
    EtcdError::TooManyLearners,
    EtcdError::NotForLearner,
    EtcdError::MemberRemoved,
    EtcdError::Unhealthy,
    EtcdError::BadTransferee,
    EtcdError::TransferTimeout,
    EtcdError::RootUserMissing,
    EtcdError::RootRoleMissing,
    EtcdError::UserExists,
    EtcdError::UserEmpty,
    EtcdError::UserNotFound,
    EtcdError::RoleExists,
    EtcdError::RoleNotFound,
    EtcdError::RoleEmpty,
    EtcdError::AuthFailed,
    EtcdError::PermissionNotGiven,
    EtcdError::PermissionDenied,
    EtcdError::RoleNotGranted,
    EtcdError::PermissionNotGranted,
    EtcdError::AuthNotEnabled,
    EtcdError::InvalidToken,
    EtcdError::InvalidAuthManagement,
    EtcdError::NoPasswordUser,
];

impl EtcdError {
    pub fn code(self) -> Code {
        match self {
            EtcdError::EmptyKey
            | EtcdError::KeyNotFound
            | EtcdError::ValueProvided
            | EtcdError::LeaseProvided
            | EtcdError::TooManyOps
            | EtcdError::DuplicateKey
            | EtcdError::InvalidSortOption
            | EtcdError::BadUrls
            | EtcdError::UserEmpty
            | EtcdError::RoleEmpty
            | EtcdError::AuthFailed
            | EtcdError::PermissionNotGiven
            | EtcdError::InvalidAuthManagement
            | EtcdError::RequestTooLarge => Code::InvalidArgument,
            EtcdError::Compacted | EtcdError::FutureRevision | EtcdError::LeaseTtlTooLarge => Code::OutOfRange,
            EtcdError::NoSpace | EtcdError::TooManyRequests => Code::ResourceExhausted,
            EtcdError::Corrupt => Code::DataLoss,
            EtcdError::PermissionDenied => Code::PermissionDenied,
            EtcdError::InvalidToken => Code::Unauthenticated,
            EtcdError::NoPasswordUser => Code::Unknown,
            EtcdError::LeaseNotFound | EtcdError::MemberNotFound => Code::NotFound,
            EtcdError::LeaseExists | EtcdError::NotLeader => Code::FailedPrecondition,
            EtcdError::BadTransferee
            | EtcdError::MemberExists
            | EtcdError::PeerUrlExists
            | EtcdError::NotEnoughStarted
            | EtcdError::MemberRemoved
            | EtcdError::MemberNotLearner
            | EtcdError::TooManyLearners
            | EtcdError::RootUserMissing
            | EtcdError::RootRoleMissing
            | EtcdError::UserExists
            | EtcdError::UserNotFound
            | EtcdError::RoleExists
            | EtcdError::RoleNotFound
            | EtcdError::RoleNotGranted
            | EtcdError::PermissionNotGranted
            | EtcdError::AuthNotEnabled
            | EtcdError::LearnerNotReady => Code::FailedPrecondition,
            EtcdError::NoLeader
            | EtcdError::LeaderChanged
            | EtcdError::Timeout
            | EtcdError::TimeoutLeaderFailed
            | EtcdError::TimeoutConnectionLost
            | EtcdError::TransferTimeout
            | EtcdError::Unhealthy
            | EtcdError::NotForLearner
            | EtcdError::Stopped => Code::Unavailable,
        }
    }

    /// The error with this text, as sent by another member.
    pub fn from_text(text: &str) -> Option<EtcdError> {
        ALL.iter().copied().find(|error| error.to_string() == text)
    }
}

impl From<EtcdError> for Status {
    fn from(error: EtcdError) -> Status {
        Status::new(error.code(), error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_names_one_refusal() {
        for error in ALL {
            assert_eq!(EtcdError::from_text(&error.to_string()), Some(*error));
        }
        assert_eq!(EtcdError::from_text("etcdserver: something else"), None);
    }
}
