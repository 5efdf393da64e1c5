//! What a namespace can add to a proxy's memory.

use gateway_table::compile_regex;

use super::*;

#[test]
fn expression_holds_no_more_memory_than_it_is_charged() {
    let bits: String = (0..80_u32).map(|number| format!("{number:b}")).collect();
    for pattern in [
        format!("{}.*", "(.?)".repeat(400)),
        "(.*)1.{12}.*".into(),
        "(?i)(0|1|/api/v1)*(.*)".into(),
        "(.{0,900})".into(),
    ] {
        let mut kept = None;
        let used = allocation_counter::measure(|| {
            let expression = kept.insert(compile_regex(&pattern).unwrap());
            assert!(expression.captures(bits.as_bytes()).is_some() && expression.is_match(bits.as_bytes()));
        });
        let charged = i64::try_from(kept.unwrap().memory_bytes()).unwrap();
        assert!(used.bytes_current <= charged && used.bytes_max < 2 << 20, "{pattern}: {charged}, {used:?}");
    }
}

#[test]
fn expression_is_anchored_and_keeps_nine_groups() {
    let expression = compile_regex(&format!("x|{}", "(.)".repeat(11))).unwrap();
    assert_eq!(expression.captures(b"123456789ab").unwrap()[9], b"9");
    assert!(expression.is_match(b"x") && !expression.is_match(b"xy") && !expression.is_match(b"123456789abc"));
    assert!(compile_regex(&format!("{}a{}", "(".repeat(240), ")".repeat(240))).unwrap().is_match(b"a"));
    for invalid in ["a)|(b", "a{99999}", &"(?:)".repeat(3000)] {
        assert!(compile_regex(invalid).is_err());
    }
}

#[test]
fn large_expressions_use_up_only_their_namespace() {
    let mut cluster = Cluster::new();
    let route = |number: usize| {
        let matches = format!("[{{path: {{type: RegularExpression, value: '/{number}a{{3000}}'}}}}]");
        format!("spec: {{{SHARED}, rules: [{{matches: {matches}}}]}}")
    };
    cluster.apply(Kind::HttpRoute, "a/first", &route(0));
    for number in 1..120 {
        cluster.store(&key(Kind::HttpRoute, &format!("a/{number}")), &yaml(&route(number)));
    }
    cluster.store(&key(Kind::HttpRoute, "b/r"), &yaml(&route(120)));
    cluster.compiled = compile(&cluster.snapshot, SETTINGS);
    assert!((50..120).contains(&cluster.table().routes.len()), "{}", cluster.table().routes.len());
    assert!(cluster.table().routes.contains_key("HTTPRoute/b/r"));
}
