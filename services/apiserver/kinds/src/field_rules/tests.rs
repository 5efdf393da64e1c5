//! What the rules do to objects is held against Kubernetes' answers by `tests/conformance/differential`.

use proto::{
    codec::{Cardinality, FieldType, Scalar, schema},
    schema::Format,
};

#[test]
fn each_rule_fits_the_type_of_its_field() {
    let fields = schema().messages().flat_map(|(_, message)| message.fields.iter().map(move |field| (message, field)));
    let mut count = 0;
    for (message, field) in fields {
        let Some(rules) = field.rules() else { continue };
        count += 1;
        let name = format!("{}.{}", message.full_name, field.name);
        let is = |scalars: &[Scalar]| scalars.iter().any(|scalar| field.field_type == FieldType::Scalar(*scalar));
        let (is_text, is_number) = (is(&[Scalar::String]), is(&[Scalar::Int32, Scalar::Int64]));
        let has_items = matches!(field.cardinality, Cardinality::List | Cardinality::Map);
        assert!(is_text || (rules.one_of.is_empty() && rules.known_values.is_empty()), "{name}: values");
        assert!(is_text || rules.format() == Format::Any, "{name}: format");
        assert!(is(&[Scalar::String, Scalar::Bytes]) || rules.length_max == 0, "{name}: length_max");
        assert!(is_number || rules.min.or(rules.max).is_none(), "{name}: min and max");
        assert!(has_items || rules.items_max == 0, "{name}: items_max");
        assert!(field.cardinality == Cardinality::Map || rules.key_format() == Format::Any, "{name}: key_format");
        if !rules.unique.is_empty() {
            let has_key = match field.field_type {
                FieldType::Message(element) => schema().json_field(element, &rules.unique).is_some(),
                FieldType::Scalar(_) => is_text && rules.unique == ".",
            };
            assert!(has_key && field.cardinality == Cardinality::List, "{name}: unique");
        }
        if let Some(default) = &rules.default {
            let is_bool = is(&[Scalar::Bool]) && default.parse::<bool>().is_ok();
            let fits = is_text || is_bool || (is_number && default.parse::<i64>().is_ok());
            assert!(fits && !has_items, "{name}: default");
        }
    }
    assert!(count > 0);
}
