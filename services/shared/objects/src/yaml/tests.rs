use proptest::prelude::*;
use serde_json::json;

use super::*;

fn value(text: &str) -> Value {
    let mut documents = parse(text, "x.yaml").unwrap();
    assert_eq!(documents.len(), 1, "{text}");
    documents.remove(0).value
}

fn problem(text: &str) -> String {
    parse(text, "x.yaml").unwrap_err().to_string()
}

#[test]
fn scalars_mean_what_kubectl_takes_them_for() {
    let text = "
a: y
b: yes
c: 0440
d: 0o17
e: 1_000
f: 1.0
g: 1e3
h: 2001-01-01
i: !!str 123
j: 0x1F
k: 0b11
l: ~
m: On
n: n
o: 12345678901234567890
q: +5
s: 08
t: .5
u: 1:30
v: \"\\u00e9\"
w: !!binary aGk=
1: one
true: two
";
    let expected = json!({
        "a": true, "b": true, "c": 288, "d": 15, "e": 1000, "f": 1, "g": 1000, "h": "2001-01-01", "i": "123", "j": 31,
        "k": 3, "l": null, "m": true, "false": false, "o": 12345678901234567890u64, "q": 5, "s": 8, "t": 0.5,
        "u": "1:30", "v": "é", "w": "hi", "1": "one", "true": "two",
    });
    assert_eq!(value(text), expected);
}

/// Generated definitions and hand-written charts are full of them.
#[test]
fn syntax_that_kubectl_accepts_is_parsed() {
    for (text, expected) in [
        ("a:\n  b: text that\n    --- goes\n    ... on\n", json!({"a": {"b": "text that --- goes ... on"}})),
        ("a:\tb\n", json!({"a": "b"})),
        ("a:\n  b: [\n    1, 2\n  ]\n  c: 3\n", json!({"a": {"b": [1, 2], "c": 3}})),
        ("a:\n  b: [1,\n  2]\n  c: 3\n", json!({"a": {"b": [1, 2], "c": 3}})),
        ("a: {b: 1,\nc: 2\n}\nd: 3\n", json!({"a": {"b": 1, "c": 2}, "d": 3})),
        ("a: |\n  no end", json!({"a": "no end"})),
    ] {
        assert_eq!(value(text), expected, "{text}");
    }
}

#[test]
fn block_scalars_keep_their_lines() {
    let text = "a: |\n  one\n  two\nb: >-\n  one\n  two\nc: |+\n  x\n\n";
    assert_eq!(value(text), json!({"a": "one\ntwo\n", "b": "one two", "c": "x\n\n"}));
}

#[test]
fn merge_keys_fill_in_what_the_map_lacks() {
    let text = "base: &b {a: 1, c: {d: 4}}\nother: &o {a: 9, e: 5}\ndata:\n  <<: [*b, *o]\n  c: 2\nlist: [*b]\n";
    let expected = json!({
        "base": {"a": 1, "c": {"d": 4}}, "other": {"a": 9, "e": 5}, "data": {"c": 2, "a": 1, "e": 5},
        "list": [{"a": 1, "c": {"d": 4}}],
    });
    assert_eq!(value(text), expected);
}

#[test]
fn documents_are_split_and_empty_ones_left_out() {
    let documents = parse("# only a comment\n---\na: 1\n---\n---\n# none\n---\nb: 2\n...\n", "x").unwrap();
    let values: Vec<_> = documents.iter().map(|document| document.value.clone()).collect();
    assert_eq!(values, [json!({"a": 1}), json!({"b": 2})]);
    assert_eq!(documents[1].start(), Position { line: 8, column: 1 });
}

#[test]
fn fields_have_positions() {
    let text = "spec:\n  containers:\n  - name: web\n    image: x\n  - {name: log, imagee: y}\n";
    let document = parse(text, "x.yaml").unwrap().remove(0);
    let at = |path: &str| (document.position_of(path).line, document.position_of(path).column);
    assert_eq!(at("spec"), (1, 1));
    assert_eq!(at("spec.containers[0].image"), (4, 5));
    assert_eq!(at("spec.containers[1].imagee"), (5, 17));
    assert_eq!(at("spec.containers[1].missing.deeper"), (5, 5));
    let value = document.value_position_of("spec.containers[0].image");
    assert_eq!((value.line, value.column), (4, 12));
}

#[test]
fn fields_of_json_have_positions() {
    let text = "{\n\t\"a\": {\"b\": [1, {\"c\": \"\\ud83d\\ude00\"}]}\n}\n{\"second\": true}\n";
    let documents = parse(text, "x.json").unwrap();
    assert_eq!(documents[0].value, json!({"a": {"b": [1, {"c": "😀"}]}}));
    let position = documents[0].position_of("a.b[1].c");
    assert_eq!((position.line, position.column), (2, 18));
    assert_eq!(documents[1].value, json!({"second": true}));
    assert_eq!(value("{a: 1, b: [x, z]}"), json!({"a": 1, "b": ["x", "z"]}));
    assert_eq!(problem("{\"a\": 1,\n \"a\": 2}"), "x.yaml:2:2: key \"a\" already set in map");
}

