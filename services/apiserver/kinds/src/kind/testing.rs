//! Objects from YAML, for the tests of kinds.

use apiserver_request::Causes;
use expect_test::Expect;
use prost::Message;
use proto::{Kind, codec};

use crate::{
    Strategy,
    strategy::{set_defaults, validate},
};

/// The objects of a manifest, with their defaults. The text may be indented as a whole.
pub(crate) fn objects<S: Strategy>(strategy: &S, manifest: &str) -> Vec<S::Object> {
    let lines = || manifest.lines().filter(|line| !line.trim().is_empty());
    let indent = lines().map(|line| line.len() - line.trim_start().len()).min().unwrap_or(0);
    let text: String = lines().map(|line| format!("{}\n", &line[indent..])).collect();
    let message = codec::schema().message(S::Object::MESSAGE).unwrap();
    let object = |document: objects::yaml::Document| {
        let decoded = codec::value_to_proto(message, &document.value).unwrap();
        assert_eq!(decoded.issues, []);
        let mut object = S::Object::decode(decoded.bytes.as_slice()).unwrap();
        set_defaults(strategy, &mut object);
        object
    };
    objects::yaml::parse(&text, "manifest").unwrap().into_iter().map(object).collect()
}

/// Compares the causes for which each new object is refused, with `---` between the objects.
pub(crate) fn check<S: Strategy>(strategy: &S, manifest: &str, expected: Expect) {
    let causes = |object: &S::Object| {
        let mut causes = Causes::default();
        validate(strategy, object, None, &mut causes);
        causes.lines()
    };
    expected.assert_eq(&objects(strategy, manifest).iter().map(causes).collect::<Vec<_>>().join("---\n"));
}

/// Compares the causes for which an update from the first object to each other one is refused.
pub(crate) fn check_updates<S: Strategy>(strategy: &S, manifest: &str, expected: Expect) {
    let objects = objects(strategy, manifest);
    let causes = |object: &S::Object| {
        let mut causes = Causes::default();
        validate(strategy, object, Some(&objects[0]), &mut causes);
        causes.lines()
    };
    expected.assert_eq(&objects[1..].iter().map(causes).collect::<Vec<_>>().join("---\n"));
}

/// Compares the objects with their defaults, as YAML.
pub(crate) fn check_defaults<S: Strategy>(strategy: &S, manifest: &str, expected: Expect) {
    let message = codec::schema().message(S::Object::MESSAGE).unwrap();
    let text = |object: &S::Object| {
        let value = codec::proto_to_value(message, &object.encode_to_vec(), None).unwrap();
        objects::yaml::to_string(&value)
    };
    expected.assert_eq(&objects(strategy, manifest).iter().map(text).collect::<Vec<_>>().join("---\n"));
}
