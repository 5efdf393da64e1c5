//! Files of environment variables that one container writes to an emptyDir for later ones (`fileKeyRef`).

use std::{collections::BTreeMap, fs, io::Read, path::Path};

use nix::{
    errno::Errno,
    fcntl::{OFlag, open},
    sys::stat::Mode,
};
use proto::k8s::core::v1::{Container, Pod};

use super::{PodVolume, subpath::open_beneath};
use crate::{file_tree::path_of, pod::snapshot::spec};

/// The kernel passes no larger environment to a program by default.
const FILE_BYTES_MAX: u64 = 2 << 20;
/// For all variables of a container, each of which has its file read and searched.
const READ_BYTES_MAX: usize = 64 << 20;

/// Texts by volume and path. Files that do not exist are left out.
pub type EnvFiles = BTreeMap<(String, String), String>;

/// Reads the files that the variables of a container name.
///
/// # Errors
/// Names the variable whose volume is no emptyDir, or whose file cannot be read.
pub fn read(pod: &Pod, container: &Container, volumes: &BTreeMap<String, PodVolume>) -> Result<EnvFiles, String> {
    let (mut files, mut read_bytes) = (EnvFiles::new(), 0);
    for variable in &container.env {
        let Some(from) = variable.value_from.as_ref().and_then(|from| from.file_key_ref.as_ref()) else { continue };
        let (name, path) = (&from.volume_name, &from.path);
        let failed = |why: String| format!("env {:?}: file {path:?} of volume {name:?}: {why}", variable.name);
        let source = spec(pod).volumes.iter().find(|volume| volume.name == *name);
        let empty_dir = source.and_then(|volume| volume.volume_source.as_ref()?.empty_dir.as_ref());
        let volume = empty_dir.and(volumes.get(name)).ok_or_else(|| failed("the volume must be an emptyDir".into()))?;
        let text = read_file(&volume.path, Path::new(path.trim_start_matches('/'))).map_err(&failed)?;
        read_bytes += text.as_ref().map_or(0, String::len);
        if read_bytes > READ_BYTES_MAX {
            return Err(failed(format!(
                "the files of all variables have more than {READ_BYTES_MAX} bytes: use smaller ones"
            )));
        }
        files.extend(text.map(|text| ((name.clone(), path.clone()), text)));
    }
    Ok(files)
}

/// A container has made the file: it may be a link to the node's own, a pipe that never ends, or huge.
fn read_file(volume: &Path, path: &Path) -> Result<Option<String>, String> {
    let root = open(volume, OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty());
    let file = match root.and_then(|root| open_beneath(&root, path)) {
        Err(Errno::ENOENT) => return Ok(None),
        Err(Errno::EXDEV) => return Err("it leads out of its volume".to_owned()),
        file => file.map_err(|error| error.to_string())?,
    };
    let opened = path_of(&file);
    if !fs::metadata(&opened).is_ok_and(|found| found.is_file() && found.len() <= FILE_BYTES_MAX) {
        return Err(format!("it must be a regular file of at most {FILE_BYTES_MAX} bytes"));
    }
    let mut text = String::new();
    let read = fs::File::open(opened).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
    read.map(|_| Some(text)).map_err(|error| error.to_string())
}

/// The value of the first `KEY='value'` with this key; None if there is none, or it is empty. Pure.
///
/// # Errors
/// Names a line before it that has another form. The text itself may be secret.
pub fn value<'a>(text: &'a str, key: &str) -> Result<Option<&'a str>, String> {
    let mut rest = text;
    loop {
        rest = rest.trim_start();
        if rest.is_empty() {
            return Ok(None);
        }
        let (line, after) = rest.split_once('\n').unwrap_or((rest, ""));
        if line.starts_with('#') {
            rest = after;
            continue;
        }
        let before = &text[..text.len() - rest.len()];
        let wrong = || format!("line {} must have the form KEY='value'", before.matches('\n').count() + 1);
        let name = line.split_once('=').map(|(name, _)| name);
        let name = name.filter(|name| !name.is_empty() && !name.ends_with([' ', '\t'])).ok_or_else(wrong)?;
        let assigned = &rest[name.len() + 1..];
        // As in a shell, a blank after the sign leaves the variable empty.
        let (value, after) = match assigned.starts_with([' ', '\t']) {
            true => ("", after),
            false => quoted(assigned).ok_or_else(wrong)?,
        };
        if name == key {
            return Ok(Some(value).filter(|value| !value.is_empty()));
        }
        rest = after;
    }
}

