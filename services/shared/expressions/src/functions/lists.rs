//! Lists and sets.

use std::cmp::Ordering;

use super::{Result, Row, arithmetic::add, int, list};
use crate::{
    cost::Cost,
    meter::{Fault, Meter},
    value::{List, Value},
};

const TO_BOOL: &[&str] = &[
    "list<int>.() bool",
    "list<uint>.() bool",
    "list<double>.() bool",
    "list<bool>.() bool",
    "list<duration>.() bool",
    "list<timestamp>.() bool",
    "list<string>.() bool",
    "list<bytes>.() bool",
];

const SAME_ELEMENT: &[&str] = &[
    "list<int>.() int",
    "list<uint>.() uint",
    "list<double>.() double",
    "list<bool>.() bool",
    "list<duration>.() duration",
    "list<timestamp>.() timestamp",
    "list<string>.() string",
    "list<bytes>.() bytes",
];

const SORTED: &[&str] = &[
    "list<int>.() list<int>",
    "list<uint>.() list<uint>",
    "list<double>.() list<double>",
    "list<bool>.() list<bool>",
    "list<duration>.() list<duration>",
    "list<timestamp>.() list<timestamp>",
    "list<string>.() list<string>",
    "list<bytes>.() list<bytes>",
];

pub(super) const TABLE: &[Row] = &[
    ("isSorted", TO_BOOL, Cost::Visits, is_sorted),
    ("sum", &["list<int>.() int"], Cost::Visits, |args, meter| sum(args, Value::Int(0), meter)),
    ("sum", &["list<uint>.() uint"], Cost::Visits, |args, meter| sum(args, Value::Uint(0), meter)),
    ("sum", &["list<double>.() double"], Cost::Visits, |args, meter| sum(args, Value::Double(0.0), meter)),
    ("sum", &["list<duration>.() duration"], Cost::Visits, |args, meter| sum(args, Value::Duration(0), meter)),
    ("min", SAME_ELEMENT, Cost::Visits, |args, _| extreme(args, Ordering::Less, "min")),
    ("max", SAME_ELEMENT, Cost::Visits, |args, _| extreme(args, Ordering::Greater, "max")),
    ("indexOf", &["list<A>.(A) int"], Cost::Visits, |args, meter| {
        position(args, &mut list(&args[0])?.iter().enumerate(), meter)
    }),
    ("lastIndexOf", &["list<A>.(A) int"], Cost::Visits, |args, meter| {
        let own = list(&args[0])?;
        position(args, &mut (0..own.len()).rev().filter_map(|index| Some((index, own.get(index)?))), meter)
    }),
    ("slice", &["list<A>.(int, int) list<A>"], Cost::Lists, slice),
    ("flatten", &["list<list<A>>.() list<A>", "list<dyn>.(int) list<dyn>"], Cost::Flattens, |args, meter| {
        let depth = args.get(1).map_or(Ok(1), int)?;
        if depth < 0 {
            return Err(Fault::new("level must be non-negative"));
        }
        let mut flat = Vec::new();
        flatten(list(&args[0])?, depth, &mut flat, meter)?;
        Ok(Value::list(flat))
    }),
    ("sort", SORTED, Cost::Sorts, |args, meter| {
        let own = list(&args[0])?;
        sort_by(own, own, meter)
    }),
    ("reverse", &["list<A>.() list<A>"], Cost::Lists, |args, meter| {
        let own = list(&args[0])?;
        meter.work(own.len() as u64)?;
        Ok(Value::list((0..own.len()).rev().filter_map(|index| own.get(index)).collect()))
    }),
    ("distinct", &["list<A>.() list<A>"], Cost::Sorts, distinct),
    ("lists.range", &["(int) list<int>"], Cost::Lists, |args, meter| {
        let end = int(&args[0])?.max(0);
        meter.allocate(end.unsigned_abs())?;
        Ok(Value::list((0..end).map(Value::Int).collect()))
    }),
    ("sets.contains", &["(list<A>, list<A>) bool"], Cost::Pairs(1), |args, meter| {
        Ok(Value::Bool(has_all(list(&args[0])?, list(&args[1])?, meter)?))
    }),
    ("sets.equivalent", &["(list<A>, list<A>) bool"], Cost::Pairs(2), |args, meter| {
        let (a, b) = (list(&args[0])?, list(&args[1])?);
        Ok(Value::Bool(has_all(a, b, meter)? && has_all(b, a, meter)?))
    }),
    ("sets.intersects", &["(list<A>, list<A>) bool"], Cost::Pairs(1), |args, meter| {
        let (a, b) = (list(&args[0])?, list(&args[1])?);
        for item in a.iter() {
            if b.contains(&item, meter)? {
                return Ok(Value::Bool(true));
            }
        }
        Ok(Value::Bool(false))
    }),
];

