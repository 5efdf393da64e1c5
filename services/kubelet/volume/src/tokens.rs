//! Service-account tokens in projected volumes.
//!
//! A token is requested for one pod, and renewed long before it expires. The last one is kept in memory, so that containers
//! restart while the API is unavailable.

use std::{collections::HashMap, sync::Arc, time::Duration};

use api_client::Client;
use futures::{FutureExt, future::BoxFuture};
use jiff::{SignedDuration, Timestamp};
use objects::pod::spec;
use parking_lot::Mutex;
use process_runtime::{
    clock::{Clock, later},
    shutdown::Shutdown,
    tick,
};
use proto::{
    Kind,
    k8s::{
        authentication::v1::{BoundObjectReference, TokenRequestSpec, TokenRequestStatus},
        core::v1::{Pod, ServiceAccountTokenProjection, Volume},
        storage::v1::TokenRequest,
    },
};
use tokio::sync::mpsc;
use tracing::warn;

use super::{Error, projections};

/// The life of a token whose volume names none.
const SECONDS: i64 = 3600;
/// Older tokens are renewed, however long they are valid.
const AGE_MAX: SignedDuration = SignedDuration::from_hours(24);
/// How often due tokens are looked for. The shortest-lived ones are due two minutes before they expire.
const INTERVAL: Duration = Duration::from_secs(10);
/// Delay before a failed renewal is retried.
const RETRY: SignedDuration = SignedDuration::from_secs(30);

/// What a volume wants a token for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenUse {
    /// Empty: the API server.
    audience: String,
    seconds: i64,
}

impl From<&ServiceAccountTokenProjection> for TokenUse {
    fn from(source: &ServiceAccountTokenProjection) -> Self {
        Self { audience: source.audience.clone(), seconds: source.expiration_seconds.unwrap_or(SECONDS) }
    }
}

/// The tokens of one pod.
pub type Tokens = HashMap<TokenUse, String>;

#[derive(Clone, Debug)]
struct Token {
    text: String,
    issued_at: Timestamp,
    expires_at: Timestamp,
}

impl Token {
    /// After 80 % of its life, at the latest after a day.
    fn renew_at(&self) -> Timestamp {
        let life = self.expires_at.duration_since(self.issued_at);
        later(self.issued_at, (life * 4 / 5).min(AGE_MAX))
    }
}

struct CachedTokens {
    tokens: HashMap<TokenUse, Token>,
    /// When the first of them must be renewed.
    renew_at: Timestamp,
    /// The last renewal failed, and was logged.
    is_failing: bool,
}

/// Requests a token; takes the account's namespace and name.
type Issue = dyn Fn(String, String, TokenRequestSpec) -> BoxFuture<'static, Result<TokenRequestStatus, api_client::Error>>
    + Send
    + Sync;

/// The tokens of all pods of a node.
pub struct PodTokens {
    issue: Box<Issue>,
    clock: Arc<dyn Clock>,
    /// By pod uid.
    held: Mutex<HashMap<String, CachedTokens>>,
    /// Those of CSI drivers, by pod uid. They are renewed when the driver is called.
    of_drivers: Mutex<HashMap<(String, TokenUse), Token>>,
}

impl PodTokens {
    pub fn new(client: Client, clock: Arc<dyn Clock>) -> Self {
        let issue = move |namespace: String, account: String, spec| {
            let client = client.clone();
            async move { client.create_token(&namespace, &account, spec).await }.boxed()
        };
        Self { issue: Box::new(issue), clock, held: Mutex::default(), of_drivers: Mutex::default() }
    }

    /// The tokens that a CSI driver gets for a pod, as JSON by their audience.
    ///
    /// # Errors
    /// The API gives no token.
    pub(crate) async fn for_driver(&self, pod: &Pod, requests: &[TokenRequest]) -> Result<String, String> {
        let mut tokens = serde_json::Map::new();
        for TokenRequest { audience, expiration_seconds } in requests {
            let wanted = TokenUse { audience: audience.clone(), seconds: expiration_seconds.unwrap_or(SECONDS) };
            let key = (pod.meta().uid.clone(), wanted.clone());
            let (known, now) = (self.of_drivers.lock().get(&key).cloned(), self.clock.now());
            let token = match known {
                Some(known) if now < known.renew_at() => known,
                Some(known) if now < known.expires_at => self.request(pod, &wanted).await.unwrap_or(known),
                _ => self.request(pod, &wanted).await.map_err(|error| format!("failed to fetch token: {error}"))?,
            };
            self.of_drivers.lock().insert(key, token.clone());
            let expires_at = Timestamp::from_second(token.expires_at.as_second()).unwrap_or_default().to_string();
            let token = serde_json::json!({ "token": token.text, "expirationTimestamp": expires_at });
            tokens.insert(audience.clone(), token);
        }
        Ok(serde_json::Value::from(tokens).to_string())
    }

