//! Selectors of devices: `device.driver == 'gpu.example.com' && device.attributes['gpu.example.com'].cores > 4`.
//!
//! Attributes and capacities are maps by domain. Names without a domain belong to the driver's.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use proto::k8s::resource::v1::{Device as DeviceSpec, DeviceAttribute};

use crate::{
    environment::Environment,
    meter::Fault,
    program::{CompileError, Program},
    types::Type,
    value::{Key, Map, Text, Value},
};

static ENVIRONMENT: LazyLock<Environment> = LazyLock::new(|| {
    let by_domain = |values: Type| Type::map(Type::String, Type::map(Type::String, values));
    Environment::new()
        .with("device.driver", Type::String)
        .with("device.allowMultipleAllocations", Type::Bool)
        .with("device.attributes", by_domain(Type::Dyn))
        .with("device.capacity", by_domain(Type::Other("kubernetes.Quantity")))
        .binding_names()
});

/// A compiled selector.
#[derive(Debug)]
pub struct Selector(Program);

impl Selector {
    /// # Errors
    /// If it is no expression over `device`, or is neither true nor false.
    pub fn compile(expression: &str) -> Result<Self, CompileError> {
        let program = Program::compile(expression, &ENVIRONMENT)?;
        match program.result() {
            Type::Bool | Type::Dyn => Ok(Self(program)),
            other => Err(CompileError(format!("must evaluate to bool or the unknown type, not {other}"))),
        }
    }

    /// Whether it selects the device, and what it has cost to find out.
    pub fn matches(&self, device: &Device) -> (Result<bool, Fault>, u64) {
        let outcome = self.0.evaluate(&|name: &str| match name {
            "device.driver" => Some(device.driver.clone()),
            "device.allowMultipleAllocations" => Some(device.allows_multiple.clone()),
            "device.attributes" => Some(device.attributes.clone()),
            "device.capacity" => Some(device.capacity.clone()),
            _ => None,
        });
        let is_selected = outcome.result.and_then(|result| match result {
            Value::Bool(is_selected) => Ok(is_selected),
            other => Err(format!("CEL result of type {} could not be converted to bool", other.type_name()).into()),
        });
        (is_selected, outcome.cost)
    }
}

/// A device as selectors read it.
#[derive(Clone, Debug)]
pub struct Device {
    driver: Value<'static>,
    allows_multiple: Value<'static>,
    attributes: Value<'static>,
    capacity: Value<'static>,
}

/// Why selectors cannot read the named attribute.
#[derive(Debug, thiserror::Error)]
pub enum AttributeError {
    #[error("attribute {0}: parse semantic version: {1}")]
    Version(String, semver::Error),
    #[error("attribute {0}: unsupported attribute value")]
    Unsupported(String),
}

type Domains = BTreeMap<Key<'static>, BTreeMap<Key<'static>, Value<'static>>>;

impl Device {
    /// # Errors
    /// If an attribute has no value, or one that is not supported.
    pub fn of(driver: &str, device: &DeviceSpec) -> Result<Self, AttributeError> {
        let (mut attributes, mut capacity) = (Domains::new(), Domains::new());
        for (name, attribute) in &device.attributes {
            let value = value_of(name, attribute)?;
            insert(&mut attributes, name, driver, value);
        }
        for (name, found) in &device.capacity {
            let amount = found.value.as_ref().map(|quantity| quantity.amount()).unwrap_or_default();
            insert(&mut capacity, name, driver, Value::Quantity(amount));
        }
        Ok(Self {
            driver: Value::text(driver),
            allows_multiple: Value::Bool(device.allow_multiple_allocations == Some(true)),
            attributes: by_domain(attributes),
            capacity: by_domain(capacity),
        })
    }
}

fn key(name: &str) -> Key<'static> {
    Key::String(Text::Shared(name.into()))
}

fn insert(domains: &mut Domains, name: &str, driver: &str, value: Value<'static>) {
    let (domain, id) = name.split_once('/').unwrap_or((driver, name));
    domains.entry(key(domain)).or_default().insert(key(id), value);
}

