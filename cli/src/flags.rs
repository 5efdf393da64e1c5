//! Flags that several verbs share.

use std::time::Duration;

use api_client::Selection;
use clap::{Args as ClapArgs, ValueEnum};

use crate::duration;

/// Cluster, credentials and namespace.
#[derive(Clone, Debug, Default, PartialEq, ClapArgs)]
#[command(next_help_heading = Connection::HEADING)]
pub struct Connection {
    /// Path to the kubeconfig file [default: $KUBECONFIG, ~/.kube/config, /var/lib/forestay/admin.kubeconfig]
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<String>,
    /// Name of the kubeconfig context to use
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Name of the kubeconfig cluster to use
    #[arg(long, global = true)]
    pub cluster: Option<String>,
    /// Name of the kubeconfig user to use
    #[arg(long, global = true)]
    pub user: Option<String>,
    /// Address of the API server; multiple comma-separated addresses are tried in order
    #[arg(short, long, global = true, value_name = "URL")]
    pub server: Option<String>,
    /// Namespace to use
    #[arg(short, long, global = true)]
    pub namespace: Option<String>,
    /// Path to the CA certificate used to verify the server
    #[arg(long, global = true, value_name = "FILE")]
    pub certificate_authority: Option<String>,
    /// Path to the client certificate
    #[arg(long, global = true, value_name = "FILE")]
    pub client_certificate: Option<String>,
    /// Path to the private key for the client certificate
    #[arg(long, global = true, value_name = "FILE")]
    pub client_key: Option<String>,
    /// Bearer token to use instead of the user's other credentials
    #[arg(long, global = true, value_name = "TOKEN")]
    pub token: Option<String>,
    /// User to impersonate; for a service account, use system:serviceaccount:NAMESPACE:NAME
    #[arg(long = "as", global = true, value_name = "USER")]
    pub as_user: Option<String>,
    /// Group to impersonate; can be repeated
    #[arg(long, global = true, value_name = "GROUP")]
    pub as_group: Vec<String>,
    /// UID to impersonate
    #[arg(long, global = true, value_name = "UID")]
    pub as_uid: Option<String>,
    /// Extra attribute for the impersonated user; can be repeated
    #[arg(long, global = true, value_name = "KEY=VALUE")]
    pub as_user_extra: Vec<String>,
    /// Server name to use instead of the hostname when verifying the server's certificate
    #[arg(long, global = true, value_name = "NAME")]
    pub tls_server_name: Option<String>,
    /// Do not verify the server's certificate; an attacker on the network can then read and change all requests
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub insecure_skip_tls_verify: bool,
    /// Maximum time to wait for the server to start responding, such as 500ms or 5s; 0 means no timeout
    #[arg(long, global = true, value_name = "SPAN", default_value = "0", value_parser = duration::limit)]
    pub request_timeout: Duration,
    /// Log verbosity; at level 6 or higher, requests for objects are printed to standard error
    #[arg(short = 'v', long = "v", global = true, value_name = "LEVEL", default_value_t = 0)]
    pub verbosity: u32,
    /// Exit with code 1 if the server sends a warning
    #[arg(long, global = true, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub warnings_as_errors: bool,
}

impl Connection {
    const HEADING: &str = "Connection";

    /// Whether a flag of the grammar is one of these.
    pub fn has(flag: &clap::Arg) -> bool {
        flag.get_help_heading() == Some(Self::HEADING)
    }
}

/// Manifests to read.
#[derive(Clone, Debug, Default, ClapArgs)]
pub struct Filenames {
    /// Manifest files, directories or URLs; use - for standard input
    #[arg(short = 'f', long = "filename", value_name = "FILE", value_delimiter = ',')]
    pub filenames: Vec<String>,
    /// Process directories recursively
    #[arg(short = 'R', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub recursive: bool,
    /// Build manifests from this kustomization directory; requires kustomize or kubectl
    #[arg(short = 'k', long, value_name = "DIR")]
    pub kustomize: Option<String>,
}

impl Filenames {
    pub fn is_empty(&self) -> bool {
        self.filenames.is_empty() && self.kustomize.is_none()
    }
}

/// Selectors of objects.
#[derive(Clone, Debug, Default, ClapArgs)]
pub struct SelectorFlags {
    /// Label selector, such as key1=value1,key2!=value2,key3 in (a,b)
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Field selector, such as status.phase=Running,spec.nodeName!=n1
    #[arg(long, value_name = "FIELDS")]
    pub field_selector: Option<String>,
    /// Include all namespaces
    #[arg(short = 'A', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
}

impl SelectorFlags {
    pub fn selection(&self) -> Selection {
        Selection {
            labels: self.selector.clone().unwrap_or_default(),
            fields: self.field_selector.clone().unwrap_or_default(),
        }
    }
}

/// Flags of commands that write.
#[derive(Clone, Debug, ClapArgs)]
pub struct WriteFlags {
    /// Preview the changes; "client" sends no request, and "server" runs all checks without saving anything
    #[arg(long, global = true, value_enum, num_args = 0..=1, require_equals = true, default_value = "none", default_missing_value = "client")]
    pub dry_run: DryRun,
    /// Name of the field manager
    #[arg(long, global = true, default_value = "stay")]
    pub field_manager: String,
    /// How to handle unknown and duplicate fields: "strict" (true) fails, "warn" prints warnings, and "ignore" (false)
    /// accepts them silently
    #[arg(long, global = true, value_enum, num_args = 0..=1, require_equals = true, default_value = "strict", default_missing_value = "strict")]
    pub validate: Validate,
}

/// Flags of commands that modify existing objects.
#[derive(Clone, Debug, ClapArgs)]
pub struct PatchFlags {
    /// Preview the changes; "client" sends no request, and "server" runs all checks without saving anything
    #[arg(long, value_enum, num_args = 0..=1, require_equals = true, default_value = "none", default_missing_value = "client")]
    pub dry_run: DryRun,
    /// Name of the field manager
    #[arg(long, default_value = "stay")]
    pub field_manager: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DryRun {
    None,
    Client,
    Server,
}

impl DryRun {
    /// kubectl's suffix of result lines.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Client => " (dry run)",
            Self::Server => " (server dry run)",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Validate {
    #[value(alias = "true")]
    Strict,
    Warn,
    #[value(alias = "false")]
    Ignore,
}
