//! Protobuf packages: services, methods, messages, fields and enums, from their descriptors.

use std::collections::BTreeMap;

use prost::Message as _;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    MethodDescriptorProto, ServiceDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

/// What the releases had.
const RELEASED: &str = concat!(
    include_str!("../386a39a/messages.txt"),
    include_str!("../076877c/messages.txt"),
    include_str!("../a0c5696f/messages.txt"),
    include_str!("../482589c4/messages.txt")
);

/// What stands in the packages, by what others know it by: a number where they see numbers, else a name.
type Contract = BTreeMap<String, String>;

/// Holds an encoded `FileDescriptorSet` to that of the release.
///
/// # Panics
/// Where a client or stored data of the release would be read otherwise; says which.
pub fn check(descriptors: &[u8]) {
    let set = FileDescriptorSet::decode(descriptors).expect("the descriptors are a FileDescriptorSet");
    let today = describe(&set);
    let line = |(key, value): (&String, &String)| {
        if value.is_empty() { format!("{key}\n") } else { format!("{key}\t{value}\n") }
    };
    let released = read(RELEASED);
    let added: String = today.iter().filter(|(key, _)| !released.contains_key(*key)).map(line).collect();
    super::hold("messages.txt", &added, &broken(&released, &today));
}

fn read(text: &str) -> Contract {
    let lines = text.lines().map(|line| line.split_once('\t').unwrap_or((line, "")));
    lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn describe(set: &FileDescriptorSet) -> Contract {
    let mut contract = Contract::new();
    // Google's own are not ours to break.
    for file in set.file.iter().filter(|file| !file.package().starts_with("google.protobuf")) {
        add_file(file, &mut contract);
    }
    contract
}

fn add_file(file: &FileDescriptorProto, contract: &mut Contract) {
    let package = file.package();
    for message in &file.message_type {
        add_message(message, package, contract);
    }
    for one in &file.enum_type {
        add_enum(one, package, contract);
    }
    for service in &file.service {
        add_service(service, package, contract);
    }
    for field in &file.extension {
        contract.insert(format!("extension {} {}", field.extendee(), field.number()), described(field, None));
    }
}

fn add_message(message: &DescriptorProto, within: &str, contract: &mut Contract) {
    let name = format!("{within}.{}", message.name());
    contract.insert(format!("message {name}"), String::new());
    for field in &message.field {
        // An optional scalar has a oneof of its own, which nobody sees.
        let oneof = field.oneof_index.filter(|_| !field.proto3_optional());
        let oneof = oneof.and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?)).map(|one| one.name());
        contract.insert(format!("field {name} {}", field.number()), described(field, oneof));
    }
    for inner in &message.nested_type {
        add_message(inner, &name, contract);
    }
    for one in &message.enum_type {
        add_enum(one, &name, contract);
    }
}

/// `name, label and type[, in oneof x][, JSON y]`
fn described(field: &FieldDescriptorProto, oneof: Option<&str>) -> String {
    let label = match field.label() {
        Label::Repeated => "repeated ",
        Label::Required => "required ",
        Label::Optional if field.proto3_optional() => "optional ",
        Label::Optional => "",
    };
    let kind = match field.r#type() {
        Type::Message | Type::Enum | Type::Group => field.type_name().trim_start_matches('.').to_owned(),
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    };
    let oneof = oneof.map(|name| format!(", in oneof {name}")).unwrap_or_default();
    format!("{}, {label}{kind}{oneof}, JSON {}", field.name(), field.json_name())
}

fn add_enum(one: &EnumDescriptorProto, within: &str, contract: &mut Contract) {
    let name = format!("{within}.{}", one.name());
    contract.insert(format!("enum {name}"), String::new());
    for value in &one.value {
        // Two names may share a number, so that both are held.
        contract.insert(format!("value {name} {}", value.name()), value.number().to_string());
    }
}

fn add_service(service: &ServiceDescriptorProto, package: &str, contract: &mut Contract) {
    let name = format!("{package}.{}", service.name());
    contract.insert(format!("service {name}"), String::new());
    for method in &service.method {
        contract.insert(format!("method {name} {}", method.name()), signature(method));
    }
}

/// `[stream ]Request -> [stream ]Response`
fn signature(method: &MethodDescriptorProto) -> String {
    let side =
        |name: &str, streams: bool| format!("{}{}", if streams { "stream " } else { "" }, name.trim_start_matches('.'));
    let request = side(method.input_type(), method.client_streaming());
    format!("{request} -> {}", side(method.output_type(), method.server_streaming()))
}

