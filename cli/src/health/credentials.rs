//! Certificates that keep doctor itself from the cluster, which then only seems to be down.

use jiff::Timestamp;

use super::{Cluster, Problem, error, warning};

const COPY: &str = "copy admin.kubeconfig from a master again: copies are not renewed";

pub fn check(cluster: &Cluster, now: Timestamp) -> Vec<Problem> {
    let Some(reason) = &cluster.api else {
        let overdue = cluster.credentials.iter().filter(|validity| validity.is_overdue(now));
        return overdue
            .map(|own| warning(format!("the certificate of this kubeconfig ends at {}", own.ends), COPY))
            .collect();
    };
    let ended = cluster.credentials.as_ref().filter(|validity| validity.ends < now);
    // The texts of rustls.
    let problem = match (reason.split_once("invalid peer certificate: "), ended) {
        (Some((_, why)), _) if why.contains("not valid yet") => error(
            "the clock of this machine is behind that of the master, whose certificate is not valid yet",
            "keep all clocks in time: `timedatectl set-ntp true`",
        ),
        (Some((_, why)), _) if why.contains("expired") => error(
            format!("the certificate of the API server has ended, if it is {now:.0} now"),
            "compare the clocks of this machine and the master; if both are right, restart the master",
        ),
        (Some((_, why)), _) => error(
            format!("the certificate of the API server does not fit this kubeconfig: {why}"),
            format!("check the server's address; {COPY}"),
        ),
        (None, Some(own)) => error(format!("the certificate of this kubeconfig ended at {}", own.ends), COPY),
        (None, None) if reason.contains("UnknownCA") => {
            error("the API server does not trust the CA of this kubeconfig's certificate, as after a CA rotation", COPY)
        }
        (None, None) if cluster.is_refused => error(
            format!("the cluster refuses the credentials of this kubeconfig: {reason}"),
            "doctor needs those of an administrator: use the admin.kubeconfig of a master",
        ),
        (None, None) => return Vec::new(),
    };
    vec![problem]
}
