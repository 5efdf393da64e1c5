//! Rewrites the links of an HTML page while it streams through. A compressed page stays compressed.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    io::{self, Write},
    sync::Arc,
};

use axum::body::Body;
use bytes::Bytes;
use flate2::{
    Compression,
    write::{DeflateDecoder, DeflateEncoder, GzEncoder, MultiGzDecoder},
};
use futures::{StreamExt, stream};
use lol_html::{
    HandlerResult, MemorySettings, OutputSink, Selector,
    send::{Element, ElementContentHandlers, HtmlRewriter, Settings},
};
use parking_lot::Mutex;

use super::links::{Links, is_link};

/// So much is decompressed at a time: it may become a thousand times as large.
const PIECE_BYTES: usize = 4096;
/// Memory for the tag that is being read, which may have an image in it, and for the open elements.
const PARSER_BYTES_MAX: usize = 8 << 20;

/// One page on its way to the client.
pub struct Page {
    decoder: Decoder,
    rewriter: HtmlRewriter<'static, Output>,
    /// What the rewriter has written since it was last read.
    output: Output,
    encoder: Encoder,
    is_empty: bool,
}

#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

impl OutputSink for Output {
    fn handle_chunk(&mut self, chunk: &[u8]) {
        self.0.lock().extend_from_slice(chunk);
    }
}

enum Decoder {
    Plain,
    Gzip(MultiGzDecoder<Vec<u8>>),
    Deflate(DeflateDecoder<Vec<u8>>),
}

enum Encoder {
    Plain,
    Gzip(GzEncoder<Vec<u8>>),
    Deflate(DeflateEncoder<Vec<u8>>),
}

impl Page {
    /// `None` if the page has an encoding that cannot be read: it is passed on as it is.
    pub fn new(links: Links, encoding: Option<&str>) -> Option<Self> {
        let (decoder, encoder) = match encoding.unwrap_or_default() {
            "" => (Decoder::Plain, Encoder::Plain),
            "gzip" => (
                Decoder::Gzip(MultiGzDecoder::new(Vec::new())),
                Encoder::Gzip(GzEncoder::new(Vec::new(), Compression::default())),
            ),
            "deflate" => (
                Decoder::Deflate(DeflateDecoder::new(Vec::new())),
                Encoder::Deflate(DeflateEncoder::new(Vec::new(), Compression::default())),
            ),
            _ => return None,
        };
        let output = Output::default();
        let rewriter = HtmlRewriter::new(settings(links), output.clone());
        Some(Self { decoder, rewriter, output, encoder, is_empty: true })
    }

    /// The page with its links rewritten.
    pub fn rewritten(self, body: Body) -> Body {
        let chunks = stream::unfold(Some((body.into_data_stream(), self)), |state| async move {
            let (mut body, mut page) = state?;
            match body.next().await {
                Some(Ok(chunk)) => match page.push_in_pieces(&chunk).await {
                    Ok(rewritten) => Some((Ok(rewritten), Some((body, page)))),
                    Err(error) => Some((Err(error), None)),
                },
                Some(Err(error)) => Some((Err(io::Error::other(error)), None)),
                None => Some((page.end(), None)),
            }
        });
        Body::from_stream(chunks)
    }

    /// Lets other requests run between the pieces.
    async fn push_in_pieces(&mut self, chunk: &[u8]) -> io::Result<Bytes> {
        let mut encoded = Vec::new();
        for piece in chunk.chunks(PIECE_BYTES) {
            encoded.extend_from_slice(&self.push(piece)?);
            tokio::task::yield_now().await;
        }
        Ok(encoded.into())
    }

    fn push(&mut self, chunk: &[u8]) -> io::Result<Bytes> {
        self.is_empty &= chunk.is_empty();
        let mut encoded = Vec::new();
        for piece in chunk.chunks(PIECE_BYTES) {
            let html = self.decoder.decode(piece)?;
            self.rewriter.write(&html).map_err(io::Error::other)?;
            let rewritten = std::mem::take(&mut *self.output.0.lock());
            encoded.extend_from_slice(&self.encoder.encode(rewritten)?);
        }
        Ok(encoded.into())
    }

    fn end(self) -> io::Result<Bytes> {
        // The answer to HEAD has no body, also if it would be compressed.
        if self.is_empty {
            return Ok(Bytes::new());
        }
        self.rewriter.end().map_err(io::Error::other)?;
        let rest = std::mem::take(&mut *self.output.0.lock());
        self.encoder.finish(&rest)
    }
}

fn settings(links: Links) -> Settings<'static, 'static> {
    let rewrite = move |element: &mut Element<'_, '_>| -> HandlerResult {
        let name = element.tag_name();
        // Of attributes with the same name browsers take the first, and that is the one that `set_attribute` changes.
        let mut found: BTreeMap<String, String> = BTreeMap::new();
        for attribute in element.attributes().iter().filter(|attribute| is_link(&name, &attribute.name())) {
            found.entry(attribute.name()).or_insert_with(|| attribute.value());
        }
        for (attribute, link) in found {
            let rewritten = links.rewritten(&link);
            if rewritten != link {
                element.set_attribute(&attribute, &rewritten)?;
            }
        }
        Ok(())
    };
    let every_element = "*".parse::<Selector>().expect("`*` is a CSS selector");
    Settings::new_send()
        .append_element_content_handler((Cow::Owned(every_element), ElementContentHandlers::default().element(rewrite)))
        .with_memory_settings(MemorySettings::new().with_max_allowed_memory_usage(PARSER_BYTES_MAX))
        .with_strict(false)
}

