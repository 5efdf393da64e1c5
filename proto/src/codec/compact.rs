//! Recognizes JSON that already has the form in which the codec writes it, so that it can be copied in one piece.
//!
//! The pull reader defines that form and all errors. Every function here returns the text after what it has recognized, or `None`
//! to leave the input to the reader.

use super::text::unescaped_len;

/// A value without white space, with at most `levels` of nested objects and arrays.
pub(super) fn after_value(json: &[u8], levels: usize) -> Option<&[u8]> {
    match json.first()? {
        b'{' => after_members(&json[1..], levels.checked_sub(1)?),
        b'[' => after_elements(&json[1..], levels.checked_sub(1)?),
        b'"' => after_string(json),
        b'n' => json.strip_prefix(b"null"),
        b't' => json.strip_prefix(b"true"),
        b'f' => json.strip_prefix(b"false"),
        _ => after_number(json),
    }
}

fn after_members(mut json: &[u8], levels: usize) -> Option<&[u8]> {
    if let [b'}', rest @ ..] = json {
        return Some(rest);
    }
    loop {
        let after_member = match after_string(json)? {
            // Most values in `managedFields`.
            [b':', b'{', b'}', rest @ ..] if levels > 0 => rest,
            [b':', value @ ..] => after_value(value, levels)?,
            _ => return None,
        };
        match after_member {
            [b',', rest @ ..] => json = rest,
            [b'}', rest @ ..] => return Some(rest),
            _ => return None,
        }
    }
}

fn after_elements(mut json: &[u8], levels: usize) -> Option<&[u8]> {
    if let [b']', rest @ ..] = json {
        return Some(rest);
    }
    loop {
        match after_value(json, levels)? {
            [b',', rest @ ..] => json = rest,
            [b']', rest @ ..] => return Some(rest),
            _ => return None,
        }
    }
}

#[inline]
fn after_string(json: &[u8]) -> Option<&[u8]> {
    let (b'"', mut text) = json.split_first()? else { return None };
    loop {
        match &text[unescaped_len(text)..] {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', b'"' | b'\\' | b'n' | b'r' | b't', rest @ ..] => text = rest,
            _ => return None,
        }
    }
}

fn after_number(json: &[u8]) -> Option<&[u8]> {
    let mut rest = match json.strip_prefix(b"-").unwrap_or(json) {
        [b'0', rest @ ..] => rest,
        digits => after_digits(digits)?,
    };
    if let [b'.', fraction @ ..] = rest {
        rest = after_digits(fraction)?;
    }
    (!matches!(rest, [b'e' | b'E', ..])).then_some(rest)
}

fn after_digits(json: &[u8]) -> Option<&[u8]> {
    let count = json.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (count > 0).then_some(&json[count..])
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;
    use crate::codec::json::Reader;

    const SAMPLES: [&str; 3] = [
        r#"{"f:env":{".":{},"k:{\"name\":\"LOG_LEVEL\"}":{".":{},"f:value":{}}},"f:image":{}}"#,
        r#"[0,-10.25,true,false,null,[],[[{}]],{"é":"a\n\r\t\\ b"}]"#,
        "-0.5",
    ];

    #[test]
    fn compact_json_is_recognized() {
        for json in SAMPLES {
            assert_eq!(after_value(json.as_bytes(), 4), Some(&b""[..]), "{json}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 4096, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn copy_and_skip_agree_with_the_pull_reader(
            sample in 0..SAMPLES.len(),
            edits in prop::collection::vec((any::<Index>(), any::<Index>(), any::<bool>()), 0..3),
            depth in 112usize..=120,
        ) {
            let tokens: Vec<&str> = "| |\n|{|}|[|]|,|:|\"|\\|\\/|\\b|\\u003c|0|7|-|.|e|E1|null".split('|').collect();
            let mut pieces: Vec<String> = SAMPLES[sample].chars().map(String::from).collect();
            for (at, token, replaces) in edits {
                let at = at.index(pieces.len());
                if replaces {
                    pieces[at].clear();
                }
                pieces[at].push_str(tokens[token.index(tokens.len())]);
            }
            let json = pieces.concat();
            let mut pulling = Reader::new(json.as_bytes()).unwrap().at_depth(depth);
            let (mut copying, mut skipping) = (pulling.clone(), pulling.clone());
            let (mut expected, mut copied) = (Vec::new(), Vec::new());
            let result = (pulling.copy_tokens(&mut expected), pulling.end());
            prop_assert_eq!((copying.copy(&mut copied), copying.end()), result.clone());
            prop_assert_eq!((skipping.skip(), skipping.end()), result);
            prop_assert_eq!(copied, expected);
        }
    }
}
