//! Rewrites links from a proxied pod to itself, so that they lead through the API server again.

/// What the links of one response are rewritten by.
#[derive(Clone, Debug)]
pub struct Links {
    /// "/api/v1/namespaces/default/pods/web/proxy"
    pub prefix: String,
    /// The backend's address and port.
    pub backend: String,
    /// The host that the client asked for.
    pub host: String,
}

impl Links {
    /// The link as the client needs it. Relative links, and those to other hosts, are good as they are.
    pub fn rewritten(&self, link: &str) -> String {
        let (authority, path_start) = authority(link);
        let path = &link[path_start..];
        let is_own = authority.is_empty() || authority == self.backend || authority == self.host;
        if !path.starts_with('/') || !is_own {
            return link.to_owned();
        }
        // The backend's address means nothing to the client.
        let origin = if authority == self.host { &link[..path_start] } else { "" };
        let prefix = if path.starts_with(&self.prefix) { "" } else { self.prefix.as_str() };
        format!("{origin}{prefix}{path}")
    }
}

/// The host and port of a URL, and where its path begins (RFC 3986, section 3).
fn authority(url: &str) -> (&str, usize) {
    let scheme = url.find([':', '/', '?', '#']).filter(|end| url[*end..].starts_with(':')).map_or(0, |end| end + 1);
    let Some(rest) = url[scheme..].strip_prefix("//") else { return ("", scheme) };
    let length = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    (&rest[..length], scheme + 2 + length)
}

/// True if the attribute of an HTML element is a URL.
pub fn is_link(element: &str, attribute: &str) -> bool {
    let elements: &[&str] = match attribute {
        "action" => &["form"],
        "background" => &["body"],
        "cite" => &["blockquote", "del", "ins", "q"],
        "classid" | "data" => &["object"],
        "codebase" => &["applet", "object"],
        "formaction" => &["button", "input"],
        "href" => &["a", "area", "base", "link"],
        "icon" => &["command"],
        "longdesc" => &["frame", "iframe", "img"],
        "manifest" => &["html"],
        "poster" => &["video"],
        "profile" => &["head"],
        "src" => &["audio", "embed", "frame", "iframe", "img", "input", "script", "source", "video"],
        "usemap" => &["img", "input", "object"],
        _ => &[],
    };
    elements.contains(&element)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_to_the_pod_lead_through_the_api_server() {
        let links = Links { prefix: "/p/proxy".into(), backend: "10.0.0.2:80".into(), host: "localhost:8001".into() };
        let check = |link: &str, expected: &str| assert_eq!(links.rewritten(link), expected, "{link}");
        check("/a/?q=/x#y", "/p/proxy/a/?q=/x#y");
        check("http://10.0.0.2:80/a", "/p/proxy/a");
        check("http://localhost:8001/a", "http://localhost:8001/p/proxy/a");
        check("/p/proxy/a", "/p/proxy/a");
        for same in ["a/b", "?q=1", "#top", "http://example.com/a", "//example.com/a", "mailto:me@example.com", ""] {
            check(same, same);
        }
    }

    #[test]
    fn damaged_links_stay_or_get_the_prefix_once() {
        let links = Links { prefix: "/p/proxy".into(), backend: "10.0.0.2:80".into(), host: "localhost:8001".into() };
        let samples = ["/a/?q=/x#y", "http://10.0.0.2:80/a", "//localhost:8001/a"];
        fuzzing::fuzz(&samples, &["//", ":", "?", "#", "@", "/p/proxy", "\u{e9}"], |bytes| {
            let link = String::from_utf8_lossy(bytes).into_owned();
            let rewritten = links.rewritten(&link);
            assert!(rewritten == link || rewritten.contains("/p/proxy"));
            assert_eq!(links.rewritten(&rewritten), rewritten);
            rewritten != link
        });
    }
}
