//! What a container does on a node of a test cluster, as its pod's annotations say. Pure.

use std::time::Duration;

use objects::annotation;

use crate::{ContainerConfig, ContainerRole};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Script {
    /// Until it is stopped.
    Run,
    Exit {
        code: u8,
        after: Duration,
    },
    /// It cannot be started.
    Fail,
    /// It answers no probe, and ignores the stop signal.
    Hang,
}

impl Script {
    /// `true` and `false` exit at once, so that Jobs end on hollow nodes; everything else runs on.
    pub fn of_command(config: &ContainerConfig) -> Self {
        match config.command.first().or(config.args.first()).map(String::as_str) {
            Some("true") => Self::exit(0),
            Some("false") => Self::exit(1),
            _ => Self::Run,
        }
    }

    /// The annotation for the container, or else that for the pod, which is for `spec.containers`.
    pub(crate) fn of(config: &ContainerConfig) -> Result<Self, String> {
        let own = format!("{}.{}", annotation::FAKE, config.name);
        let mut keys =
            [own.as_str()].into_iter().chain((config.role == ContainerRole::Main).then_some(annotation::FAKE));
        match keys.find_map(|key| config.sandbox.annotations.get_key_value(key)) {
            Some((key, text)) => Self::parse(text).ok_or_else(|| {
                format!("annotation {key}: {text:?} is not one of run, fail, hang, exit CODE, exit CODE after DURATION")
            }),
            None if config.role == ContainerRole::Init && Self::of_command(config) == Self::Run => Ok(Self::exit(0)),
            None => Ok(Self::of_command(config)),
        }
    }

    fn exit(code: u8) -> Self {
        Self::Exit { code, after: Duration::ZERO }
    }

    fn parse(text: &str) -> Option<Self> {
        match text.split_whitespace().take(5).collect::<Vec<_>>()[..] {
            ["run"] => Some(Self::Run),
            ["fail"] => Some(Self::Fail),
            ["hang"] => Some(Self::Hang),
            ["exit", code] => code.parse().ok().map(Self::exit),
            ["exit", code, "after", time] => {
                Some(Self::Exit { code: code.parse().ok()?, after: proto::duration::parse_unsigned(time).ok()? })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ContainerRole::*, *};

    fn script(role: ContainerRole, annotations: &[(&str, &str)]) -> Result<Script, String> {
        let mut config = ContainerConfig { name: "web".into(), role, ..Default::default() };
        config.sandbox.annotations = annotations.iter().map(|(key, text)| ((*key).into(), (*text).into())).collect();
        Script::of(&config)
    }

    #[test]
    fn the_annotation_of_a_container_wins_and_that_of_the_pod_leaves_out_init_containers() {
        let (of_pod, own) = (("forestay.dev/fake", "hang"), ("forestay.dev/fake.web", "exit 3 after 1m30s"));
        let late = Script::Exit { code: 3, after: Duration::from_secs(90) };
        assert_eq!([script(Main, &[]), script(Init, &[])], [Ok(Script::Run), Ok(Script::exit(0))]);
        assert_eq!([script(Main, &[of_pod]), script(Init, &[of_pod])], [Ok(Script::Hang), Ok(Script::exit(0))]);
        assert_eq!([script(Main, &[of_pod, own]), script(Init, &[own])], [Ok(late), Ok(late)]);
        assert_eq!(script(Beside, &[of_pod]), Ok(Script::Run));
    }

    #[test]
    fn a_wrong_value_is_named() {
        for text in
            ["", "exit", "exit 256", "exit -1", "exit 0 after", "exit 0 after -1s", "exit 0 after 1s now", "Run"]
        {
            let error = script(Main, &[("forestay.dev/fake", text)]).unwrap_err();
            assert!(
                error.starts_with(&format!("annotation forestay.dev/fake: {text:?} is not one of run,")),
                "{error}"
            );
        }
    }
}
