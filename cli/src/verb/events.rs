//! `stay events`: what happened lately, the latest last.

use anyhow::{Context as _, bail};
use futures::StreamExt as _;
use model::table::since;
use proto::{
    Kind as _, Object,
    forestay::api::v1::{View, WatchSet, watch_event::Type},
    k8s::core::v1::Event,
};

use crate::{
    event::last_seen,
    output::{self, PrintFlags, ResourceObject, Streams, columns::Columns},
    resource,
    session::{Session, target},
};

/// Show events in chronological order. Example: `stay events --for pod/web --watch`
#[derive(Debug, clap::Args)]
pub struct Events {
    /// Show only events for this object
    #[arg(long = "for", value_name = "TYPE/NAME")]
    pub object: Option<String>,
    /// Show only events of these types (Normal or Warning)
    #[arg(long, value_delimiter = ',', value_parser = ["Normal", "Warning"], ignore_case = true)]
    pub types: Vec<String>,
    /// Include all namespaces
    #[arg(short = 'A', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
    /// After listing the events, watch for new ones
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub watch: bool,
    /// Omit column headers
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_headers: bool,
    #[command(flatten)]
    pub print_flags: PrintFlags,
}

impl Events {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let info = resource::of_kind(Event::API_VERSION, Event::KIND).context("cannot find the events resource")?;
        let namespace = if self.all_namespaces { String::new() } else { session.namespace() };
        let (target, selection) = (target(info, &namespace, ""), self.selection(session).await?);
        let client = session.client()?;
        let (objects, mut revision) = client.list_objects(target.clone(), selection.clone(), View::Full).await?;
        let mut events = self.decode(objects)?;
        events.sort_by_key(last_seen);
        let mut columns = Columns::default();
        if events.is_empty() && !self.watch {
            match self.all_namespaces {
                true => writeln!(streams.err, "No events found.")?,
                false => writeln!(streams.err, "No events found in {namespace} namespace.")?,
            }
            return Ok(());
        }
        self.print(&events, !self.no_headers, &mut columns, streams)?;
        if !self.watch {
            return Ok(());
        }
        loop {
            let set = WatchSet {
                target: Some(target.clone()),
                selection: Some(selection.clone()),
                from_revision: revision,
                view: View::Full.into(),
            };
            let mut stream = session.watch(set).await?;
            while let Some(message) = stream.next().await {
                let message = match message {
                    Ok(message) => message,
                    Err(error) if error.is_transient() => break,
                    Err(error) => return Err(error.into()),
                };
                // Events are deleted after an hour: that is no news.
                let changed = message.events.into_iter().filter(|event| event.r#type() != Type::Deleted);
                let events = self.decode(changed.filter_map(|event| event.object).collect())?;
                self.print(&events, false, &mut columns, streams)?;
                revision = revision.max(message.revision);
            }
        }
    }

    async fn selection(&self, session: &Session) -> anyhow::Result<api_client::Selection> {
        let Some(object) = &self.object else { return Ok(api_client::Selection::default()) };
        let Some((kind, name)) = object.split_once('/') else { bail!("--for must be in resource/name form") };
        let info = session.find_resource(kind).await?;
        let (kind, api_version) = (&info.resource.kind, info.api_version());
        let fields =
            format!("involvedObject.kind={kind},involvedObject.apiVersion={api_version},involvedObject.name={name}");
        Ok(api_client::Selection { fields, ..Default::default() })
    }

    fn decode(&self, objects: Vec<Object>) -> anyhow::Result<Vec<Event>> {
        let mut events = objects.iter().map(Object::decode_as).collect::<Result<Vec<Event>, _>>()?;
        events.retain(|event| {
            self.types.is_empty() || self.types.iter().any(|wanted| wanted.eq_ignore_ascii_case(&event.r#type))
        });
        Ok(events)
    }

    fn print(
        &self,
        events: &[Event],
        with_header: bool,
        columns: &mut Columns,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        if let Some(format) = &self.print_flags.output {
            let info = resource::of_kind(Event::API_VERSION, Event::KIND).context("cannot find the events resource")?;
            let found: Vec<ResourceObject> =
                events.iter().map(|event| ResourceObject { info, object: Object::of(event) }).collect();
            return output::print_list(streams.out, format, &found, self.print_flags.show_managed_fields);
        }
        let mut rows = Vec::new();
        if with_header {
            rows.push(["LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"].map(str::to_owned).to_vec());
        }
        let now = process_runtime::clock::system().now().as_second();
        rows.extend(events.iter().map(|event| row(event, now)));
        if self.all_namespaces {
            let namespaces = events.iter().map(|event| event.meta().namespace.clone());
            let header = with_header.then(|| "NAMESPACE".to_owned());
            rows.iter_mut()
                .zip(header.into_iter().chain(namespaces))
                .for_each(|(row, namespace)| row.insert(0, namespace));
        }
        columns.print(streams.out, &rows)?;
        Ok(streams.out.flush()?)
    }
}

fn row(event: &Event, now: i64) -> Vec<String> {
    let object = event.involved_object.clone().unwrap_or_default();
    let first = event.event_time.map(|time| time.seconds).filter(|seconds| *seconds != 0);
    let first = since(first.or(event.first_timestamp.map(|time| time.seconds)), now);
    let series = event.series.as_ref().map(|series| (series.last_observed_time.map(|time| time.seconds), series.count));
    let repeated =
        series.or_else(|| (event.count > 1).then(|| (event.last_timestamp.map(|time| time.seconds), event.count)));
    let seen = match repeated {
        Some((last, count)) => format!("{} (x{count} over {first})", since(last, now)),
        None => first,
    };
    let message = event.message.trim().replace('\n', " ");
    vec![seen, event.r#type.clone(), event.reason.clone(), format!("{}/{}", object.kind, object.name), message]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::{
        Kind as _,
        k8s::{
            core::v1::{Event, ObjectReference},
            meta::v1::Time,
        },
    };

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn events_are_sorted_by_time_and_selected_by_object() {
        let fixture = Fixture::new().await;
        let now = process_runtime::clock::system().now().as_second();
        let days = |days: i64| Some(Time { seconds: now - days * 86_400, nanos: 0 });
        for (name, kind, first, last, count) in [("a", "Pod", 10, 10, 1), ("b", "Node", 30, 20, 7)] {
            let mut event = Event { reason: "Tested".into(), message: "all\nis well".into(), ..Default::default() };
            (event.r#type, event.count) = ("Normal".into(), count);
            (event.first_timestamp, event.last_timestamp) = (days(first), days(last));
            let object = ObjectReference {
                kind: kind.into(),
                name: name.into(),
                api_version: "v1".into(),
                ..Default::default()
            };
            event.involved_object = Some(object);
            (event.meta_mut().name, event.meta_mut().namespace) = (name.into(), "default".into());
            fixture.client.create(&event).await.unwrap();
        }
        fixture
            .check(
                "events",
                expect![[r#"
                    LAST SEEN           TYPE     REASON   OBJECT   MESSAGE
                    20d (x7 over 30d)   Normal   Tested   Node/b   all is well
                    10d                 Normal   Tested   Pod/a    all is well
                "#]],
            )
            .await;
        fixture
            .check("events --for pod/a --no-headers", expect!["10d   Normal   Tested   Pod/a   all is well\n"])
            .await;
        fixture.check("events --types=Warning", expect!["stderr: No events found in default namespace.\n"]).await;
    }
}
