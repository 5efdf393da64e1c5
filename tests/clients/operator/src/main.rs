//! `website-operator --identity NAME`: with `$KUBECONFIG`, or in a pod.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Parser;
use kube::{Api, Client, CustomResourceExt, api::PostParams};
use website_operator::{controller, election::Election, website::Website};

#[derive(Parser)]
struct Arguments {
    /// Who this operator is among its like.
    #[arg(long)]
    identity: String,
    /// Where the lease and the directory are.
    #[arg(long, default_value = "default")]
    namespace: String,
    #[arg(long, default_value = "15")]
    lease_seconds: u64,
    /// Create the CustomResourceDefinition first.
    #[arg(long)]
    install: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let client = Client::try_default().await?;
    if arguments.install {
        Api::all(client.clone()).create(&PostParams::default(), &Website::crd()).await?;
    }
    let election = Election {
        leases: Api::namespaced(client.clone(), &arguments.namespace),
        name: "website-operator".to_owned(),
        identity: arguments.identity,
        duration: Duration::from_secs(arguments.lease_seconds),
    };
    election.win().await;
    eprintln!("{} leads", election.identity);
    tokio::select! {
        () = controller::run(client, arguments.namespace) => bail!("the controller ended"),
        // What it has begun ends with the process.
        () = election.hold() => bail!("{} lost the lease", election.identity),
    }
}
