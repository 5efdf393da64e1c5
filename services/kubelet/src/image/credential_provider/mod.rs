//! Image credential provider plugins: programs on the node that give logins for registries.
//!
//! Follows `pkg/credentialprovider/plugin` of Kubernetes, without service account tokens.

mod cache;
mod config;
mod exchange;
mod process;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use nix::unistd::{AccessFlags, access};
use parking_lot::Mutex;
use tokio::{sync::OnceCell, time::Instant};
use tracing::warn;
use user_files::path::{MANIFEST_EXTENSIONS, Selection, select};

use self::{cache::Cache, config::ProviderConfig};
use super::pull_credentials::{Logins, PullCredentials, covers, provided};

/// Why the plugins cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {}: {cause}: check --image-credential-provider-config", .path.display())]
    Unreadable { path: PathBuf, cause: io::Error },
    #[error("no configuration files found in directory {}: add a .json, .yaml or .yml file", .0.display())]
    NoFiles(PathBuf),
    #[error(transparent)]
    Invalid(#[from] objects::yaml::Error),
    #[error("{}: providers: at least 1 item is required: add a plugin", .0.display())]
    NoProviders(PathBuf),
    #[error("plugin binary directory {} is not a directory: check --image-credential-provider-bin-dir", .0.display())]
    NoBinDir(PathBuf),
    #[error("{} is not an executable file: install the plugin, or correct the plugin name in {}", .program.display(), .file.display())]
    NoProgram { program: PathBuf, file: PathBuf },
}

/// The plugins of a node; by default none.
#[derive(Debug, Default)]
pub struct CredentialProviders {
    providers: Vec<Provider>,
}

impl CredentialProviders {
    /// Reads a `CredentialProviderConfig`, or a directory of them. Follows `RegisterCredentialProviderPlugins`.
    ///
    /// # Errors
    /// The first mistake in the configuration, or a plugin that `bin_dir` lacks.
    pub fn load(config: &Path, bin_dir: &Path) -> Result<Self, Error> {
        if !bin_dir.is_dir() {
            return Err(Error::NoBinDir(bin_dir.to_owned()));
        }
        let mut configs = Vec::new();
        for file in files(config)? {
            // trusted: installed by the administrator
            let text = user_files::text::read(&file);
            let text = text.map_err(|cause| Error::Unreadable { path: file.clone(), cause })?;
            let earlier = configs.len();
            config::read(&text, &file.to_string_lossy(), &mut configs)?;
            for added in &configs[earlier..] {
                let program = bin_dir.join(&added.name);
                if !program.is_file() || access(program.as_path(), AccessFlags::X_OK).is_err() {
                    return Err(Error::NoProgram { program, file });
                }
                for pattern in added.match_images.iter().filter(|pattern| pattern.contains("://")) {
                    warn!(provider = %added.name, %pattern, "matchImages: this pattern cannot match any image: remove its scheme");
                }
            }
        }
        if configs.is_empty() {
            return Err(Error::NoProviders(config.to_owned()));
        }
        let provider =
            |config: ProviderConfig| Provider { program: bin_dir.join(&config.name), config, state: Mutex::default() };
        Ok(Self { providers: configs.into_iter().map(provider).collect() })
    }

    /// The plugins' logins for a repository, such as `docker.io/library/nginx`. A plugin that fails is logged, and
    /// gives none. Follows `externalCredentialProviderKeyring.Lookup`.
    pub async fn credentials(&self, repository: &str) -> Vec<PullCredentials> {
        let mut all = Vec::new();
        for provider in &self.providers {
            if provider.serves(repository) {
                all.push(provider.provide(repository).await);
            }
        }
        provided(repository, &all)
    }
}

/// The file itself, or those of a directory by name. Follows `readCredentialProviderConfig`.
fn files(config: &Path) -> Result<Vec<PathBuf>, Error> {
    if !config.is_dir() {
        return Ok(vec![config.to_owned()]);
    }
    let unreadable = |cause: io::Error| Error::Unreadable { path: config.to_owned(), cause };
    let mut files = Vec::new();
    for entry in fs::read_dir(config).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        match select(&path, MANIFEST_EXTENSIONS) {
            Selection::Read if !path.is_dir() => files.push(path),
            Selection::Misnamed(why) => warn!(file = %path.display(), "{why}"),
            _ => {}
        }
    }
    files.sort();
    if files.is_empty() { Err(Error::NoFiles(config.to_owned())) } else { Ok(files) }
}

/// One run of a plugin, shared by all who wait for it. If the one who started it gives up, the next starts it again.
type Run = OnceCell<Arc<Logins>>;

#[derive(Default)]
struct State {
    cache: Cache,
    /// By repository.
    runs: HashMap<String, Weak<Run>>,
}

struct Provider {
    config: ProviderConfig,
    program: PathBuf,
    state: Mutex<State>,
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Provider").field("program", &self.program).finish_non_exhaustive()
    }
}

impl Provider {
    /// Follows `isImageAllowed`.
    fn serves(&self, repository: &str) -> bool {
        self.config.match_images.iter().any(|pattern| covers(pattern, repository))
    }

    /// Follows `pluginProvider.provide`.
    async fn provide(&self, repository: &str) -> Arc<Logins> {
        let run = {
            let mut state = self.state.lock();
            if let Some(logins) = state.cache.get(repository, Instant::now()) {
                return logins;
            }
            state.runs.retain(|_, run| run.strong_count() > 0);
            let run: Arc<Run> = state.runs.get(repository).and_then(Weak::upgrade).unwrap_or_default();
            state.runs.insert(repository.to_owned(), Arc::downgrade(&run));
            run
        };
        let logins = run.get_or_init(|| self.ask(repository)).await;
        Arc::clone(logins)
    }

    async fn ask(&self, repository: &str) -> Arc<Logins> {
        let request = exchange::request(&self.config, repository);
        let response = match process::run(&self.program, &self.config, &request).await {
            Ok(output) => exchange::response(&self.config, &output),
            Err(error) => Err(format!("error execing credential provider plugin: {error}")),
        };
        let mut state = self.state.lock();
        state.runs.remove(repository);
        match response {
            Ok(response) => {
                state.cache.insert(repository, &response, Instant::now());
                response.logins
            }
            Err(error) => {
                drop(state);
                warn!(provider = %self.config.name, image = %repository, %error, "a credential provider failed");
                Arc::default()
            }
        }
    }
}