/// A text in single quotes, which may have several lines, and the lines after it. Only a comment may follow it.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let (value, after) = text.strip_prefix('\'')?.split_once('\'')?;
    let (end, after) = after.split_once('\n').unwrap_or((after, ""));
    (end.trim().is_empty() || end.trim().starts_with('#')).then_some((value, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_quoted_and_stay_as_they_are() {
        let text = "# db\r\n  HOST='db' # the first\r\nHOST='other'\nKEY='a\n$B=\\n'\n\nEMPTY= 'x'\nLAST='ü'";
        let found = ["HOST", "KEY", "EMPTY", "LAST", "$B"].map(|key| value(text, key).unwrap());
        assert_eq!(found, [Some("db"), Some("a\n$B=\\n"), None, Some("ü"), None]);
        for wrong in ["B=b", "B ='b'", "='b'", "B", "B='b", "B='b' c"] {
            assert_eq!(value(&format!("A='a'\n{wrong}"), "C").unwrap_err(), "line 2 must have the form KEY='value'");
        }
    }

    #[test]
    fn only_regular_files_inside_the_volume_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let volume = dir.path().join("volume");
        fs::create_dir(&volume).unwrap();
        fs::write(dir.path().join("secret"), "A='a'").unwrap();
        fs::write(volume.join("file"), "B='b'").unwrap();
        std::os::unix::fs::symlink("../secret", volume.join("link")).unwrap();
        nix::unistd::mkfifo(&volume.join("pipe"), Mode::S_IRWXU).unwrap();
        fs::File::create(volume.join("huge")).unwrap().set_len(FILE_BYTES_MAX + 1).unwrap();
        let read = |name: &str| read_file(&volume, Path::new(name));
        assert_eq!((read("file"), read("missing")), (Ok(Some("B='b'".to_owned())), Ok(None)));
        assert_eq!(read("link").unwrap_err(), "it leads out of its volume");
        assert!(["pipe", "huge"].into_iter().all(|name| read(name).unwrap_err().contains("regular file")));
    }

    #[test]
    fn many_variables_cannot_have_a_large_file_read_without_end() {
        use proto::k8s::core::v1::{EnvVar, EnvVarSource, FileKeySelector, Volume, VolumeSource};
        let dir = tempfile::tempdir().unwrap();
        fs::File::create(dir.path().join("large")).unwrap().set_len(FILE_BYTES_MAX).unwrap();
        let mut pod = Pod::default();
        let source = VolumeSource { empty_dir: Some(Default::default()), ..Default::default() };
        pod.spec.get_or_insert_default().volumes = vec![Volume { name: "v".into(), volume_source: Some(source) }];
        let volumes = [("v".to_owned(), PodVolume { path: dir.path().into(), ..Default::default() })].into();
        let key = FileKeySelector { volume_name: "v".into(), path: "large".into(), ..Default::default() };
        let value_from = Some(EnvVarSource { file_key_ref: Some(key), ..Default::default() });
        let env = vec![EnvVar { value_from, ..Default::default() }; 33];
        let refused = read(&pod, &Container { env, ..Default::default() }, &volumes).map(drop).unwrap_err();
        assert!(refused.contains("more than 67108864 bytes"), "{refused}");
    }
}
