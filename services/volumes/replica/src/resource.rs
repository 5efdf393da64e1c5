//! A volume's configuration in the kernel, and the `drbdsetup` commands that change it.
//!
//! The resource's name holds the volume and the copy, and its shared secret holds the pairing. A new process therefore
//! finds all that it needs in the kernel.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use volume_protocol::CopyId;
use volume_protocol::node::Timeouts;

use crate::command;
use crate::error::Error;
use crate::host::Link;

const PREFIX: &str = "forestay_";
/// The kernel allows 127 bytes for the resource's name.
const VOLUME_BYTES_MAX: usize = 100;
const DISK_OPTIONS: [&str; 6] = [
    "--fencing=resource-and-stonith",
    "--on-io-error=detach",
    // Discards would release the image's reserved space.
    "--discard-zeroes-if-aligned=no",
    // The defaults throttle a resync to a few hundred KiB per second.
    "--c-min-rate=20M",
    "--c-fill-target=1M",
    "--resync-rate=20M",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    pub volume: String,
    pub copy: CopyId,
    pub minor: Option<u16>,
    pub pairing: Option<u64>,
    /// The local and remote address, which identify the connection.
    endpoints: Option<[String; 2]>,
}

#[derive(Debug, Default)]
pub struct Listing {
    pub own: Vec<Resource>,
    /// The names of other software's resources.
    pub foreign: Vec<String>,
}

pub async fn list(limit: Duration) -> Result<Listing, Error> {
    Ok(parse(&drbdsetup(&["show", "all"], limit).await?))
}

impl Resource {
    pub async fn up(volume: &str, copy: CopyId, minor: u16, device: &str, limit: Duration) -> Result<Self, Error> {
        if volume.len() > VOLUME_BYTES_MAX || !volume.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c)) {
            return Err(Error::Name(volume.to_owned()));
        }
        let resource = Self { volume: volume.to_owned(), copy, minor: Some(minor), pairing: None, endpoints: None };
        drbdsetup(&["new-resource", &resource.name()], limit).await?;
        drbdsetup(&["new-minor", &resource.name(), &minor.to_string(), "0"], limit).await?;
        resource.run("attach", &[&[device, device, "internal"][..], &DISK_OPTIONS].concat(), limit).await?;
        Ok(resource)
    }

    pub fn name(&self) -> String {
        format!("{PREFIX}{}_{:x}", self.volume, self.copy.0)
    }

    /// Runs a command that takes the minor.
    pub async fn run(&self, verb: &str, options: &[&str], limit: Duration) -> Result<(), Error> {
        let minor = self.minor.ok_or(Error::Missing("device"))?.to_string();
        drbdsetup(&[&[verb, &minor], options].concat(), limit).await.map(drop)
    }

    pub async fn connect(
        &mut self,
        link: Link,
        port: u16,
        pairing: u64,
        options: &[&str],
        timeouts: &Timeouts,
    ) -> Result<(), Error> {
        let [local, remote] = [link.local, link.remote].map(|address| endpoint(address, port));
        // The kernel pings after up to two idle intervals (in seconds), and waits for the answer (in tenths).
        let interval = (timeouts.detect.as_secs() / 6).clamp(1, 120);
        let answer =
            (timeouts.detect.saturating_sub(Duration::from_secs(2 * interval)).as_millis() / 100).clamp(5, 300);
        let arguments = [
            "connect",
            &self.name(),
            &local,
            &remote,
            "--protocol=C",
            &format!("--ping-int={interval}"),
            &format!("--ping-timeout={answer}"),
            "--connect-int=2",
            // The default is the ping timeout, which would delay every connection by that long.
            "--socket-check-timeout=5",
            // A resync then skips equal blocks, such as the free space of a new volume.
            "--csums-alg=sha256",
            // This keeps other pairings apart and is not confidential. The link authenticates the nodes.
            "--cram-hmac-alg=sha256",
            &format!("--shared-secret={pairing:x}"),
        ];
        drbdsetup(&[&arguments, options].concat(), timeouts.command).await?;
        (self.pairing, self.endpoints) = (Some(pairing), Some([local, remote]));
        Ok(())
    }

    /// Always forced: a negotiated disconnect outdates one side, and lets the other continue without a claim.
    pub async fn disconnect(&self, limit: Duration) -> Result<(), Error> {
        let [local, remote] = self.endpoints.as_ref().ok_or(Error::Missing("connection"))?;
        drbdsetup(&["disconnect", local, remote, "--force"], limit).await.map(drop)
    }

    pub async fn detach(&self, limit: Duration) -> Result<(), Error> {
        self.run("detach", &["--force"], limit).await
    }

    pub async fn resume(&self, limit: Duration) -> Result<(), Error> {
        self.run("resume-io", &[], limit).await
    }

    pub async fn down(&self, limit: Duration) -> Result<(), Error> {
        drbdsetup(&["down", &self.name()], limit).await.map(drop)
    }
}

async fn drbdsetup(arguments: &[&str], limit: Duration) -> Result<String, Error> {
    command::run("drbdsetup", arguments, limit).await
}

fn endpoint(address: IpAddr, port: u16) -> String {
    format!("{}:{}", if address.is_ipv4() { "ipv4" } else { "ipv6" }, SocketAddr::new(address, port))
}

fn parse(text: &str) -> Listing {
    let mut listing = Listing::default();
    for section in format!("\n{text}").split("\nresource ").skip(1) {
        let words: Vec<&str> = section.split_whitespace().map(|word| word.trim_matches(['"', ';'])).collect();
        match parse_own(&words) {
            Some(resource) => listing.own.push(resource),
            None => listing.foreign.extend(words.first().map(|name| name.to_string())),
        }
    }
    listing
}

fn parse_own(words: &[&str]) -> Option<Resource> {
    let after = |key: &'static str| words.iter().copied().skip_while(move |word| *word != key).skip(1);
    let address = |host| {
        let mut words = after(host).skip_while(|word| *word != "address").skip(1);
        Some(format!("{}:{}", words.next()?, words.next()?))
    };
    let (volume, copy) = words.first()?.strip_prefix(PREFIX)?.rsplit_once('_')?;
    Some(Resource {
        volume: volume.to_owned(),
        copy: CopyId(u64::from_str_radix(copy, 16).ok()?),
        minor: after("minor").next().and_then(|minor| minor.parse().ok()),
        pairing: after("shared-secret").next().and_then(|secret| u64::from_str_radix(secret, 16).ok()),
        endpoints: address("_this_host").zip(address("_remote_host")).map(Into::into),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"resource r0 {
}
resource forestay_pvc-1_2a {
    net {
        shared-secret   	"ff";
    }
    _remote_host {
        address			ipv6 [fd00::2]:7707;
    }
    _this_host {
        address			ipv6 [fd00::1]:7707;
        volume 0 {
            device			minor 7;
        }
    }
}
"#;

    #[test]
    fn listing_recovers_the_configuration_and_finds_foreign_resources() {
        let endpoints = Some(["fd00::1", "fd00::2"].map(|address| endpoint(address.parse().expect("address"), 7707)));
        let own = Resource { volume: "pvc-1".into(), copy: CopyId(42), minor: Some(7), pairing: Some(255), endpoints };
        assert_eq!(own.name(), "forestay_pvc-1_2a");
        let listing = parse(TEXT);
        assert_eq!((listing.own, listing.foreign), (vec![own], vec!["r0".to_owned()]));
    }
}
