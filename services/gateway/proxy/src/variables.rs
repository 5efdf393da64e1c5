//! Fills a template with the values of a request.

use gateway_table::{Template, TemplatePart};
use http::{HeaderValue, header, request::Parts, uri::PathAndQuery};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{failure::Failure, headers, limits::HEAD_BYTES_MAX, path};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const TOO_LONG: Failure = Failure::BadRequest("the URL or a header is too long for this route");

pub fn target(head: &Parts) -> &str {
    head.uri.path_and_query().map_or("/", PathAndQuery::as_str)
}

pub fn expand(template: &Template, head: &Parts) -> Result<HeaderValue, Failure> {
    let (mut text, query) = (Vec::<u8>::new(), head.uri.query().unwrap_or_default());
    for part in &template.0 {
        match part {
            TemplatePart::Text(literal) => text.extend(literal.bytes()),
            TemplatePart::Host => {
                text.extend(headers::hostname(head.headers.get(header::HOST).ok_or(headers::INVALID_HOST)?)?.bytes());
            }
            TemplatePart::Method => text.extend(head.method.as_str().bytes()),
            TemplatePart::Target => text.extend(target(head).bytes()),
            TemplatePart::EscapedTarget => {
                text.extend(utf8_percent_encode(target(head), RESERVED).flat_map(str::bytes))
            }
            TemplatePart::Path => text.extend(path::normalize(head.uri.path())?.bytes()),
            TemplatePart::Query => text.extend(query.bytes()),
            TemplatePart::QueryMark => text.extend((!query.is_empty()).then_some(b'?')),
            TemplatePart::Parameter(name) => {
                let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
                text.extend(pairs.find(|(key, _)| key.eq_ignore_ascii_case(name)).unwrap_or_default().1.bytes());
            }
            TemplatePart::Header(name) => {
                text.extend_from_slice(head.headers.get(name.as_str()).map(HeaderValue::as_bytes).unwrap_or_default());
            }
            TemplatePart::Cookie(name) => {
                text.extend_from_slice(headers::cookie(&head.headers, name).unwrap_or_default())
            }
        }
        if text.len() > HEAD_BYTES_MAX as usize {
            return Err(TOO_LONG);
        }
    }
    HeaderValue::from_bytes(&text).map_err(|_| path::INVALID)
}
