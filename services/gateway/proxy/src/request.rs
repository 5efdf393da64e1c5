//! The steps of one HTTP request: validate, route, authenticate, filter, forward, respond.

use std::{
    borrow::Cow,
    convert::Infallible,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use gateway_table::{Affinity, Protocol, Redirect};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version, header, request::Parts};
use http_body_util::BodyExt;
use hyper::{
    body::{Body, Incoming},
    upgrade::OnUpgrade,
};

use crate::{
    auth::{Check, SessionCookies, Verdict},
    budget::{Holder, Payer},
    config::{
        Config,
        backend::Backend,
        filters::Url,
        index::Site,
        route::{Candidate, Rule},
    },
    connections::Close,
    download::{Download, Source},
    exchange::Exchange,
    failure::Failure,
    forward::{self, Attempts},
    headers,
    limits::{CLIENT_WINDOW_BYTES, HEADERS_MAX, REQUEST_BYTES, WAITING_BYTES},
    path,
    state::Session,
    tunnel::{PendingUpgrade, Upgrade},
    upload::{self, Upload},
    variables,
};

const CHALLENGE_PREFIX: &str = "/.well-known/acme-challenge/";

/// What an HTTP/1 connection adds to a request.
pub struct Http1 {
    /// Whether the client sent `Content-Length`, even if hyper dropped it.
    pub has_length: bool,
    pub upgrade: PendingUpgrade,
}

struct Handler {
    exchange: Box<Exchange>,
    http1: Option<Http1>,
    is_https: bool,
    is_grpc: bool,
    origin: Option<HeaderValue>,
    upgrade: Option<(HeaderValue, OnUpgrade)>,
    target: Option<usize>,
    /// The endpoint in the client's affinity cookie, or the one that the request hashes to.
    affinity: Option<u64>,
    cookies: Option<Box<SessionCookies>>,
    /// What the request holds until its response ends.
    bytes: usize,
}

enum Action {
    Respond(Response<Bytes>),
    Authenticate(Arc<Rule>, Box<Check>, Incoming),
    Forward(Admitted),
}

type Admitted = (Arc<Rule>, Arc<Backend>, Arc<Payer>, Option<Upload>);

/// Routes the request at once, so that it is accounted for even if the future is never polled.
pub fn handle(
    session: &Arc<Session>,
    request: Request<Incoming>,
    http1: Option<Http1>,
) -> impl Future<Output = Result<Response<Download>, Infallible>> + use<> {
    let (mut head, body) = request.into_parts();
    let is_grpc = |value: &HeaderValue| value.as_bytes().starts_with(b"application/grpc");
    let mut handler = Handler {
        exchange: Exchange::new(session.clone(), Some((head.method.clone(), head.uri.clone()))),
        is_https: session.tls.is_some(),
        is_grpc: http1.is_none() && head.headers.get(header::CONTENT_TYPE).is_some_and(is_grpc),
        http1,
        origin: head.headers.get(header::ORIGIN).cloned(),
        upgrade: None,
        target: None,
        affinity: None,
        cookies: None,
        bytes: REQUEST_BYTES,
    };
    let action = handler.decide(&session.worker.config.read(), &mut head, body);
    handler.bytes += headers::size(&head.headers) + head.uri.path_and_query().map_or(0, |target| target.as_str().len());
    if !matches!(action, Ok(Action::Authenticate(..) | Action::Forward(..)) | Err(Failure::Overloaded)) {
        handler.exchange.assign(Arc::default());
    }
    handler.exchange.activity = Some(session.connection.begin(handler.bytes + WAITING_BYTES));
    // hyper keeps the space of this future for as long as the response lasts.
    Box::pin(async move {
        let result = match action {
            Ok(Action::Respond(response)) => Ok(response.map(Source::Local)),
            Ok(Action::Authenticate(rule, check, body)) => handler.authenticate(rule, *check, head, body).await,
            Ok(Action::Forward((rule, backend, payer, upload))) => {
                handler.forward(&rule, backend, &payer, head, upload).await
            }
            Err(failure) => Err(failure),
        };
        Ok(handler.respond(result))
    })
}

