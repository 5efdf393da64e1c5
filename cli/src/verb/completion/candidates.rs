//! The words that may follow on a command line: commands and flags from the grammar, kinds and names from the server.

use api_client::{Selection, kubeconfig::Kubeconfig};
use clap::{Arg, Args as _, Command, FromArgMatches as _};
use proto::k8s::core::v1::Pod;

use crate::{
    flags::Connection,
    kubeconfig,
    output::{FORMATS, ResourceObject},
    resource::qualified_name,
    session::Session,
};

/// What the arguments of a command are.
#[derive(Clone, Copy)]
enum Arguments {
    /// A type.
    Type,
    /// `TYPE NAME...` or `TYPE/NAME...`
    Objects,
    /// The name of an object of this resource, or `TYPE/NAME`.
    Name(&'static str),
    Context,
    Other,
}

/// A command line that is being typed.
pub struct Line<'a> {
    command: &'a Command,
    path: Vec<&'a str>,
    arguments: Vec<&'a str>,
    /// The flags of [`Connection`], each as `--name=value`.
    connection: Vec<String>,
    /// The flag whose value the last word is.
    pending: Option<&'a Arg>,
    /// The words after `--` are not those of `stay`.
    is_over: bool,
    last: &'a str,
}

impl<'a> Line<'a> {
    /// `grammar` is built, so that each command has the flags of those above it.
    pub fn read(grammar: &'a Command, words: &'a [String]) -> Self {
        let (last, words) = words.split_last().map_or(("", words), |(last, words)| (last.as_str(), words));
        let (path, arguments, connection) = Default::default();
        let mut line = Self { command: grammar, path, arguments, connection, pending: None, is_over: false, last };
        for word in words {
            let (flag, value) = match (line.pending.take(), line.flag(word)) {
                (Some(flag), _) => (flag, word.as_str()),
                (None, Some((flag, Some(value)))) => (flag, value),
                (None, Some((flag, None))) if flag.get_num_args().is_some_and(|count| count.min_values() > 0) => {
                    line.pending = Some(flag);
                    continue;
                }
                (None, Some((flag, None))) => (flag, "true"),
                (None, None) => {
                    line.add(word);
                    continue;
                }
            };
            if let Some(name) = flag.get_long().filter(|_| Connection::has(flag)) {
                line.connection.push(format!("--{name}={value}"));
            }
        }
        line
    }

    fn add(&mut self, word: &'a str) {
        match self.command.find_subcommand(word).filter(|_| self.arguments.is_empty()) {
            Some(inner) => {
                self.path.push(inner.get_name());
                self.command = inner;
            }
            None if word.starts_with('-') => self.is_over |= word == "--",
            None => self.arguments.push(word),
        }
    }

    /// The flag of a word, and its value if the word has that too.
    fn flag(&self, word: &'a str) -> Option<(&'a Arg, Option<&'a str>)> {
        let mut flags = self.command.get_arguments();
        if let Some(long) = word.strip_prefix("--") {
            let (name, value) = long.split_once('=').map_or((long, None), |(name, value)| (name, Some(value)));
            return Some((flags.find(|flag| flag.get_long() == Some(name))?, value));
        }
        let mut letters = word.strip_prefix('-')?.chars();
        let short = letters.next()?;
        let value = Some(letters.as_str()).filter(|rest| !rest.is_empty()).map(|rest| rest.trim_start_matches('='));
        Some((flags.find(|flag| flag.get_short() == Some(short))?, value))
    }

    pub fn connection(&self) -> Connection {
        let grammar = Connection::augment_args(Command::new("stay")).no_binary_name(true).args_override_self(true);
        // Flags that cannot be read must not lead to the usual cluster in place of the one that is meant.
        let nowhere = || Connection { kubeconfig: Some(String::new()), ..Connection::default() };
        let matches = grammar.try_get_matches_from(&self.connection);
        matches.and_then(|matches| Connection::from_arg_matches(&matches)).unwrap_or_else(|_| nowhere())
    }

