//! Expressions that are meant to harm.

use proptest::prelude::*;
use serde_json::json;

use super::{environment, evaluate};
use crate::{CALL_COST_MAX, Fault, Program, Value};

#[test]
fn expensive_expressions_end_with_an_error() {
    let (list, text) = (json!((0..1000).collect::<Vec<_>>()), "a".repeat(100_000));
    for expression in [
        "self.all(a, self.all(b, self.all(c, true)))",
        "self.map(a, self).map(b, b + b + b + b).size() > 0 && self.all(a, self.map(b, self) == self.map(b, self))",
        "lists.range(1000000000000).size() > 0",
        "text.replace('a', text).size() > 0",
        "text.matches('(a*)*(a*)*(a*)*(a*)*(a*)*(a*)*(a*)*(a*)*(a*)*(a*)*b') || self.all(a, text.matches('(a|aa)+$'))",
        "self.map(a, text).join(text).size() > 0",
    ] {
        let program = Program::compile(expression, &environment()).unwrap();
        let outcome = program.evaluate(&|name: &str| match name {
            "self" => Some(Value::of_any(&list)),
            _ => Some(Value::text(text.as_str())),
        });
        assert_eq!(outcome.result.unwrap_err(), Fault::CostExceeded, "{expression}");
        assert!(outcome.cost > CALL_COST_MAX);
    }
}

#[test]
fn deep_nesting_is_refused() {
    for (expression, limit) in [
        (format!("{}1{}", "(".repeat(300), ")".repeat(300)), "max recursion depth exceeded"),
        (format!("{}true", "!(".repeat(300)), "max recursion depth exceeded"),
        (format!("1{}", " + 1".repeat(300)), "max recursion depth exceeded"),
        (format!("{}1{}", "[".repeat(300), "]".repeat(300)), "max recursion depth exceeded"),
        (format!("'{}'", "a".repeat(200_000)), "expression code point size exceeds limit"),
    ] {
        let error = Program::compile(&expression, &environment()).unwrap_err().to_string();
        assert!(error.contains(limit), "{error}");
    }
    // As deep as allowed, on a thread with as little stack as any.
    let deepest = format!("{}1{}", "[".repeat(99), "]".repeat(99));
    let thread = std::thread::Builder::new().stack_size(2 << 20).spawn(move || evaluate(&deepest));
    assert!(thread.unwrap().join().unwrap().starts_with("[[["));
    assert_eq!(evaluate(&format!("true{}", " && true".repeat(3000))), "true");
}

#[test]
fn chains_of_macros_build_no_deep_value_and_no_large_type() {
    let wrapped = format!(".map(a, dyn({}a{}))", "[".repeat(90), "]".repeat(90));
    assert!(evaluate(&format!("[1]{}", wrapped.repeat(100))).contains("max recursion depth exceeded"));
    assert!(evaluate(&format!("[1]{}", ".map(a, {a: a})".repeat(60))).contains("more than 256 parts"));
    let doubled = format!("[1]{}.indexOf(dyn(1))", ".map(a, dyn([a, a, a, a]))".repeat(60));
    assert_eq!(evaluate(&doubled), "! operation cancelled: actual cost limit exceeded");
}

#[test]
fn the_deepest_chains_fit_the_stack_of_any_thread() {
    let chains = [
        format!("1{}", " + 1".repeat(248)),
        format!("numbers{}.size()", ".map(a, a)".repeat(245)),
        format!("[{}].size()", "[], ".repeat(5000)),
    ];
    let thread = std::thread::Builder::new().stack_size(2 << 20).spawn(move || chains.map(|chain| evaluate(&chain)));
    assert_eq!(thread.unwrap().join().unwrap(), ["249", "3", "5000"]);
}

#[test]
fn many_mistakes_make_a_message_of_few() {
    assert_eq!(evaluate(&format!("[{}]", "x, ".repeat(1000))).matches("ERROR").count(), 20);
}

#[test]
fn compiling_patterns_counts_as_cost() {
    let refused = "! operation cancelled: actual cost limit exceeded";
    assert_eq!(evaluate("lists.range(3000).all(a, ''.matches('(' + string(a)))"), refused);
    assert_eq!(evaluate(r"text.matches('^\\pL{1,20}$')"), "true");
}

/// Pieces of expressions: together they are often almost right.
const PIECES: &[&str] = &[
    "self",
    "text",
    "numbers",
    "a",
    "b",
    ".a",
    ".?b",
    "[0]",
    "[?'a']",
    "(",
    ")",
    "[",
    "]",
    "{",
    "}",
    ",",
    ":",
    "?",
    " + ",
    " - ",
    " == ",
    " in ",
    " && ",
    " || ",
    "!",
    "-",
    "1",
    "2u",
    "1.5",
    "'x'",
    "b'x'",
    "null",
    "true",
    ".size()",
    ".all(a, ",
    ".map(b, ",
    ".exists(a, b, ",
    ".filter(a, ",
    ".sortBy(a, ",
    ".optMap(a, ",
    "optional.of(",
    "has(self.a)",
    "quantity('1')",
    ".add(",
    "timestamp('2024-01-01T00:00:00Z')",
    "duration('1h')",
    "ip('::1')",
    "type(",
    "dyn(",
    "string(",
    "int(",
    ".format([",
    "'%s%d%.3f'",
    ".split('')",
    ".substring(1, ",
    ".replace('', ",
    ".findAll('')",
    "lists.range(3)",
    "/",
    "%",
    "\\",
    "'",
    "\"\"\"",
    "é",
    "\n",
    "9223372036854775807",
    ".flatten(",
    ".indexOf(",
    ".charAt(",
    "url('/a')",
    "semver('1.0.0')",
    ".getHours(",
    "[[], {}]",
];

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, failure_persistence: None, rng_algorithm: Default::default(), ..Default::default() })]

    #[test]
    fn any_text_is_an_error_or_has_a_result(pieces in prop::collection::vec(prop::sample::select(PIECES), 1..14)) {
        evaluate(&pieces.concat());
    }

    #[test]
    fn any_characters_are_an_error_or_have_a_result(text in "\\PC{0,40}") {
        evaluate(&text);
    }
}
