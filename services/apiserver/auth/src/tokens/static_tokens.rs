//! Tokens from a file, in Kubernetes' format: lines of `token,user,uid,"group1,group2"`.

use std::{collections::HashMap, fmt, sync::Arc};

use apiserver_request::{RequestContext, user::AUTHENTICATED};
use sha2::{Digest, Sha256};

use super::verified::TokenHash;

/// Why a token file is rejected.
#[derive(Debug, thiserror::Error)]
pub enum TokenFileError {
    #[error("the file is not valid CSV")]
    Csv,
    #[error("line {0} needs at least three fields: token,user,uid")]
    MissingFields(u64),
    #[error("line {0} has an empty token or user")]
    EmptyField(u64),
    #[error("line {0} has the same token as an earlier line")]
    Duplicate(u64),
}

/// Users by the hash of their token.
#[derive(Clone, Default)]
pub struct StaticTokens(Arc<HashMap<TokenHash, Arc<RequestContext>>>);

/// Shows no tokens, and no hashes of them.
impl fmt::Debug for StaticTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} static tokens", self.0.len())
    }
}

impl StaticTokens {
    /// Reads the text of a file.
    ///
    /// # Errors
    /// Names the line, and not what stands there.
    pub fn parse(text: &str) -> Result<Self, TokenFileError> {
        let mut users = HashMap::new();
        let mut lines = csv::ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .trim(csv::Trim::All)
            .from_reader(text.as_bytes());
        for line in lines.records() {
            let line = line.map_err(|_| TokenFileError::Csv)?;
            let number = line.position().map_or(0, csv::Position::line);
            let fields: Vec<&str> = line.iter().collect();
            let [token, user, uid, groups @ ..] = &fields[..] else {
                return Err(TokenFileError::MissingFields(number));
            };
            if token.is_empty() || user.is_empty() {
                return Err(TokenFileError::EmptyField(number));
            }
            let groups = groups.first().into_iter().flat_map(|groups| groups.split(','));
            let groups = groups.map(str::trim).filter(|group| !group.is_empty()).chain([AUTHENTICATED]);
            let context = RequestContext {
                user: (*user).to_owned(),
                groups: groups.map(str::to_owned).collect(),
                uid: (*uid).to_owned(),
                ..RequestContext::default()
            };
            if users.insert(Sha256::digest(token).into(), Arc::new(context)).is_some() {
                return Err(TokenFileError::Duplicate(number));
            }
        }
        Ok(Self(Arc::new(users)))
    }

    pub fn user(&self, hash: &TokenHash) -> Option<Arc<RequestContext>> {
        self.0.get(hash).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_a_user() {
        let tokens = StaticTokens::parse("t1,jane,1\nt2,joe,2,\"devs,testers\"\n").unwrap();
        let joe = tokens.user(&Sha256::digest("t2").into()).unwrap();
        assert_eq!((joe.user.as_str(), joe.uid.as_str()), ("joe", "2"));
        assert_eq!(joe.groups, ["devs", "testers", AUTHENTICATED]);
        assert!(tokens.user(&Sha256::digest("t3").into()).is_none());
        assert_eq!(format!("{tokens:?}"), "2 static tokens");
    }

    #[test]
    fn a_wrong_line_is_named_without_its_token() {
        let problem = |text: &str| StaticTokens::parse(text).unwrap_err().to_string();
        assert_eq!(problem("t1,jane,1\nsecret,joe"), "line 2 needs at least three fields: token,user,uid");
        assert_eq!(problem("secret,,1"), "line 1 has an empty token or user");
        assert_eq!(problem("t1,jane,1\nt1,joe,2"), "line 2 has the same token as an earlier line");
    }
}