    /// The tokens that a volume wants; renews those that are due.
    ///
    /// # Errors
    /// Names the volume. There is no token, or it has expired, and the API gives no new one.
    pub async fn for_volume(&self, pod: &Pod, volume: &Volume) -> Result<Tokens, Error> {
        let mut tokens = Tokens::new();
        let wanted = wanted(volume);
        if wanted.is_empty() {
            return Ok(tokens);
        }
        let uid = &pod.meta().uid;
        let retry_at = later(self.clock.now(), RETRY);
        // Before the first request, which may fail: the pod may run already.
        let new = || CachedTokens { tokens: HashMap::new(), renew_at: retry_at, is_failing: false };
        self.held.lock().entry(uid.clone()).or_insert_with(new);
        for wanted in wanted {
            let token = self.token(pod, &wanted).await;
            let token = token.map_err(|why| Error::Volume { volume: volume.name.clone(), why })?;
            tokens.insert(wanted, token);
        }
        if let Some(held) = self.held.lock().get_mut(uid) {
            let renew_at = held.tokens.values().map(Token::renew_at).min();
            // The renewal may just have failed.
            held.renew_at = renew_at.map_or(retry_at, |at| at.max(retry_at));
        }
        Ok(tokens)
    }

    async fn token(&self, pod: &Pod, wanted: &TokenUse) -> Result<String, String> {
        let uid = &pod.meta().uid;
        let known = self.held.lock().get(uid).and_then(|held| held.tokens.get(wanted).cloned());
        let now = self.clock.now();
        if let Some(known) = known.as_ref().filter(|known| now < known.renew_at()) {
            return Ok(known.text.clone());
        }
        match (self.request(pod, wanted).await, known) {
            (Ok(token), _) => {
                let text = token.text.clone();
                if let Some(held) = self.held.lock().get_mut(uid) {
                    held.tokens.insert(wanted.clone(), token);
                    held.is_failing = false;
                }
                Ok(text)
            }
            (Err(error), Some(known)) if now < known.expires_at => {
                let mut held = self.held.lock();
                if held.get_mut(uid).is_some_and(|held| !std::mem::replace(&mut held.is_failing, true)) {
                    warn!(error, "cannot renew a service account token, retrying");
                }
                Ok(known.text)
            }
            (Err(error), Some(_)) => Err(format!("token expired and refresh failed: {error}")),
            (Err(error), None) => Err(format!("failed to fetch token: {error}")),
        }
    }

    async fn request(&self, pod: &Pod, wanted: &TokenUse) -> Result<Token, String> {
        let meta = pod.meta();
        let bound = BoundObjectReference {
            kind: "Pod".to_owned(),
            api_version: "v1".to_owned(),
            name: meta.name.clone(),
            uid: meta.uid.clone(),
        };
        let request = TokenRequestSpec {
            audiences: Some(wanted.audience.clone()).filter(|audience| !audience.is_empty()).into_iter().collect(),
            expiration_seconds: Some(wanted.seconds),
            bound_object_ref: Some(bound),
            ..Default::default()
        };
        let issued_at = self.clock.now();
        let account = spec(pod).service_account_name.clone();
        let issued = (self.issue)(meta.namespace.clone(), account, request).await;
        let issued = issued.map_err(|error| error.to_string())?;
        let expires_at = issued.expiration_timestamp.and_then(|at| Timestamp::new(at.seconds, at.nanos).ok());
        let expires_at = expires_at.unwrap_or_else(|| later(issued_at, SignedDuration::from_secs(wanted.seconds)));
        Ok(Token { text: issued.token, issued_at, expires_at })
    }