    /// The words that begin with the last one, in order.
    pub async fn candidates(&self, session: &Session) -> anyhow::Result<Vec<String>> {
        let (kept, endings) = match (self.pending, self.flag(self.last)) {
            _ if self.is_over => ("", Vec::new()),
            (Some(flag), _) => ("", self.values(flag, session).await?),
            (None, Some((flag, Some(value)))) => {
                (&self.last[..self.last.len() - value.len()], self.values(flag, session).await?)
            }
            _ if self.last.starts_with('-') => {
                let shown = self.command.get_arguments().filter(|flag| !flag.is_hide_set());
                ("--", shown.filter_map(Arg::get_long).map(str::to_owned).collect())
            }
            _ => self.arguments(session).await?,
        };
        // Names come from the cluster: none may mean anything to a shell.
        let is_harmless = |word: &str| word.chars().all(|c| c.is_alphanumeric() || "-_.,:/=@+".contains(c));
        let words = endings.into_iter().map(|ending| format!("{kept}{ending}"));
        let mut words: Vec<String> = words
            .filter(|word| word.starts_with(self.last) && is_harmless(word) && !self.arguments.contains(&word.as_str()))
            .collect();
        words.sort();
        words.dedup();
        Ok(words)
    }

    async fn values(&self, flag: &Arg, session: &Session) -> anyhow::Result<Vec<String>> {
        let listed: Vec<String> = flag.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect();
        Ok(match (flag.get_long().unwrap_or_default(), &self.arguments[..]) {
            _ if !listed.is_empty() => listed,
            ("namespace", _) => names(session, "namespaces").await?,
            (list @ ("context" | "cluster" | "user"), _) => entries(session, &format!("{list}s"))?,
            ("output", _) => FORMATS.split(',').map(str::to_owned).collect(),
            ("container", [pod, ..]) => {
                let pod: Pod = session.get_as(&session.namespace(), pod.rsplit('/').next().unwrap_or(pod)).await?;
                objects::pod::containers(&pod).map(|container| container.name.clone()).collect()
            }
            _ => Vec::new(),
        })
    }

    /// The beginning of the last word that stays, and what may follow it.
    async fn arguments(&self, session: &Session) -> anyhow::Result<(&'a str, Vec<String>)> {
        let up_to = |sign: char| self.last.rfind(sign).map_or("", |at| &self.last[..=at]);
        let of_type = self.last.split_once('/').map(|(kind, _)| kind);
        Ok(match (self.expected(), of_type, self.arguments.first()) {
            (Arguments::Objects | Arguments::Name(_), Some(kind), _) => (up_to('/'), names(session, kind).await?),
            (Arguments::Objects, None, Some(kind)) if !kind.contains('/') => ("", names(session, kind).await?),
            (Arguments::Objects | Arguments::Type, _, _) => {
                let resources = session.resources().await.unwrap_or_default();
                (up_to(','), resources.all().map(qualified_name).collect())
            }
            (Arguments::Name(kind), _, None) => ("", names(session, kind).await?),
            (Arguments::Context, _, _) => ("", entries(session, "contexts")?),
            (Arguments::Other, _, None) => {
                let commands = self.command.get_subcommands().map(|inner| inner.get_name().to_owned());
                let values = self.command.get_positionals().flat_map(Arg::get_possible_values);
                ("", commands.chain(values.map(|value| value.get_name().to_owned())).collect())
            }
            _ => ("", Vec::new()),
        })
    }

    fn expected(&self) -> Arguments {
        match self.path[..] {
            ["explain"] => Arguments::Type,
            ["get" | "describe" | "delete" | "edit" | "patch" | "label" | "annotate" | "wait" | "why" | "taint"]
            | ["scale" | "autoscale" | "expose"]
            | ["rollout" | "set", _] => Arguments::Objects,
            ["logs" | "exec" | "attach" | "port-forward" | "debug"] | ["top", "pod" | "pods"] => {
                Arguments::Name("pods")
            }
            ["cordon" | "uncordon" | "drain"] | ["top", "node" | "nodes"] => Arguments::Name("nodes"),
            ["certificate", _] => Arguments::Name("certificatesigningrequests"),
            ["config", "use-context" | "set-context" | "delete-context" | "get-contexts"] => Arguments::Context,
            _ => Arguments::Other,
        }
    }
}

async fn names(session: &Session, kind: &str) -> anyhow::Result<Vec<String>> {
    let info = session.find_resource(kind).await?;
    let (objects, _) = session.list(session.target(info, ""), Selection::default()).await?;
    objects.into_iter().map(|object| Ok(ResourceObject { info, object }.meta()?.name)).collect()
}

/// The names in a list of the kubeconfig files.
fn entries(session: &Session, list: &str) -> anyhow::Result<Vec<String>> {
    let mut paths = kubeconfig::paths(session.connection());
    paths.retain(|path| path.exists());
    Ok(Kubeconfig::read(&paths)?.entries(list).into_keys().map(str::to_owned).collect())
}