impl Decoder {
    fn decode<'a>(&mut self, chunk: &'a [u8]) -> io::Result<Cow<'a, [u8]>> {
        Ok(match self {
            Self::Plain => chunk.into(),
            Self::Gzip(decoder) => {
                decoder.write_all(chunk)?;
                decoder.flush()?;
                std::mem::take(decoder.get_mut()).into()
            }
            Self::Deflate(decoder) => {
                decoder.write_all(chunk)?;
                decoder.flush()?;
                std::mem::take(decoder.get_mut()).into()
            }
        })
    }
}

impl Encoder {
    fn encode(&mut self, html: Vec<u8>) -> io::Result<Bytes> {
        Ok(match self {
            Self::Plain => html.into(),
            Self::Gzip(encoder) => {
                encoder.write_all(&html)?;
                encoder.flush()?;
                std::mem::take(encoder.get_mut()).into()
            }
            Self::Deflate(encoder) => {
                encoder.write_all(&html)?;
                encoder.flush()?;
                std::mem::take(encoder.get_mut()).into()
            }
        })
    }

    fn finish(self, rest: &[u8]) -> io::Result<Bytes> {
        Ok(match self {
            Self::Plain => Bytes::copy_from_slice(rest),
            Self::Gzip(mut encoder) => {
                encoder.write_all(rest)?;
                encoder.finish()?.into()
            }
            Self::Deflate(mut encoder) => {
                encoder.write_all(rest)?;
                encoder.finish()?.into()
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use http_body_util::BodyExt;

    use super::*;

    const PAGE: &str = "<!doctype html><a href=/a?x&amp;y>a</a><img src='b.png'><form action=\"/c\"><p title=/d>";
    const REWRITTEN: &str =
        "<!doctype html><a href=\"/p/a?x&amp;y\">a</a><img src='b.png'><form action=\"/p/c\"><p title=/d>";

    async fn rewritten(encoding: Option<&str>, body: Vec<u8>) -> Bytes {
        let links = Links { prefix: "/p".into(), backend: String::new(), host: "localhost".into() };
        // Small chunks split tags, and the gzip header.
        let chunks: Vec<io::Result<Bytes>> = body.chunks(7).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        let body = Body::from_stream(stream::iter(chunks));
        Page::new(links, encoding).unwrap().rewritten(body).collect().await.unwrap().to_bytes()
    }

    #[test]
    fn a_tag_that_never_ends_is_an_error() {
        let links = Links { prefix: "/p".into(), backend: String::new(), host: "localhost".into() };
        let mut page = Page::new(links, None).unwrap();
        page.push(b"<a href=\"").unwrap();
        assert!(page.push(&vec![b'x'; PARSER_BYTES_MAX + PIECE_BYTES]).is_err());
    }

    #[tokio::test]
    async fn links_are_rewritten_in_plain_and_in_compressed_pages() {
        assert_eq!(rewritten(None, PAGE.into()).await, REWRITTEN);

        let mut text = String::new();
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        gzip.write_all(PAGE.as_bytes()).unwrap();
        let answer = rewritten(Some("gzip"), gzip.finish().unwrap()).await;
        flate2::read::GzDecoder::new(&*answer).read_to_string(&mut text).unwrap();
        assert_eq!(text, REWRITTEN);

        text.clear();
        let mut deflate = DeflateEncoder::new(Vec::new(), Compression::default());
        deflate.write_all(PAGE.as_bytes()).unwrap();
        let answer = rewritten(Some("deflate"), deflate.finish().unwrap()).await;
        flate2::read::DeflateDecoder::new(&*answer).read_to_string(&mut text).unwrap();
        assert_eq!(text, REWRITTEN);
        assert_eq!(rewritten(Some("gzip"), Vec::new()).await, "");
    }

    #[tokio::test]
    async fn a_repeated_attribute_does_not_replace_the_first_link() {
        assert_eq!(rewritten(None, "<a href=/a href=/b>".into()).await, "<a href=\"/p/a\" href=/b>");
    }

    #[test]
    fn damaged_pages_are_rewritten_or_break_off() {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        gzip.write_all(PAGE.as_bytes()).unwrap();
        let samples = [PAGE.as_bytes().to_vec(), gzip.finish().unwrap()];
        let words = ["<", ">", "</a>", "<!--", "<script>", "<svg>", "<![CDATA[", " href=/", "'", "&#", "\0"];
        fuzzing::fuzz(&samples, &words, |bytes| {
            let links = Links { prefix: "/p".into(), backend: String::new(), host: "localhost".into() };
            let mut page = Page::new(links, bytes.starts_with(b"\x1f\x8b").then_some("gzip")).unwrap();
            let (first, second) = bytes.split_at(bytes.len() / 2);
            page.push(first).is_ok() && page.push(second).is_ok() && page.end().is_ok()
        });
    }
}
