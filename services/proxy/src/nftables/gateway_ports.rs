//! Gives the frontends of Gateways precedence over the host ports of pods. Pure.

use netfilter::{SERVICE_MARK, address_type, header};
use objects::ip_family::Family;

use super::script::hook;

/// Before the kubelet's host ports (-101) and those of CNI plugins (-100).
const PRIORITY: i32 = -102;

/// Declares the sets and chains. IPVS translates addresses later, so it relies on the mark, which the kubelet's rules honor.
pub fn base(family: Family) -> String {
    let (ip, kind) = (header(family), address_type(family));
    let serve = format!("meta mark set meta mark or {SERVICE_MARK} goto dispatch");
    format!(
        " set gateway_frontends {{ type {kind} . inet_proto . inet_service; }}
 set gateway_ports {{ type inet_proto . inet_service; }}
 chain gateways {{
  {ip} daddr . meta l4proto . th dport @gateway_frontends {serve}
  meta l4proto . th dport @gateway_ports fib daddr type local {serve}
 }}
{}{}",
        hook("nat", "gateways", "prerouting", PRIORITY),
        hook("nat", "gateways", "output", PRIORITY),
    )
}