fn by_domain(domains: Domains) -> Value<'static> {
    let domains = domains.into_iter().map(|(domain, values)| (domain, Value::map(values)));
    Value::Map(Map::Domains(Arc::new(domains.collect())))
}

fn value_of(name: &str, attribute: &DeviceAttribute) -> Result<Value<'static>, AttributeError> {
    match attribute {
        DeviceAttribute { int: Some(int), .. } => Ok(Value::Int(*int)),
        DeviceAttribute { bool: Some(bool), .. } => Ok(Value::Bool(*bool)),
        DeviceAttribute { string: Some(text), .. } => Ok(Value::text(text.as_str())),
        DeviceAttribute { version: Some(version), .. } => {
            let version =
                semver::Version::parse(version).map_err(|error| AttributeError::Version(name.to_owned(), error))?;
            Ok(Value::Semver(Arc::new(version)))
        }
        _ => Err(AttributeError::Unsupported(name.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::{resource::Quantity, resource::v1::DeviceCapacity};

    use super::*;

    fn gpu() -> DeviceSpec {
        let attribute = |name: &str, attribute: DeviceAttribute| (name.to_owned(), attribute);
        let attributes = [
            attribute("cores", DeviceAttribute { int: Some(8), ..Default::default() }),
            attribute("healthy", DeviceAttribute { bool: Some(true), ..Default::default() }),
            attribute(
                "model.example.com/name",
                DeviceAttribute { string: Some("x1".to_owned()), ..Default::default() },
            ),
            attribute("firmware", DeviceAttribute { version: Some("1.10.0".to_owned()), ..Default::default() }),
        ];
        let memory = DeviceCapacity { value: Some(Quantity { string: "16Gi".to_owned() }), ..Default::default() };
        DeviceSpec {
            name: "gpu-0".to_owned(),
            attributes: attributes.into(),
            capacity: [("memory".to_owned(), memory)].into(),
            ..Default::default()
        }
    }

    #[test]
    fn selectors_read_what_a_device_is_like() {
        let device = Device::of("gpu.example.com", &gpu()).unwrap();
        let expressions = "
            device.driver == 'gpu.example.com' && !device.allowMultipleAllocations
            device.attributes['gpu.example.com'].cores >= 8
            device.attributes['gpu.example.com'].healthy
            device.attributes['model.example.com'].name == 'x1'
            device.attributes['gpu.example.com'].firmware.isGreaterThan(semver('1.9.0'))
            device.capacity['gpu.example.com'].memory.compareTo(quantity('16Gi')) == 0
            cel.bind(gpu, device.attributes['gpu.example.com'], gpu.healthy && gpu.cores < 9)
            'other.example.com' in device.attributes
            has(device.attributes['other.example.com'].name)
            device.attributes['other.example.com'].name == 'x1'
            device.attributes['gpu.example.com'].cores
            device.attributes['gpu.example.com'].name.size() > 0
            device.driver
            device.name == 'gpu-0'
        ";
        let shown: Vec<String> = expressions
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .map(|line| match Selector::compile(line) {
                Ok(selector) => match selector.matches(&device).0 {
                    Ok(is_selected) => is_selected.to_string(),
                    Err(fault) => format!("! {fault}"),
                },
                Err(error) => error.to_string().lines().next().unwrap_or_default().to_owned(),
            })
            .collect();
        expect![[r#"
            true
            true
            true
            true
            true
            true
            true
            false
            false
            ! no such key: name
            ! CEL result of type int could not be converted to bool
            ! no such key: name
            must evaluate to bool or the unknown type, not string
            ERROR: <input>:1:7: undefined field 'name'"#]]
        .assert_eq(&shown.join("\n"));
    }

    #[test]
    fn an_expensive_selector_ends_at_its_limit() {
        let device = Device::of("gpu.example.com", &gpu()).unwrap();
        let list = format!("[{}]", vec!["1"; 200].join(", "));
        let selector = format!("{list}.all(a, {list}.all(b, {list}.all(c, a + b + c > 0)))");
        let (result, cost) = Selector::compile(&selector).unwrap().matches(&device);
        assert_eq!((result, cost <= crate::CALL_COST_MAX + 1000), (Err(Fault::CostExceeded), true));
    }
}
