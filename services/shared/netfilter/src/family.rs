//! The words of nft for an IP family.

use objects::ip_family::Family;

/// The family of a table, and the header in its rules: "ip daddr", "ip6 daddr".
pub fn header(family: Family) -> &'static str {
    match family {
        Family::IPv4 => "ip",
        Family::IPv6 => "ip6",
    }
}

/// The type of an address in sets and maps.
pub fn address_type(family: Family) -> &'static str {
    match family {
        Family::IPv4 => "ipv4_addr",
        Family::IPv6 => "ipv6_addr",
    }
}

/// The addresses of the machine itself, which no other can reach.
pub fn loopback(family: Family) -> &'static str {
    match family {
        Family::IPv4 => "127.0.0.0/8",
        Family::IPv6 => "::1",
    }
}
