//! Snippets are never executed. Many charts have one that only turns off a default of nginx, and need not be closed.

/// Directives that neither restrict access nor change what a request means to the backend.
const REDUNDANT: [&str; 10] = [
    "chunked_transfer_encoding off",
    "chunked_transfer_encoding on",
    "client_max_body_size 0",
    "proxy_buffering off",
    "proxy_http_version 1.1",
    "proxy_request_buffering off",
    "proxy_set_header Connection upgrade",
    "proxy_set_header Upgrade $http_upgrade",
    "proxy_ssl_verify off",
    "server_tokens off",
];

/// Any other text, including a block or a comment, may be a restriction.
pub fn is_redundant(snippet: &str) -> bool {
    snippet.split(';').all(|directive| {
        let words: Vec<&str> = directive.split_whitespace().map(|word| word.trim_matches('"')).collect();
        let directive = words.join(" ");
        directive.is_empty() || REDUNDANT.iter().any(|known| known.eq_ignore_ascii_case(&directive))
    })
}