/// A sentence for each thing of `released` that is gone or means something else.
fn broken(released: &Contract, today: &Contract) -> Vec<String> {
    let differs = released.iter().filter(|(key, value)| today.get(*key) != Some(value));
    differs.filter_map(|(key, was)| sentence(key, was, today)).collect()
}

fn sentence(key: &str, was: &str, today: &Contract) -> Option<String> {
    let (kind, name) = key.split_once(' ').unwrap_or((key, ""));
    let (owner, member) = name.split_once(' ').unwrap_or((name, ""));
    let whole = if kind == "value" {
        "enum"
    } else if kind == "method" {
        "service"
    } else {
        "message"
    };
    // What is missing with its whole is told once.
    if !member.is_empty() && kind != "extension" && !today.contains_key(&format!("{whole} {owner}")) {
        return None;
    }
    let now = today.get(key);
    let what = match (kind, now) {
        ("field", Some(now)) => format!("field {member} of {owner} was \"{was}\" and is \"{now}\""),
        ("field", None) => {
            let field = was.split(',').next().unwrap_or_default();
            let other = today
                .iter()
                .find(|(key, now)| key.starts_with(&format!("field {owner} ")) && now.split(',').next() == Some(field));
            match other {
                Some((key, _)) => {
                    let number = key.rsplit(' ').next().unwrap_or_default();
                    format!("field {field} of {owner} had number {member} and has {number}")
                }
                None => format!("field {field} of {owner}, number {member}, is gone"),
            }
        }
        (_, Some(now)) => format!("{kind} {owner} {member} was \"{was}\" and is \"{now}\""),
        (_, None) => format!("{kind} {} is gone", name.replace(' ', ".")),
    };
    Some(format!("{what}: this breaks {}", concerned(owner)))
}

/// Who reads and writes a package's messages.
fn concerned(name: &str) -> &'static str {
    let packages = [
        (
            "k8s.",
            "what is stored, kubectl and every other client, and masters and nodes of the release during an upgrade",
        ),
        ("forestay.raft.", "what a store has on disk, and its members of the release during an upgrade"),
        ("google.rpc.", "gRPC clients that read the details of an error"),
        ("forestay.", "stay, other gRPC clients, and masters and nodes of the release during an upgrade"),
    ];
    let found = packages.iter().find(|(package, _)| name.starts_with(package));
    found.map_or("etcdctl and every other client of etcd's API", |(_, who)| who)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn field(name: &str, number: i32, kind: Type) -> FieldDescriptorProto {
        let (name, json_name) = (Some(name.to_owned()), Some(name.to_owned()));
        FieldDescriptorProto { name, json_name, number: Some(number), r#type: Some(kind.into()), ..Default::default() }
    }

    fn contract(fields: Vec<FieldDescriptorProto>, method: &str) -> Contract {
        let message = DescriptorProto { name: Some("Pod".into()), field: fields, ..Default::default() };
        let method = MethodDescriptorProto {
            name: Some(method.to_owned()),
            input_type: Some(".k8s.api.Pod".into()),
            output_type: Some(".k8s.api.Pod".into()),
            ..Default::default()
        };
        let service = ServiceDescriptorProto { name: Some("Pods".into()), method: vec![method], ..Default::default() };
        let package = Some("k8s.api".to_owned());
        let file =
            FileDescriptorProto { package, message_type: vec![message], service: vec![service], ..Default::default() };
        describe(&FileDescriptorSet { file: vec![file] })
    }

    #[test]
    fn a_break_names_the_field_and_who_reads_it() {
        let fields = [("same", 1), ("moved", 2), ("renamed", 3), ("gone", 4), ("retyped", 5)];
        let released =
            contract(fields.map(|(name, number)| field(name, number, Type::String)).into_iter().collect(), "Get");
        let today = vec![
            field("same", 1, Type::String),
            field("moved", 7, Type::String),
            field("other", 3, Type::String),
            field("retyped", 5, Type::Int32),
            field("new", 8, Type::Bool),
        ];
        let sentences = broken(&released, &contract(today, "Read"));
        let hit = ": this breaks what is stored, kubectl and every other client, and masters and nodes of the release during an upgrade";
        let what: Vec<&str> = sentences.iter().map(|sentence| sentence.strip_suffix(hit).unwrap()).collect();
        expect![[r#"
            field moved of k8s.api.Pod had number 2 and has 7
            field 3 of k8s.api.Pod was "renamed, string, JSON renamed" and is "other, string, JSON other"
            field gone of k8s.api.Pod, number 4, is gone
            field 5 of k8s.api.Pod was "retyped, string, JSON retyped" and is "retyped, int32, JSON retyped"
            method k8s.api.Pods.Get is gone"#]]
        .assert_eq(&what.join("\n"));
        assert_eq!(broken(&released, &released), Vec::<String>::new());
    }
}