impl Handler {
    fn decide(&mut self, config: &Config, head: &mut Parts, body: Incoming) -> Result<Action, Failure> {
        self.sanitize(head)?;
        self.identify_client(config, &mut head.headers)?;
        let authority = self.exchange.host.clone();
        let host = headers::hostname(&authority)?;
        let path = path::normalize(head.uri.path())?;
        if let Some(token) = path.strip_prefix(CHALLENGE_PREFIX)
            && let Some(response) = config.challenges.get(&format!("{host}/{token}"))
        {
            return Ok(Action::Respond(Response::new(response.clone().into())));
        }

        let site = self.site(config, &host)?;
        let candidate = site.find(&host, &path, head).ok_or(Failure::NoRoute)?;
        let rule = &candidate.rule;
        self.exchange.rule = Some(rule.clone());
        rule.admit(self.exchange.client)?;
        // `/admin%2Fusers` must not evade the restrictions of `/admin` on a backend that decodes it.
        if matches!(path, Cow::Owned(_))
            && let Some(other) = site.find(&host, &path::lenient(&path), head)
        {
            other.rule.admit(self.exchange.client)?;
            if !rule.policy().includes(other.rule.policy()) {
                return Err(path::INVALID);
            }
        }
        self.choose_target(config, rule, &head.headers);

        let url = Url {
            is_https: self.is_https,
            host: &host,
            port: self.exchange.session.port,
            path: &path,
            query: head.uri.query(),
        };
        if let Some(response) = self.local_response(candidate, &url, head) {
            return response.map(Action::Respond);
        }
        let rewrite = rule.filters(self.target).filter_map(|filters| filters.rewrite_path.as_ref()).last();
        let rewritten = rewrite.map(|rewrite| url.target(Some(rewrite), &candidate.matcher.path)).transpose()?;
        if head.uri.authority().is_some() || matches!(path, Cow::Owned(_)) && !site.may_keep_path(&host, head, rule) {
            head.uri = url.target(None, &candidate.matcher.path)?.try_into().map_err(|_| path::INVALID)?;
        }
        let check = self.apply_policy(config, rule, head)?;
        if let Some(target) = rewritten {
            head.uri = target.try_into().map_err(|_| path::INVALID)?;
        }
        match check {
            Some(check) => Ok(Action::Authenticate(rule.clone(), check, body)),
            None => self.prepare(config, rule, head, body).map(Action::Forward),
        }
    }

    /// Applies the client limits and the hash key, and returns the authentication that the request must pass.
    fn apply_policy(&mut self, config: &Config, rule: &Rule, head: &Parts) -> Result<Option<Box<Check>>, Failure> {
        let (policy, exchange) = (rule.policy(), &mut *self.exchange);
        if let Some(limits) = &policy.limits
            && !headers::contains(&limits.exempt_sources, exchange.client)
        {
            let holder = Holder::new(rule.namespace.clone().unwrap_or_default(), Arc::default(), exchange.client);
            let permit = exchange.session.worker.shared.rates.admit(&limits.allowance, holder, exchange.started)?;
            exchange.permit.replace(permit);
        }
        if let (Some(key), None, Some(target)) = (&policy.hash_key, &policy.affinity, self.target)
            && let Some(backend) = config.backends.get(rule.targets[target].backend.as_str())
        {
            self.affinity = backend.endpoint_for(variables::expand(key, head)?.as_bytes());
        }
        let Some(settings) = &policy.authentication else { return Ok(None) };
        Ok(Some(Box::new(Check::new(settings.clone(), config, exchange, head)?)))
    }