    /// Forgets the tokens of a deleted pod.
    pub fn forget(&self, uid: &str) {
        self.held.lock().remove(uid);
        self.of_drivers.lock().retain(|(owner, _), _| owner != uid);
    }

    /// Sends the uid of each pod with a due token, until shutdown: its files must be written again.
    pub async fn run(self: Arc<Self>, due: mpsc::Sender<String>, shutdown: Shutdown) {
        loop {
            tokio::select! {
                () = shutdown.triggered() => return,
                () = tick::sleep(INTERVAL) => {}
            }
            for uid in self.due() {
                if due.send(uid).await.is_err() {
                    return;
                }
            }
        }
    }

    /// Pods with a due token. They are due again if it is not renewed by then.
    fn due(&self) -> Vec<String> {
        let now = self.clock.now();
        let mut held = self.held.lock();
        let due = held.iter_mut().filter(|(_, held)| held.renew_at <= now);
        let due = due.map(|(uid, held)| {
            held.renew_at = later(now, RETRY);
            uid.clone()
        });
        due.collect()
    }
}

fn wanted(volume: &Volume) -> Vec<TokenUse> {
    projections(volume).filter_map(|source| Some(source.service_account_token.as_ref()?.into())).collect()
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        sync::atomic::{AtomicBool, AtomicU64, Ordering},
    };

    use process_runtime::clock::Manual;
    use proto::k8s::{
        core::v1::{PodSpec, ProjectedVolumeSource, VolumeProjection, VolumeSource},
        meta::v1::Time,
    };

    use super::*;
    use crate::{atomic_writer, payload};

    const MINUTE: Duration = Duration::from_secs(60);

    /// A pod whose volume has a token for an hour in the file `token`.
    fn pod() -> Pod {
        let token = ServiceAccountTokenProjection { path: "token".into(), ..Default::default() };
        let source = VolumeProjection { service_account_token: Some(token), ..Default::default() };
        let projected = ProjectedVolumeSource { sources: vec![source], ..Default::default() };
        let source = VolumeSource { projected: Some(projected), ..Default::default() };
        let volume = Volume { name: "api".into(), volume_source: Some(source) };
        let spec = PodSpec { volumes: vec![volume], service_account_name: "robot".into(), ..Default::default() };
        let mut pod = Pod { spec: Some(spec), ..Default::default() };
        pod.meta_mut().uid = "u1".into();
        pod
    }

    struct Fixture {
        tokens: PodTokens,
        clock: Manual,
        is_down: Arc<AtomicBool>,
    }

    /// Issues the tokens "robot-1", "robot-2" and so on.
    fn fixture() -> Fixture {
        let clock = Manual::at(Timestamp::from_second(1_700_000_000).unwrap());
        let (is_down, count) = (Arc::new(AtomicBool::new(false)), AtomicU64::new(0));
        let (down, issuer_clock) = (is_down.clone(), clock.clone());
        let issue = move |_, account: String, spec: TokenRequestSpec| {
            let answer = if down.load(Ordering::Relaxed) {
                let status = api_client::error::failure(503, "ServiceUnavailable", "no master answers");
                Err(api_client::Error::from_status(status))
            } else {
                let seconds = issuer_clock.now().as_second() + spec.expiration_seconds.unwrap();
                let token = format!("{account}-{}", count.fetch_add(1, Ordering::Relaxed) + 1);
                Ok(TokenRequestStatus { token, expiration_timestamp: Some(Time { seconds, nanos: 0 }) })
            };
            std::future::ready(answer).boxed()
        };
        let tokens = PodTokens {
            issue: Box::new(issue),
            clock: Arc::new(clock.clone()),
            held: Mutex::default(),
            of_drivers: Mutex::default(),
        };
        Fixture { tokens, clock, is_down }
    }

    #[test]
    fn a_token_is_renewed_after_four_fifths_of_its_life_or_a_day() {
        const HOUR: i64 = 3600;
        for (life, renewed_after) in [(600, 480), (HOUR, 2880), (30 * HOUR, 24 * HOUR), (8760 * HOUR, 24 * HOUR)] {
            let at = |second| Timestamp::from_second(second).unwrap();
            let token = Token { text: String::new(), issued_at: at(0), expires_at: at(life) };
            assert_eq!(token.renew_at(), at(renewed_after), "{life} s");
        }
    }

    #[tokio::test]
    async fn a_new_token_replaces_the_file_in_time() {
        let Fixture { tokens, clock, .. } = fixture();
        let (pod, dir) = (pod(), tempfile::tempdir().unwrap());
        let write = async || {
            let found = tokens.for_volume(&pod, &spec(&pod).volumes[0]).await.unwrap();
            let files = payload::tests::files(&pod, &found);
            let is_changed = atomic_writer::write(dir.path(), &files, None).unwrap();
            (fs::read_to_string(dir.path().join("token")).unwrap(), is_changed)
        };
        assert_eq!(write().await, ("robot-1".into(), true));
        clock.advance(47 * MINUTE);
        assert_eq!(tokens.due(), Vec::<String>::new());
        assert_eq!(write().await, ("robot-1".into(), false));
        clock.advance(MINUTE);
        assert_eq!(tokens.due(), ["u1"]);
        assert_eq!(tokens.due(), Vec::<String>::new(), "it is being renewed");
        assert_eq!(write().await, ("robot-2".into(), true));
        clock.advance(47 * MINUTE);
        assert_eq!(tokens.due(), Vec::<String>::new());
    }

    #[tokio::test]
    async fn a_driver_gets_a_new_token_in_time() {
        let Fixture { tokens, clock, .. } = fixture();
        let pod = pod();
        let requests = [TokenRequest { audience: "vault".into(), expiration_seconds: Some(3600) }];
        let token = async || {
            let given = tokens.for_driver(&pod, &requests).await.unwrap();
            serde_json::from_str::<serde_json::Value>(&given).unwrap()["vault"].clone()
        };
        let expected = serde_json::json!({ "token": "robot-1", "expirationTimestamp": "2023-11-14T23:13:20Z" });
        assert_eq!(token().await, expected);
        assert_eq!(token().await["token"], "robot-1");
        clock.advance(48 * MINUTE);
        assert_eq!(token().await["token"], "robot-2");
        tokens.forget("u1");
        assert_eq!(token().await["token"], "robot-3");
        assert_eq!(tokens.due(), Vec::<String>::new(), "no file has it");
    }

    #[tokio::test]
    async fn a_token_outlives_an_outage_of_the_api_until_it_expires() {
        let Fixture { tokens, clock, is_down } = fixture();
        let pod = pod();
        let token = async || match tokens.for_volume(&pod, &spec(&pod).volumes[0]).await {
            Ok(tokens) => tokens.into_values().next().unwrap(),
            Err(error) => error.to_string(),
        };
        is_down.store(true, Ordering::Relaxed);
        let failed = "MountVolume.SetUp failed for volume \"api\" : ";
        assert_eq!(token().await, format!("{failed}failed to fetch token: no master answers"));
        is_down.store(false, Ordering::Relaxed);
        assert_eq!(token().await, "robot-1");
        is_down.store(true, Ordering::Relaxed);
        clock.advance(59 * MINUTE);
        assert_eq!(tokens.due(), ["u1"]);
        assert_eq!(token().await, "robot-1");
        clock.advance(MINUTE);
        assert_eq!(tokens.due(), ["u1"], "it is tried again");
        assert_eq!(token().await, format!("{failed}token expired and refresh failed: no master answers"));
        is_down.store(false, Ordering::Relaxed);
        assert_eq!(token().await, "robot-2");
        tokens.forget("u1");
        clock.advance(60 * MINUTE);
        assert_eq!(tokens.due(), Vec::<String>::new());
    }

    #[tokio::test]
    async fn driver_keeps_its_token_until_expiry_if_renewal_fails() {
        let Fixture { tokens, clock, is_down } = fixture();
        let (pod, requests) = (pod(), [TokenRequest::default()]);
        let first = tokens.for_driver(&pod, &requests).await.unwrap();
        is_down.store(true, Ordering::Relaxed);
        clock.advance(59 * MINUTE);
        assert_eq!(tokens.for_driver(&pod, &requests).await, Ok(first));
        clock.advance(MINUTE);
        assert!(tokens.for_driver(&pod, &requests).await.is_err());
    }
}
