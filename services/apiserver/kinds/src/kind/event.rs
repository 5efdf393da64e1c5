//! Events expire after an hour. They are stored as core `v1`; this converts `events.k8s.io/v1`, which renames fields.

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::{
    core::v1::{Event, EventSeries},
    events::v1::{Event as Renamed, EventSeries as RenamedSeries},
};

use crate::{Strategy, conversion::ApiVersion, meta};

const TTL_SECONDS: i64 = 3600;
const WORD_BYTES_MAX: usize = 128;
const MESSAGE_BYTES_MAX: usize = 1024;

pub(super) struct Events;

impl Strategy for Events {
    type Object = Event;

    fn validate(&self, event: &Event, causes: &mut Causes) {
        validate_shared(event, "reportingComponent", causes);
    }

    fn validate_name(&self, name: &str) -> Vec<String> {
        validate::path_segment(name)
    }

    fn ttl_seconds(&self) -> i64 {
        TTL_SECONDS
    }
}

/// The rules of both groups, which have different names for `controller_field`. Follows `legacyValidateEvent`.
fn validate_shared(event: &Event, controller_field: &str, causes: &mut Causes) {
    let about = event.involved_object.as_ref().map(|about| about.namespace.as_str()).unwrap_or_default();
    let own = proto::Kind::meta(event).namespace.as_str();
    let has_time = event.event_time.is_some_and(|time| time.seconds != 0);
    let is_valid = match about {
        // Cluster-scoped objects.
        "" => own == "default" || (own == "kube-system" && has_time),
        // Events of the newer API may be in another namespace than their object.
        _ => about == own || has_time,
    };
    if !is_valid {
        causes.invalid("involvedObject.namespace", about, "does not match event.namespace");
    }
    if has_time {
        validate_series_event(event, controller_field, causes);
    }
}

/// Events with an `eventTime` say who reports them, and what was done.
fn validate_series_event(event: &Event, controller_field: &str, causes: &mut Causes) {
    let controller = &event.reporting_component;
    if controller.is_empty() {
        causes.required(controller_field, "");
    }
    causes.invalid_each(controller_field, controller, validate::qualified_name(controller));
    for (field, text) in
        [("reportingInstance", &event.reporting_instance), ("action", &event.action), ("reason", &event.reason)]
    {
        if text.is_empty() {
            causes.required(field, "");
        }
        if text.len() > WORD_BYTES_MAX {
            causes.invalid(field, "", format!("can have at most {WORD_BYTES_MAX} characters"));
        }
    }
    if event.message.len() > MESSAGE_BYTES_MAX {
        causes.invalid("message", "", format!("can have at most {MESSAGE_BYTES_MAX} characters"));
    }
}

impl ApiVersion for Renamed {
    type Storage = Event;

    fn from_storage(stored: &Event) -> Self {
        let stored = stored.clone();
        let series =
            |series: EventSeries| RenamedSeries { count: series.count, last_observed_time: series.last_observed_time };
        Self {
            metadata: stored.metadata,
            event_time: stored.event_time,
            series: stored.series.map(series),
            reporting_controller: stored.reporting_component,
            reporting_instance: stored.reporting_instance,
            action: stored.action,
            reason: stored.reason,
            regarding: stored.involved_object,
            related: stored.related,
            note: stored.message,
            r#type: stored.r#type,
            deprecated_source: stored.source,
            deprecated_first_timestamp: stored.first_timestamp,
            deprecated_last_timestamp: stored.last_timestamp,
            deprecated_count: stored.count,
        }
    }

    fn update_storage(&self, stored: &mut Event) {
        let sent = self.clone();
        let series =
            |series: RenamedSeries| EventSeries { count: series.count, last_observed_time: series.last_observed_time };
        *stored = Event {
            metadata: sent.metadata,
            involved_object: sent.regarding,
            reason: sent.reason,
            message: sent.note,
            source: sent.deprecated_source,
            first_timestamp: sent.deprecated_first_timestamp,
            last_timestamp: sent.deprecated_last_timestamp,
            count: sent.deprecated_count,
            r#type: sent.r#type,
            event_time: sent.event_time,
            series: sent.series.map(series),
            action: sent.action,
            related: sent.related,
            reporting_component: sent.reporting_controller,
            reporting_instance: sent.reporting_instance,
        };
    }

    fn validate(new: &Event, old: Option<&Event>, causes: &mut Causes) {
        if old.is_none_or(|old| old.series != new.series) {
            validate_series(new.series.as_ref(), causes);
        }
        match old {
            Some(old) => validate_unchanged(new, old, causes),
            None => validate_renamed(new, causes),
        }
        let finalizers = &proto::Kind::meta(new).finalizers;
        if old.is_none_or(|old| proto::Kind::meta(old).finalizers != *finalizers) {
            meta::validate_finalizer_paths(finalizers, "metadata.finalizers", causes);
        }
        // An update that changes none of their fields is not refused for mistakes of the stored event.
        if old.is_none() || !causes.is_empty() {
            validate_shared(new, "reportingController", causes);
        }
    }
}

