//! The annotations of controllers other than ingress-nginx that require HTTPS or select a listener.

use super::{
    annotations::Behavior,
    known::{self, NGINX, TRAEFIK},
    reader::{Reader, boolean, split},
};

pub fn apply(reader: &mut Reader<'_>, behavior: &mut Behavior) {
    for key in reader.keys().filter(|key| !key.starts_with(NGINX)) {
        let name = known::name(key).unwrap_or(key).to_ascii_lowercase();
        let requires_https = match name.as_str() {
            "kubernetes.io/ingress.allow-http" => reader.parse_key(key, "true or false", boolean).map(|allows| !allows),
            _ if known::name(key).is_none() => None,
            "router.entrypoints" => reader.parse_key(key, "a list that includes web or websecure", is_https_only),
            "protocols" => reader.parse_key(key, "a list that includes http or https", is_https_only),
            "router.tls" | "force-ssl-redirect" | "redirect-to-https" => {
                reader.parse_key(key, "true or false", boolean)
            }
            "router.pathmatcher" => reader.parse_key(key, "PathPrefix", |kind| (kind == "PathPrefix").then_some(false)),
            "scheme" => reader.parse_key(key, "internet-facing", |kind| (kind == "internet-facing").then_some(false)),
            "ssl-redirect" => {
                // The value can also be a port.
                let redirects = reader.parse_key(key, "true or false", |value| boolean(value).or(Some(true)));
                behavior.ssl_redirect = behavior.ssl_redirect.or(redirects.filter(|redirects| *redirects));
                None
            }
            // Any TLS setting confines a Traefik router to HTTPS.
            _ => Some(key.starts_with(TRAEFIK) && name.starts_with("router.tls.")),
        };
        behavior.forces_https |= requires_https == Some(true);
    }
}

/// Returns `None` unless the list has a conventional name of the public ports 80 and 443.
fn is_https_only(list: &str) -> Option<bool> {
    let names = split(list);
    let [http, https] = [["web", "http"], ["websecure", "https"]]
        .map(|public| names.iter().any(|name| public.contains(&name.as_str())));
    (http || https).then_some(!http)
}