#[test]
fn errors_have_a_position() {
    for (text, message) in [
        ("a: 1\nb: 2\na: 3\n", "x.yaml:3:1: key \"a\" already set in map"),
        ("a: .inf\n", "x.yaml:1:4: .inf cannot be represented in JSON: quote it if it is a string"),
        ("a:\n  <<: 3\n", "x.yaml:2:7: map merge requires map or sequence of maps as the value"),
        ("a: &x [*x]\n", "x.yaml:1:8: an alias must not appear inside its own anchor"),
        ("x: {[a]: 1}\n", "x.yaml:1:5: a key must be a string, a number or a boolean"),
    ] {
        assert_eq!(problem(text), message, "{text}");
    }
    assert!(problem("a: b: c\n").starts_with("x.yaml:1:"));
    assert!(problem("a: *missing\n").starts_with("x.yaml:1:"));
    assert!(problem("a: [1\n").starts_with("x.yaml:"));
    assert!(problem("a:\n\t- b\n").starts_with("x.yaml:2:"));
}

#[test]
fn expanded_aliases_are_limited() {
    let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
    for level in 1..9 {
        let aliases = vec![format!("*a{}", level - 1); 10].join(", ");
        text += &format!("a{level}: &a{level} [{aliases}]\n");
    }
    assert!(problem(&text).contains("more than 400000 values"));
    assert!(problem(&"[".repeat(10_000)).contains("nested deeper than 120 levels"));
    assert!(problem(&format!("a: {}", "[".repeat(10_000))).contains("nested deeper than 120 levels"));
}

#[test]
fn nested_anchors_are_limited() {
    let mut text = format!("[{}0]", "0, ".repeat(5000));
    for level in 0..110 {
        text = format!("&a{level} [{text}]");
    }
    assert!(problem(&format!("v: {text}\n")).contains("more than 400000 values"));
    // A long text is more than one value.
    let text = format!("v: &v {}\nw: [{}0]\n", "x".repeat(1 << 20), "*v , ".repeat(200));
    assert!(parse_within(&text, "x", 20_000).is_err());
}

/// The parser is recursive, and the stack of a server's threads is small.
#[test]
fn aliases_cannot_nest_deeper_than_what_is_written() {
    let nested = |inner: &str| format!("{}{inner}{}", "[".repeat(100), "]".repeat(100));
    let text = format!("a: &a {}\nb: {}\n", nested("0"), nested("*a "));
    assert!(problem(&text).contains("nested deeper than 120 levels"));
}

/// Otherwise a body of three megabytes could need a terabyte.
#[test]
fn a_long_name_above_many_values_is_kept_once() {
    let last: usize = 1 << 17;
    let values = "0, ".repeat(last);
    // A key of YAML has at most 1024 characters.
    for (name, quote) in [("n".repeat(1 << 20), "\""), ("n".repeat(1000), "")] {
        let text = format!("{{{quote}{name}{quote}: [{values}1]}}");
        let document = parse(&text, "x").unwrap().remove(0);
        assert_eq!(document.value[&name][last], 1);
        let position = document.position_of(&format!("{name}[{last}]"));
        assert_eq!((position.line, position.column), (1, text.len() - 2));
    }
}

#[test]
fn an_item_of_a_list_keeps_its_positions() {
    let text = "kind: List\nitems:\n- kind: Pod\n  spec:\n    nodeName: a\n- kind: Node\n";
    let list = parse(text, "x").unwrap().remove(0);
    let pod = list.element("items[0]", list.value["items"][0].clone());
    let at = |path: &str| (pod.position_of(path).line, pod.position_of(path).column);
    assert_eq!((pod.start(), at("spec.nodeName")), (Position { line: 3, column: 3 }, (5, 5)));
    assert_eq!((at("spec.missing"), at("missing"), at("items")), ((4, 3), (3, 3), (3, 3)));
}

#[test]
fn untrusted_text_has_a_limit_of_values() {
    let within = |text: &str, values_max| parse_within(text, "x", values_max).map_err(|error| error.to_string());
    for (text, values) in [("[0, 0, 0]", 4), ("- 0\n- 0\n- 0\n", 4), ("a: &a 0\nb: *a\n", 7)] {
        assert!(within(text, values).is_ok(), "{text}");
        assert!(within(text, values - 1).unwrap_err().ends_with(&format!("more than {} values", values - 1)), "{text}");
    }
}

proptest! {
    #[test]
    fn no_text_makes_the_reader_panic(text in "[-a-z0-9:#&*!|>'\"%@`{}\\[\\], \n\t\\\\é~<.]{0,60}") {
        let _ = parse(&text, "x");
    }

    #[test]
    fn any_text_is_written_so_that_it_reads_back(text in "[-a-z0-9:#&*!|>'\"%@`{}\\[\\], \n\t\\\\é~<.?=]{0,20}") {
        let value = json!({"v": text, "list": [text]});
        let written = to_string(&value);
        prop_assert_eq!(&parse(&written, "x").unwrap()[0].value, &value, "{}", written);
    }

    #[test]
    fn any_json_reads_back(value in any_json()) {
        let text = serde_json::to_string_pretty(&json!({"v": value})).unwrap();
        prop_assert_eq!(&parse(&text, "x").unwrap()[0].value["v"], &value);
        let text = to_string(&json!({"v": value}));
        prop_assert_eq!(&parse(&text, "x").unwrap()[0].value["v"], &value, "{}", text);
    }
}

fn any_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        ".{0,8}".prop_map(Value::from),
        Just(Value::Null)
    ];
    leaf.prop_recursive(3, 24, 4, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            proptest::collection::btree_map("[a-z.]{1,4}", inner, 0..4)
                .prop_map(|map| Value::Object(map.into_iter().collect())),
        ]
    })
}