fn validate_series(series: Option<&EventSeries>, causes: &mut Causes) {
    let Some(series) = series else { return };
    if series.count < 2 {
        causes.invalid("series.count", "", "should be at least 2");
    }
    if series.last_observed_time.is_none() {
        causes.required("series.lastObservedTime", "");
    }
}

/// New events of `events.k8s.io` have its time and type, and no fields of core's events.
fn validate_renamed(event: &Event, causes: &mut Causes) {
    let metadata = proto::Kind::meta(event);
    meta::validate_generate_name(&metadata.generate_name, &validate::dns_subdomain, causes);
    if !metadata.name.is_empty() {
        causes.invalid_each("metadata.name", &metadata.name, validate::dns_subdomain(&metadata.name));
    }
    if event.event_time.is_none() {
        causes.required("eventTime", "");
    }
    if !matches!(event.r#type.as_str(), "Normal" | "Warning") {
        causes.invalid("type", "", format!("has invalid value: {}", event.r#type));
    }
    let source = event.source.clone().unwrap_or_default();
    for (field, is_set) in [
        ("firstTimestamp", event.first_timestamp.is_some()),
        ("lastTimestamp", event.last_timestamp.is_some()),
        ("count", event.count != 0),
        ("source", !(source.component.is_empty() && source.host.is_empty())),
    ] {
        if is_set {
            causes.invalid(field, "", "needs to be unset");
        }
    }
}

/// Only the series of an event changes.
fn validate_unchanged(new: &Event, old: &Event, causes: &mut Causes) {
    for (field, new, old) in [
        ("reason", &new.reason, &old.reason),
        ("message", &new.message, &old.message),
        ("type", &new.r#type, &old.r#type),
        ("action", &new.action, &old.action),
        ("reportingController", &new.reporting_component, &old.reporting_component),
        ("reportingInstance", &new.reporting_instance, &old.reporting_instance),
    ] {
        if new != old {
            causes.immutable(field, new);
        }
    }
    if new.count != old.count {
        causes.invalid_number("count", new.count.into(), "field is immutable");
    }
    let regarding = |event: &Event| event.involved_object.clone().unwrap_or_default();
    // Clients may send fewer digits than they got.
    let microseconds = |event: &Event| event.event_time.map(|time| (time.seconds, time.nanos / 1000));
    for (field, is_same) in [
        ("involvedObject", regarding(new) == regarding(old)),
        ("source", new.source.clone().unwrap_or_default() == old.source.clone().unwrap_or_default()),
        ("firstTimestamp", new.first_timestamp == old.first_timestamp),
        ("lastTimestamp", new.last_timestamp == old.last_timestamp),
        ("eventTime", microseconds(new) == microseconds(old)),
        ("related", new.related == old.related),
    ] {
        if !is_same {
            causes.inconsistent(field, "field is immutable");
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, objects};

    #[test]
    fn events_of_the_newer_group_have_no_fields_of_the_older() {
        let causes = |new: &Event, old: Option<&Event>| {
            let mut causes = Causes::default();
            Renamed::validate(new, old, &mut causes);
            causes.lines()
        };
        let made = "{metadata: {namespace: default}, type: Odd, count: 2, source: {component: a}, series: {count: 1}}";
        let made = objects(&Events, made).remove(0);
        expect![[r#"
            series.count: Invalid value: "": should be at least 2
            series.lastObservedTime: Required value
            eventTime: Required value
            type: Invalid value: "": has invalid value: Odd
            count: Invalid value: "": needs to be unset
            source: Invalid value: "": needs to be unset
        "#]]
        .assert_eq(&causes(&made, None));
        let changed = Event { message: "b".into(), count: 3, ..made.clone() };
        expect![[r#"
            message: Invalid value: "b": field is immutable
            count: Invalid value: 3: field is immutable
        "#]]
        .assert_eq(&causes(&changed, Some(&made)));
    }

    #[test]
    fn an_event_with_a_time_says_who_reports_it() {
        check(
            &Events,
            "
            metadata: {namespace: a}
            involvedObject: {namespace: a}
            ---
            metadata: {namespace: a}
            involvedObject: {namespace: b}
            ---
            metadata: {namespace: a}
            involvedObject: {namespace: a}
            eventTime: '2026-01-01T00:00:00.000000Z'
            reportingInstance: b
            ",
            expect![[r#"
                ---
                involvedObject.namespace: Invalid value: "b": does not match event.namespace
                ---
                reportingComponent: Required value
                reportingComponent: Invalid value: "": name part must be non-empty
                reportingComponent: Invalid value: "": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')
                action: Required value
                reason: Required value
            "#]],
        );
    }
}
