//! Looks up annotations in the table (designs 0091 and 0115).

use super::table::{Class, INGRESS_NGINX, SECTIONS};

pub const NGINX: &str = "nginx.ingress.kubernetes.io/";
pub const TRAEFIK: &str = "traefik.ingress.kubernetes.io/";
/// Parts of the annotation domains of Ingress controllers. Other annotations are not addressed to the gateway.
const CONTROLLER_DOMAINS: &str =
    "ingress. nginx. traefik. haproxy konghq. projectcontour. apisix. higress. zalando. ngrok. pomerium. kgateway.";
const TYPOS_MAX: usize = 2;

/// Returns the name without its domain, if the annotation belongs to an Ingress controller.
pub fn name(key: &str) -> Option<&str> {
    let (domain, name) = key.split_once('/').unwrap_or((key, key));
    CONTROLLER_DOMAINS.split(' ').any(|part| domain.contains(part)).then_some(name)
}

/// Returns the class and note of a listed annotation.
pub fn find(key: &str) -> Option<(Class, &'static str)> {
    let name = name(key)?.to_ascii_lowercase();
    let matches = |known: &str| known.strip_suffix('*').map_or(name == known, |prefix| name.starts_with(prefix));
    let mut rows = SECTIONS.into_iter().flat_map(|(_, rows)| rows);
    rows.find(|(_, names, _)| names.split(' ').any(matches)).map(|&(class, _, note)| (class, note))
}

/// The implemented annotation that `key` misspells, or has under another controller's domain.
pub fn intended(key: &str) -> Option<String> {
    let name = name(key)?.to_ascii_lowercase();
    let all = INGRESS_NGINX.iter().flat_map(|&(class, names, _)| names.split(' ').map(move |known| (class, known)));
    let (distance, class, known) = all
        .filter(|(_, known)| known.len().abs_diff(name.len()) <= TYPOS_MAX)
        .map(|(class, known)| (strsim::osa_distance(known, &name), class, known))
        .min_by_key(|(distance, ..)| *distance)?;
    let is_implemented = matches!(class, Class::Implemented | Class::Routing | Class::Enforced);
    let intended = format!("{NGINX}{known}");
    (is_implemented && distance <= TYPOS_MAX && intended != key).then_some(intended)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::ingress::{Canary, annotations, reader::Reader};

    #[test]
    fn annotation_reference_matches_the_table() {
        let page = expect_test::expect_file![concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../docs/reference/ingress-annotations.md"
        )];
        let mut parts = vec![page.data().split("\n## ").next().unwrap().to_owned()];
        for (title, rows) in SECTIONS {
            parts.push(format!("\n## {title}\n\n| Annotations | Status | Note or remedy |\n|---|---|---|\n"));
            for (class, names, note) in rows {
                let status = match class {
                    Class::Implemented => "implemented",
                    Class::Routing | Class::Enforced => "enforced",
                    Class::Harmless => "ignored",
                    Class::Refused => "rejected",
                    Class::RefusedForHost => "rejected for the host",
                };
                parts.push(format!("| `{}` | {status} | {note} |\n", names.replace(' ', "`, `")));
            }
        }
        page.assert_eq(&parts.concat());
    }

    #[test]
    fn exactly_the_implemented_annotations_are_read() {
        let enabling = "auth-type=basic auth-secret=a auth-url=http://a enable-cors=true affinity=cookie \
            backend-protocol=HTTPS canary-by-header=a permanent-redirect=http://a";
        for (class, names, _) in INGRESS_NGINX {
            for name in names.split(' ').filter(|name| !matches!(*name, "canary" | "ssl-passthrough")) {
                let mut pairs: Vec<_> = enabling.split(' ').filter_map(|pair| pair.split_once('=')).collect();
                pairs.extend(name.strip_suffix("-code").map(|redirect| (redirect, "http://a")));
                pairs.push((name, "1"));
                let all: BTreeMap<_, _> =
                    pairs.into_iter().map(|(name, value)| (format!("{NGINX}{name}"), value.to_owned())).collect();
                let mut reader = Reader::new(&all);
                annotations::upstream(&mut reader, "a");
                let behavior = annotations::behavior(&mut reader, "a");
                Canary::parse(&mut reader, behavior.policy);
                let is_unread = reader.finish().concat().iter().any(|message| {
                    message.starts_with(&format!("annotation {NGINX}{name} ")) && !message.contains("it must be")
                });
                assert_eq!(
                    is_unread,
                    matches!(class, Class::Harmless | Class::Refused | Class::RefusedForHost),
                    "{name}"
                );
            }
        }
    }
}