    /// Forwards the request if it passes `check`. The future is boxed, so that other requests do not pay for its size.
    fn authenticate(
        &mut self,
        rule: Arc<Rule>,
        check: Check,
        mut head: Parts,
        body: Incoming,
    ) -> BoxFuture<'_, Result<Response<Source>, Failure>> {
        Box::pin(async move {
            let worker = self.exchange.session.worker.clone();
            let window = if self.http1.is_some() || body.is_end_stream() { 0 } else { CLIENT_WINDOW_BYTES };
            self.cookies = match check.run(&worker, &mut head, window as usize).await? {
                Verdict::Allowed(cookies) => cookies,
                Verdict::Denied(response) => return Ok(*response),
            };
            let (rule, backend, payer, upload) = self.prepare(&worker.config.read(), &rule, &mut head, body)?;
            // The authentication server may have added large headers.
            let cookies = self.cookies.as_ref().map_or(0, |cookies| headers::size(&cookies.headers));
            let _reservation = payer.reserve(WAITING_BYTES + headers::size(&head.headers) + cookies);
            self.forward(&rule, backend, &payer, head, upload).await
        })
    }

    /// Rejects ambiguous requests, and removes what applies only to the client's connection.
    fn sanitize(&mut self, head: &mut Parts) -> Result<(), Failure> {
        if head.method == Method::CONNECT {
            return Err(Failure::Connect);
        }
        self.exchange.host = headers::authority(head)?;
        let headers = &mut head.headers;
        if head.version == Version::HTTP_2 {
            headers::join_cookies(headers);
        }
        if headers.len() > HEADERS_MAX {
            return Err(Failure::TooManyHeaders);
        }
        if headers.keys().any(headers::is_hop_by_hop) {
            let has_length = self.http1.as_ref().is_some_and(|http1| http1.has_length);
            if headers::has_unknown_encoding(headers) || has_length && headers.contains_key(header::TRANSFER_ENCODING) {
                return Err(Failure::BadRequest("the length of the request body is ambiguous"));
            }
            self.upgrade = headers::upgrade(headers).zip(head.extensions.remove::<OnUpgrade>());
            let accepts_trailers = headers::has_token(headers, header::TE, "trailers");
            headers::remove_hop_by_hop(headers);
            if accepts_trailers {
                headers.insert(header::TE, HeaderValue::from_static("trailers"));
            }
            // Routes may match on the upgrade.
            if let Some((protocol, _)) = &self.upgrade {
                headers::set_upgrade(headers, protocol.clone());
            }
        }
        // hyper sends `100 Continue` when the body is first read.
        headers.remove(header::EXPECT);
        headers.insert(header::HOST, self.exchange.host.clone());
        Ok(())
    }

    fn identify_client(&mut self, config: &Config, headers: &mut HeaderMap) -> Result<(), Failure> {
        let session = &self.exchange.session;
        let client = if headers::contains(&config.trusted_proxies, session.connection.peer) {
            self.exchange.client = headers::client_address(headers, session.connection.peer, &config.trusted_proxies)?;
            self.is_https = headers.get(headers::FORWARDED_PROTO).map_or(self.is_https, |scheme| scheme == "https");
            headers::address_value(self.exchange.client)
        } else {
            headers::remove_forwarded(headers);
            session.peer_header.clone()
        };
        headers.insert(headers::FORWARDED_FOR, client.clone());
        headers.insert(headers::REAL_IP, client);
        headers
            .insert(headers::FORWARDED_PROTO, HeaderValue::from_static(if self.is_https { "https" } else { "http" }));
        headers.entry(headers::FORWARDED_HOST).or_insert_with(|| self.exchange.host.clone());
        headers.entry(headers::FORWARDED_PORT).or_insert_with(|| session.port_header.clone());
        Ok(())
    }

    /// The listener for `host`, provided that the connection was established under its current TLS settings.
    fn site<'a>(&self, config: &'a Config, host: &str) -> Result<&'a Site, Failure> {
        let session = &self.exchange.session;
        let site = config.index.site(session.port, host).ok_or(Failure::NoRoute)?;
        let current = &site.listener.source;
        let is_same = match (&session.tls, site.listener.protocol()) {
            (None, Some(Protocol::Http)) => true,
            (Some(accepted), Some(Protocol::Https)) => {
                Arc::ptr_eq(accepted, &site.listener)
                    || accepted.source.hostname == current.hostname
                        && accepted.source.client_validation == current.client_validation
            }
            _ => false,
        };
        if is_same { Ok(site) } else { Err(Failure::Misdirected) }
    }

    fn choose_target(&mut self, config: &Config, rule: &Rule, headers: &HeaderMap) {
        let cookie =
            rule.policy().affinity.as_ref().and_then(|affinity| headers::cookie(headers, &affinity.cookie_name));
        self.affinity = cookie.and_then(|value| u64::from_str_radix(str::from_utf8(value).ok()?, 16).ok());
        let has_endpoint =
            |backend: &str, id| config.backends.get(backend).is_some_and(|backend| backend.endpoint(id).is_some());
        let pinned =
            self.affinity.and_then(|id| rule.targets.iter().position(|target| has_endpoint(&target.backend, id)));
        self.target = pinned.or_else(|| rule.choose_target());
    }

    /// A redirect, or the response to a CORS preflight request.
    fn local_response(
        &self,
        candidate: &Candidate,
        url: &Url<'_>,
        head: &Parts,
    ) -> Option<Result<Response<Bytes>, Failure>> {
        // cert-manager's challenges must stay reachable before there is a certificate.
        if let Some(port) = candidate.rule.policy().https_redirect_port
            && !self.is_https
            && !url.path.starts_with(CHALLENGE_PREFIX)
        {
            let redirect = Redirect { status: 308, scheme: "https".to_owned(), port, ..Redirect::default() };
            return Some(url.redirect(&redirect, &candidate.matcher.path));
        }
        candidate.rule.filters(self.target).find_map(|filters| {
            let preflight = filters.cors.as_ref().and_then(|cors| cors.preflight(head)).map(Ok);
            preflight.or_else(|| Some(url.redirect(filters.redirect.as_ref()?, &candidate.matcher.path)))
        })
    }

    /// Admits the request, changes the headers, and starts the mirrors.
    fn prepare(
        &mut self,
        config: &Config,
        rule: &Arc<Rule>,
        head: &mut Parts,
        body: Incoming,
    ) -> Result<Admitted, Failure> {
        let Session { worker, connection, .. } = &*self.exchange.session;
        let backend = self.target.and_then(|target| config.backends.get(rule.targets[target].backend.as_str()));
        let backend = backend.ok_or(Failure::NoBackend)?;
        let payer = self.exchange.assign(backend.name.clone());
        payer.admit()?;
        let mut upload = None;
        if !body.is_end_stream() {
            let window = if self.http1.is_some() { 0 } else { CLIENT_WINDOW_BYTES };
            let may_pause = self.is_grpc && backend.is_http2;
            upload = Some(Upload::new(body, connection.begin(0), window, rule.policy().body_bytes_max, may_pause)?);
        }
        for filters in rule.filters(self.target) {
            filters.request_headers.apply(&mut head.headers);
        }
        for mirror in rule.filters(self.target).flat_map(|filters| &filters.mirrors) {
            if self.upgrade.is_none()
                && rand::random_range(0..mirror.denominator.max(1)) < mirror.numerator
                && let Some(backend) = config.backends.get(mirror.backend.as_str())
            {
                forward::mirror(worker, &payer, backend.clone(), head, upload.as_mut());
            }
        }
        Ok((rule.clone(), backend.clone(), payer, upload))
    }

    async fn forward(
        &mut self,
        rule: &Rule,
        backend: Arc<Backend>,
        payer: &Arc<Payer>,
        head: Parts,
        upload: Option<Upload>,
    ) -> Result<Response<Source>, Failure> {
        let progress = upload.as_ref().map(|upload| upload.progress.clone());
        let body = upload.map_or_else(upload::empty, BodyExt::boxed_unsync);
        let mut attempts = Attempts::new(&self.exchange.session.worker, payer, backend, rule.policy());
        attempts.endpoint_id = self.affinity;
        let result = attempts.send(head, body, progress.as_deref()).await;
        let Attempts { endpoint_id, address, .. } = attempts;
        self.exchange.endpoint = address;
        let mut response = result?.map(Source::Backend);

        *response.version_mut() = Version::HTTP_11;
        let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        if headers.contains_key(header::TRANSFER_ENCODING)
            && (headers.contains_key(header::CONTENT_LENGTH) || headers::has_unknown_encoding(headers))
        {
            return Err(Failure::Backend("the length of the response body is ambiguous".to_owned()));
        }
        let accepted = self.upgrade.as_ref().map(|(protocol, _)| protocol).filter(|protocol| {
            headers.get(header::UPGRADE).is_some_and(|own| own.as_bytes().eq_ignore_ascii_case(protocol.as_bytes()))
        });
        headers::remove_hop_by_hop(headers);
        if is_upgrade {
            let protocol = accepted.ok_or_else(|| Failure::Backend("unexpected protocol upgrade".to_owned()))?;
            headers::set_upgrade(headers, protocol.clone());
        }
        if let (Some(Affinity { cookie_name, cookie_attributes }), Some(id)) = (&rule.policy().affinity, endpoint_id)
            && self.affinity != Some(id)
        {
            let secure = if self.is_https { "; Secure" } else { "" };
            let cookie = format!("{cookie_name}={id:016x}; HttpOnly{secure}; {cookie_attributes}");
            if let Ok(cookie) = cookie.trim_end_matches([';', ' ']).parse() {
                headers.append(header::SET_COOKIE, cookie);
            }
        }
        Ok(response)
    }

    fn respond(self, result: Result<Response<Source>, Failure>) -> Response<Download> {
        let mut exchange = self.exchange;
        exchange.status = Some(result.as_ref().map_or_else(Failure::status, Response::status).as_u16());
        let mut response = result.unwrap_or_else(|failure| {
            let mut response = if self.is_grpc { failure.grpc_response() } else { failure.response() };
            if matches!(exchange.request, Some((Method::HEAD, _))) {
                response.body_mut().clear();
            }
            exchange.failure = Some(failure);
            response.map(Source::Local)
        });
        if let Some(cookies) = &self.cookies {
            cookies.add_to(&mut response);
        }
        if self.is_https
            && let Some(hsts) = exchange.rule.as_ref().and_then(|rule| rule.policy().hsts.as_ref())
        {
            response.headers_mut().entry(header::STRICT_TRANSPORT_SECURITY).or_insert_with(|| hsts.clone());
        }
        for filters in exchange.rule.iter().flat_map(|rule| rule.filters(self.target)) {
            if let Some(cors) = &filters.cors {
                cors.apply(self.origin.as_ref(), response.headers_mut());
            }
            filters.response_headers.apply(response.headers_mut());
        }
        if let Some(activity) = &mut exchange.activity {
            activity.reservation.resize(self.bytes + headers::size(response.headers()));
        }
        if !response.headers().contains_key(header::CONTENT_LENGTH) {
            exchange.detach();
        }
        match (self.http1, self.upgrade) {
            (Some(http1), Some((_, client))) if response.status() == StatusCode::SWITCHING_PROTOCOLS => {
                *http1.upgrade.lock() = Some(Upgrade { client, backend: hyper::upgrade::on(&mut response), exchange });
                return response.map(|source| Download::new(source, None));
            }
            (Some(_), _) => {
                let is_fatal = matches!(
                    exchange.failure,
                    Some(Failure::BadRequest(_) | Failure::Connect | Failure::Misdirected | Failure::Overloaded)
                );
                if is_fatal || exchange.session.worker.shared.is_draining.load(Relaxed) {
                    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                }
            }
            (None, _) => {
                // Not every client reconnects by itself after status 421.
                if exchange.failure == Some(Failure::Misdirected) {
                    exchange.session.connection.close(Close::Gracefully);
                }
                return Download::over_http2(response, exchange);
            }
        }
        response.map(|source| Download::new(source, Some(exchange)))
    }
}
