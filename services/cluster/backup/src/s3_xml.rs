//! Reads S3's XML responses. Pure.
//!
//! The parser of `rusty-s3` requires Amazon's namespace, and elements that backups do not need. Other servers omit them.

use anyhow::{Context, Result, bail, ensure};
use xmlparser::{ElementEnd, Token, Tokenizer};

const DEPTH_MAX: usize = 32;
const NOT_S3: &str = "the endpoint is not an S3 server: check --s3-endpoint";

/// One page of a listing.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Keys and sizes.
    pub objects: Vec<(String, u64)>,
    pub next_continuation_token: Option<String>,
}

pub fn upload_id(body: &[u8]) -> Result<String> {
    let mut id = String::new();
    visit_elements(body, |path, text| {
        if let [_, "UploadId"] = path {
            id = text.trim().to_owned();
        }
        Ok(())
    })?;
    ensure!(!id.is_empty(), "the response has no UploadId: check --s3-endpoint");
    Ok(id)
}

pub fn listing(body: &[u8]) -> Result<Page> {
    let (mut page, mut is_truncated) = (Page::default(), false);
    let (mut key, mut size) = (None, None);
    visit_elements(body, |path, text| {
        let [root, inner @ ..] = path else { bail!(NOT_S3) };
        ensure!(*root == "ListBucketResult", NOT_S3);
        match inner {
            ["Contents", "Key"] => key = Some(text.to_owned()),
            ["Contents", "Size"] => size = text.trim().parse::<u64>().ok(),
            ["Contents"] => page.objects.push(key.take().zip(size.take()).context("an object has no key or size")?),
            ["IsTruncated"] => is_truncated = text.trim() == "true",
            ["NextContinuationToken"] if !text.trim().is_empty() => {
                page.next_continuation_token = Some(text.trim().to_owned());
            }
            _ => {}
        }
        Ok(())
    })?;
    // The newest backups come last: `--to-time now` would take an old one.
    ensure!(
        page.next_continuation_token.is_some() || !is_truncated,
        "the listing is truncated because the server does not support ListObjectsV2: use a prefix with fewer objects"
    );
    Ok(page)
}

/// Calls `visit` at the end of each element, with the local names from the root down, and the element's text.
fn visit_elements(body: &[u8], mut visit: impl FnMut(&[&str], &str) -> Result<()>) -> Result<()> {
    let document = String::from_utf8_lossy(body);
    let (mut path, mut content) = (Vec::new(), String::new());
    // Servers send whitespace to keep a slow response alive.
    for token in Tokenizer::from(document.trim_start()) {
        match token.context(NOT_S3)? {
            Token::ElementStart { local, .. } => {
                ensure!(path.len() < DEPTH_MAX, NOT_S3);
                path.push(local.as_str());
                content.clear();
            }
            Token::Text { text } => unescape(text.as_str(), &mut content).context("invalid XML entity")?,
            Token::Cdata { text, .. } => content.push_str(text.as_str()),
            Token::ElementEnd { end: ElementEnd::Close(_, name), .. } if path.last() != Some(&name.as_str()) => {
                bail!(NOT_S3)
            }
            Token::ElementEnd { end: ElementEnd::Close(..) | ElementEnd::Empty, .. } => {
                visit(&path, &content)?;
                content.clear();
                path.pop();
                if path.is_empty() {
                    return Ok(());
                }
            }
            _ => {}
        }
    }
    ensure!(!path.is_empty(), NOT_S3);
    bail!("the response is incomplete")
}

fn unescape(text: &str, out: &mut String) -> Option<()> {
    let mut parts = text.split('&');
    out.push_str(parts.next()?);
    for part in parts {
        let (entity, rest) = part.split_once(';')?;
        out.push(match (entity, entity.strip_prefix("#x")) {
            ("amp", _) => '&',
            ("apos", _) => '\'',
            ("gt", _) => '>',
            ("lt", _) => '<',
            ("quot", _) => '"',
            (_, Some(hex)) => char::from_u32(u32::from_str_radix(hex, 16).ok()?)?,
            (_, None) => char::from_u32(entity.strip_prefix('#')?.parse().ok()?)?,
        });
        out.push_str(rest);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>next</NextContinuationToken>\
        <Contents><Key>p/a&amp;b</Key><ETag>&quot;1&quot;</ETag><LastModified>2027</LastModified><Size>7</Size>\
        <Owner><ID>1</ID></Owner></Contents></ListBucketResult>";
    const CREATED: &str = "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>";

    #[test]
    fn namespaces_and_unused_elements_are_ignored() {
        let expected = Page { objects: vec![("p/a&b".to_owned(), 7)], next_continuation_token: Some("next".into()) };
        for (from, to) in [
            ("", ""),
            ("", "\n <?xml version='1.0' encoding='UTF-8'?>\n"),
            ("", "\u{feff}"),
            ("Result>", "Result xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">"),
            ("Result>", "Result xmlns='http://doc.s3.amazonaws.com/2006-03-01'>\n  <!-- a -->"),
            ("<ETag>&quot;1&quot;</ETag>", ""),
            ("<ID>1</ID>", "<Key>other</Key><DisplayName/>"),
            ("&amp;", "&#38;"),
            ("&amp;", "&#x26;"),
            ("&amp;", "<![CDATA[&]]>"),
        ] {
            assert_eq!(listing(PAGE.replacen(from, to, 1).as_bytes()).unwrap(), expected, "{to}");
            assert_eq!(upload_id(CREATED.replacen(from, to, 1).as_bytes()).unwrap(), "1", "{to}");
        }
        assert_eq!(listing(b"<ListBucketResult/>").unwrap(), Page::default());
    }

    #[test]
    fn partial_listing_is_an_error() {
        assert!(listing(PAGE.replace("next", "").as_bytes()).unwrap_err().to_string().contains("truncated"));
        assert!((0..PAGE.len()).all(|length| listing(&PAGE.as_bytes()[..length]).is_err()));
        assert_eq!(listing(b"<html></html>").unwrap_err().to_string(), NOT_S3);
    }

    #[test]
    fn fuzz_responses() {
        let words = ["<a>", "<![CDATA[", "&#0;", "<!DOCTYPE a [<!ENTITY b 'c'>]>", "é"];
        fuzzing::fuzz(&[PAGE, CREATED], &words, |bytes| {
            [listing(bytes).is_ok(), upload_id(bytes).is_ok()].contains(&true)
        });
    }
}
