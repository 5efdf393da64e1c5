//! Credentials that are no certificate: tokens from a text, a file or a plugin, and the user to act as.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use jiff::Timestamp;
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use process_runtime::tls::CredentialSource;

use crate::exec_plugin::{ExecCredential, ExecPlugin};

/// A token file is read again after this time: kubelets replace the tokens of pods long before they expire.
const FILE_INTERVAL: Duration = Duration::from_secs(10);

/// A bearer token.
pub(crate) enum Token {
    Text(String),
    File { path: PathBuf, read: Mutex<Option<(Instant, String)>> },
    Plugin { plugin: Box<ExecPlugin>, last: Box<Mutex<ExecCredential>> },
}

impl Token {
    pub fn of_file(path: PathBuf) -> Self {
        Self::File { path, read: Mutex::default() }
    }

    fn current(&self) -> io::Result<String> {
        match self {
            Self::Text(token) => Ok(token.clone()),
            Self::File { path, read } => {
                let mut read = read.lock();
                if let Some((_, token)) = read.as_ref().filter(|(when, _)| when.elapsed() < FILE_INTERVAL) {
                    return Ok(token.clone());
                }
                match std::fs::read_to_string(path) {
                    Ok(text) => Ok(read.insert((Instant::now(), text.trim().to_owned())).1.clone()),
                    // The file is being replaced: the last token is valid for a while.
                    Err(error) => read.as_ref().map(|(_, token)| token.clone()).ok_or_else(|| {
                        io::Error::new(error.kind(), format!("cannot read the token file {}: {error}", path.display()))
                    }),
                }
            }
            Self::Plugin { plugin, last } => {
                let mut last = last.lock();
                if last.expires.is_some_and(|expires| expires <= Timestamp::now()) {
                    *last = plugin.run().map_err(io::Error::other)?;
                }
                Ok(last.token.clone())
            }
        }
    }
}

/// The headers that a client adds to its requests.
pub(crate) struct Credentials {
    pub token: Option<Arc<Token>>,
    /// Of the user to act as.
    pub impersonation: HeaderMap,
}

impl CredentialSource for Credentials {
    fn headers(&self) -> BoxFuture<'_, io::Result<HeaderMap>> {
        Box::pin(async move {
            let mut headers = self.impersonation.clone();
            if let Some(token) = self.token.clone() {
                // A plugin may ask its user to log in, which takes long.
                let token = match &*token {
                    Token::Plugin { .. } => tokio::task::spawn_blocking(move || token.current()).await??,
                    Token::Text(_) | Token::File { .. } => token.current()?,
                };
                let mut value = HeaderValue::from_str(&format!("Bearer {token}"))
                    .map_err(|_| io::Error::other("the token contains invalid characters"))?;
                value.set_sensitive(true);
                headers.insert(header::AUTHORIZATION, value);
            }
            Ok(headers)
        })
    }
}

/// The user to act as (`--as`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impersonation {
    pub user: String,
    pub groups: Vec<String>,
    pub uid: String,
    /// Key and value.
    pub extra: Vec<(String, String)>,
}

impl Impersonation {
    /// # Errors
    /// Names the value that cannot be sent.
    pub(crate) fn headers(&self) -> Result<HeaderMap, String> {
        let mut headers = HeaderMap::new();
        let mut add = |name: &str, value: &str| {
            let wrong = || format!("{value:?} is not a valid value for the {name} header");
            let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| wrong())?;
            headers.append(name, HeaderValue::from_str(value).map_err(|_| wrong())?);
            Ok::<_, String>(())
        };
        if !self.user.is_empty() {
            add("impersonate-user", &self.user)?;
        }
        for group in &self.groups {
            add("impersonate-group", group)?;
        }
        if !self.uid.is_empty() {
            add("impersonate-uid", &self.uid)?;
        }
        for (key, value) in &self.extra {
            add(&format!("impersonate-extra-{}", escaped(key)), value)?;
        }
        Ok(headers)
    }
}

/// A key as the name of a header has it: percent-encoded where it has other letters.
fn escaped(key: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(&key.to_lowercase(), ESCAPED).to_string().to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_token_file_is_read_anew_and_survives_its_replacement() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        std::fs::write(&path, "one\n").unwrap();
        let token = Token::of_file(path.clone());
        assert_eq!(token.current().unwrap(), "one");
        let Token::File { read, .. } = &token else { panic!() };
        let expire = || read.lock().as_mut().unwrap().0 -= FILE_INTERVAL;
        std::fs::write(&path, "two").unwrap();
        expire();
        assert_eq!(token.current().unwrap(), "two");
        std::fs::remove_file(&path).unwrap();
        expire();
        assert_eq!(token.current().unwrap(), "two");
        assert!(Token::of_file(path).current().unwrap_err().to_string().contains("read the token file"));
    }

    #[test]
    fn the_user_to_act_as_becomes_headers() {
        let jane = Impersonation {
            user: "jane".into(),
            groups: vec!["a".into(), "b".into()],
            extra: vec![("example.com/Scope".into(), "read".into())],
            ..Default::default()
        };
        let headers = jane.headers().unwrap();
        assert_eq!(headers["impersonate-user"], "jane");
        assert_eq!(headers.get_all("impersonate-group").iter().count(), 2);
        assert_eq!(headers["impersonate-extra-example.com%2fscope"], "read");
        assert!(Impersonation { user: "a\nb".into(), ..Default::default() }.headers().is_err());
    }
}
