//! Files of environment variables that one container writes to an emptyDir for later ones (`fileKeyRef`).

use std::{collections::BTreeMap, io::ErrorKind, path::Path};

use files::file_tree::UntrustedFile;
use kubelet_pod::env_file::EnvFiles;
use objects::pod::spec;
use proto::k8s::core::v1::{Container, Pod};

use crate::{Error, PodVolume};

/// The kernel passes no larger environment to a program by default.
const FILE_BYTES_MAX: u64 = 2 << 20;
/// For all variables of a container, each of which has its file read and searched.
const READ_BYTES_MAX: usize = 64 << 20;

/// Reads the files that the variables of a container name.
///
/// # Errors
/// Names the variable whose volume is no emptyDir, or whose file cannot be read.
pub fn read(pod: &Pod, container: &Container, volumes: &BTreeMap<String, PodVolume>) -> Result<EnvFiles, Error> {
    let (mut files, mut read_bytes) = (EnvFiles::new(), 0);
    for variable in &container.env {
        let Some(from) = variable.value_from.as_ref().and_then(|from| from.file_key_ref.as_ref()) else { continue };
        let (name, path) = (&from.volume_name, &from.path);
        let failed = |why: String| Error::EnvFile {
            variable: variable.name.clone(),
            path: path.clone(),
            volume: name.clone(),
            why,
        };
        let source = spec(pod).volumes.iter().find(|volume| volume.name == *name);
        let empty_dir = source.and_then(|volume| volume.volume_source.as_ref()?.empty_dir.as_ref());
        let volume = empty_dir.and(volumes.get(name)).ok_or_else(|| failed("the volume must be an emptyDir".into()))?;
        let text = read_file(&volume.path, Path::new(path.trim_start_matches('/'))).map_err(&failed)?;
        read_bytes += text.as_ref().map_or(0, String::len);
        if read_bytes > READ_BYTES_MAX {
            return Err(failed(format!(
                "the combined size of the env files exceeds {READ_BYTES_MAX} bytes: use smaller files"
            )));
        }
        files.extend(text.map(|text| ((name.clone(), path.clone()), text)));
    }
    Ok(files)
}

/// A container has made the file: it may be a link to the node's own, a pipe that never ends, or huge.
fn read_file(volume: &Path, path: &Path) -> Result<Option<String>, String> {
    match UntrustedFile::beneath(volume, path).and_then(|file| file.read(FILE_BYTES_MAX)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == ErrorKind::CrossesDevices => Err("the path points outside its volume".to_owned()),
        read => read.map(|bytes| Some(kubelet_pod::env::text(&bytes))).map_err(|error| error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use nix::sys::stat::Mode;

    use super::*;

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
        fs::write(volume.join("latin1"), b"# caf\xe9").unwrap();
        let read = |name: &str| read_file(&volume, Path::new(name));
        assert_eq!(read("latin1"), Ok(Some("# caf\u{fffd}".to_owned())));
        assert_eq!((read("file"), read("missing")), (Ok(Some("B='b'".to_owned())), Ok(None)));
        assert_eq!(read("link").unwrap_err(), "the path points outside its volume");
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
        let refused = read(&pod, &Container { env, ..Default::default() }, &volumes).map(drop).unwrap_err().to_string();
        assert!(refused.contains("exceeds 67108864 bytes"), "{refused}");
    }
}
