//! Text with nginx's variables, written as `$name` or `${name}`.

const TEMPLATE_BYTES_MAX: usize = 2 << 10;
/// Each variable can be as large as a request's head.
const VARIABLES_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(pub Vec<TemplatePart>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplatePart {
    Text(String),
    /// Without the port.
    Host,
    Method,
    /// The path and query as they were sent.
    Target,
    EscapedTarget,
    /// The normalized path.
    Path,
    Query,
    /// `?` if there is a query.
    QueryMark,
    Parameter(String),
    Header(String),
    Cookie(String),
}

impl Template {
    /// Returns `None` if the text is too long, is not printable ASCII, or has an unsupported variable.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if text.len() > TEMPLATE_BYTES_MAX
            || text.matches('$').count() > VARIABLES_MAX
            || !text.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return None;
        }
        let mut pieces = text.split('$');
        let mut parts = vec![TemplatePart::Text(pieces.next()?.to_owned())];
        for piece in pieces {
            let end = piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(piece.len());
            let (name, rest) = match piece.strip_prefix('{') {
                Some(braced) => braced.split_once('}')?,
                None => piece.split_at(end),
            };
            parts.extend([variable(name)?, TemplatePart::Text(rest.to_owned())]);
        }
        Some(Self(parts))
    }
}

fn variable(name: &str) -> Option<TemplatePart> {
    let header = |name: &str| TemplatePart::Header(name.to_ascii_lowercase().replace('_', "-"));
    Some(match name {
        "host" | "server_name" => TemplatePart::Host,
        "request_method" => TemplatePart::Method,
        "request_uri" => TemplatePart::Target,
        "escaped_request_uri" => TemplatePart::EscapedTarget,
        "uri" => TemplatePart::Path,
        "args" | "query_string" => TemplatePart::Query,
        "is_args" => TemplatePart::QueryMark,
        // The proxy sets these headers on every request.
        "best_http_host" => header("host"),
        "scheme" | "pass_access_scheme" => header("x-forwarded-proto"),
        "server_port" => header("x-forwarded-port"),
        "remote_addr" | "binary_remote_addr" => header("x-real-ip"),
        _ => match name.split_once('_').filter(|(_, name)| !name.is_empty())? {
            ("arg", name) => TemplatePart::Parameter(name.to_owned()),
            ("http", name) => header(name),
            ("cookie", name) => TemplatePart::Cookie(name.to_owned()),
            _ => return None,
        },
    })
}