fn has_all<'a>(own: &List<'a>, wanted: &List<'a>, meter: &Meter) -> std::result::Result<bool, Fault> {
    for item in wanted.iter() {
        if !own.contains(&item, meter)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_sorted<'a>(args: &[Value<'a>], _: &Meter) -> Result<'a> {
    let mut before: Option<Value<'a>> = None;
    for item in list(&args[0])?.iter() {
        if before.is_some_and(|before| before.compare(&item).is_ok_and(Ordering::is_gt)) {
            return Ok(Value::Bool(false));
        }
        before = Some(item);
    }
    Ok(Value::Bool(true))
}

fn sum<'a>(args: &[Value<'a>], zero: Value<'a>, meter: &Meter) -> Result<'a> {
    list(&args[0])?.iter().try_fold(zero, |total, item| add(&[total, item], meter))
}

fn extreme<'a>(args: &[Value<'a>], wanted: Ordering, name: &str) -> Result<'a> {
    let mut found: Option<Value<'a>> = None;
    for item in list(&args[0])?.iter() {
        let is_better = match &found {
            None => true,
            Some(found) => item.compare(found)? == wanted,
        };
        if is_better {
            found = Some(item);
        }
    }
    found.ok_or_else(|| format!("{name} called on empty list").into())
}

fn position<'a>(args: &[Value<'a>], items: &mut dyn Iterator<Item = (usize, Value<'a>)>, meter: &Meter) -> Result<'a> {
    for (index, item) in items {
        if item.equals(&args[1], meter)? {
            return Ok(Value::Int(index as i64));
        }
    }
    Ok(Value::Int(-1))
}

fn slice<'a>(args: &[Value<'a>], meter: &Meter) -> Result<'a> {
    let (own, start, end) = (list(&args[0])?, int(&args[1])?, int(&args[2])?);
    let refuse = |why: String| Fault::from(format!("cannot slice({start}, {end}), {why}"));
    let (Ok(first), Ok(last)) = (usize::try_from(start), usize::try_from(end)) else {
        return Err(refuse("negative indexes not supported".to_owned()));
    };
    if first > last {
        return Err(refuse("start index must be less than or equal to end index".to_owned()));
    }
    if last > own.len() {
        return Err(refuse(format!("list is length {}", own.len())));
    }
    meter.work((last - first) as u64)?;
    Ok(Value::list((first..last).filter_map(|index| own.get(index)).collect()))
}

/// Adds the elements to a list, and those of the lists among them. A depth beyond that of the value changes nothing.
fn flatten<'a>(own: &List<'a>, depth: i64, flat: &mut Vec<Value<'a>>, meter: &Meter) -> std::result::Result<(), Fault> {
    meter.allocate(own.len() as u64)?;
    for item in own.iter() {
        match &item {
            Value::List(inner) if depth > 0 => flatten(inner, depth - 1, flat, meter)?,
            _ => flat.push(item),
        }
    }
    Ok(())
}

fn distinct<'a>(args: &[Value<'a>], meter: &Meter) -> Result<'a> {
    let mut found: Vec<Value<'a>> = Vec::new();
    'items: for item in list(&args[0])?.iter() {
        for known in &found {
            if known.equals(&item, meter)? {
                continue 'items;
            }
        }
        found.push(item);
    }
    Ok(Value::list(found))
}

/// The elements in the order of their keys; equal ones stay as they are.
pub(crate) fn sort_by<'a>(own: &List<'a>, keys: &List<'a>, meter: &Meter) -> Result<'a> {
    meter.work(own.len() as u64 * 8)?;
    let keys: Vec<Value<'a>> = keys.iter().collect();
    if keys.iter().any(|key| key.type_name() != keys[0].type_name()) {
        return Err(Fault::new("list elements must have the same type"));
    }
    if let Some(first) = keys.first() {
        first.compare(first).map_err(|_| Fault::new("list elements must be comparable"))?;
    }
    let mut order: Vec<usize> = (0..keys.len()).collect();
    order.sort_by(|a, b| keys[*a].compare(&keys[*b]).unwrap_or(Ordering::Equal));
    Ok(Value::list(order.into_iter().filter_map(|index| own.get(index)).collect()))
}
