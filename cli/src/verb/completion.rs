//! `stay completion`: shell completion scripts. Those for bash, zsh and fish ask `stay __complete` for the words.

mod candidates;

use std::time::Duration;

use clap::Command;
use clap_complete::Shell;

use crate::{output::Streams, session::Session};
use candidates::Line;

/// The scripts that complete kinds and names too.
pub const SCRIPTS: [(Shell, &str); 3] = [
    (Shell::Bash, include_str!("completion/stay.bash")),
    (Shell::Zsh, include_str!("completion/stay.zsh")),
    (Shell::Fish, include_str!("completion/stay.fish")),
];
/// The first word of the scripts' calls. It is no part of the grammar, so that nothing offers it.
pub const COMPLETE: &str = "__complete";
/// The shell waits for the answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Print a shell completion script. Example: `source <(stay completion bash)`
#[derive(Debug, clap::Args)]
pub struct Completion {
    /// Shell to generate completions for
    #[arg(value_enum)]
    pub shell: Shell,
}

impl Completion {
    pub fn run(self, mut grammar: Command, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut script = Vec::new();
        match SCRIPTS.iter().find(|(shell, _)| *shell == self.shell) {
            Some((_, text)) => script.extend(text.bytes()),
            None => clap_complete::generate(self.shell, &mut grammar, "stay", &mut script),
        }
        streams.out.write_all(&script)?;
        Ok(())
    }
}

/// What the last of the words may become; nothing where the server does not tell.
pub async fn complete(mut grammar: Command, words: &[String]) -> Vec<String> {
    grammar.build();
    let line = Line::read(&grammar, words);
    let session = Session::new(line.connection());
    tokio::time::timeout(ANSWER_WITHIN, line.candidates(&session)).await.ok().and_then(Result::ok).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{args, verb::fixture::Fixture};

    #[tokio::test]
    async fn commands_flags_kinds_and_names_are_completed() {
        let fixture = Fixture::new().await;
        let pod = "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: app, image: x}]}}";
        fixture.create(&format!("{pod}\n---\n{}", pod.replace("web", "wet"))).await;
        let mut grammar = args::grammar();
        grammar.build();
        for (typed, expected) in [
            ("ap", "api-resources api-versions apply"),
            ("rollout u", "undo"),
            ("get --show-l", "--show-labels"),
            ("get deplo", "deployments.apps"),
            ("get pods,secr", "pods,secrets"),
            ("get -o wide po ", "web wet"),
            ("delete po web ", "wet"),
            ("describe po/we", "po/web po/wet"),
            ("get po -n other ", ""),
            ("logs -f w", "web wet"),
            ("exec web -c ", "app"),
            ("exec web -- w", ""),
            ("apply --dry-run=s", "--dry-run=server"),
            ("get po -o y", "yaml"),
            ("apply -f ", ""),
        ] {
            let words: Vec<String> = typed.split(' ').map(str::to_owned).collect();
            let line = Line::read(&grammar, &words);
            let candidates = line.candidates(&fixture.session(line.connection())).await.unwrap();
            assert_eq!(candidates.join(" "), expected, "{typed}");
        }
    }

    #[test]
    fn bash_gets_the_part_of_a_word_that_it_replaces() {
        let script = format!(
            "{}\nstay() {{ echo \"--namespace=$#-$3\"; }}; COMP_LINE='stay get --namespace=k'; COMP_POINT=${{#COMP_LINE}}
            COMP_WORDBREAKS=' =:'; _stay stay; echo \"${{COMPREPLY[@]}}\"",
            SCRIPTS[0].1
        );
        let output = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "3---namespace=k\n");
    }
}
