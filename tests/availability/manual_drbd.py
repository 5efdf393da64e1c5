"""DRBD between two guests without Forestay: file, loop device, device mapper, DRBD and ext4."""

from collections.abc import Sequence

from harness import eventually
from machines import Machine


def encrypt_link(pair: Sequence[Machine]) -> list[str]:
    """Returns the machines' addresses in a new WireGuard tunnel."""
    addresses = ["192.0.2.1", "192.0.2.2"]
    keys = [machine.run("umask 077; wg genkey | tee /run/manual.key | wg pubkey").out.strip() for machine in pair]
    for own, peer in ((0, 1), (1, 0)):
        pair[own].run(f"""
            ip link add manual up type wireguard
            ip address add {addresses[own]}/24 dev manual
            wg set manual private-key /run/manual.key listen-port 7699 \\
                peer {keys[peer]} endpoint {pair[peer].address}:7699 allowed-ips {addresses[peer]}""")
    return addresses


def replicate(pair: Sequence[Machine], addresses: Sequence[str], minor: int, size: str) -> str:
    """Returns the directory of a new volume on the first machine."""
    name, port = f"manual{minor}", 7000 + minor
    image, device = f"/var/lib/forestay/{name}", f"/dev/mapper/{name}"
    for own, peer in ((0, 1), (1, 0)):
        pair[own].run(f"""
            modprobe drbd minor_count=1 usermode_helper=/bin/true
            fallocate --length {size} {image}
            loop=$(losetup --find --show --direct-io=on {image})
            dmsetup create {name} --table "0 $(blockdev --getsz $loop) linear $loop 0"
            drbdmeta --force {minor} v08 {device} internal create-md
            drbdsetup new-resource {name}
            drbdsetup new-minor {name} {minor} 0
            drbdsetup attach {minor} {device} {device} internal
            drbdsetup connect {name} ipv4:{addresses[own]}:{port} ipv4:{addresses[peer]}:{port} \\
                --protocol=C --connect-int=3 --ping-timeout=100""")
    eventually(lambda: pair[0].run(f"drbdsetup cstate {minor}").out.strip() == "Connected")
    pair[0].run(f"""
        drbdsetup new-current-uuid {minor} --clear-bitmap
        drbdsetup primary {minor}
        mkfs.ext4 -q -b 4096 -E nodiscard /dev/drbd{minor}
        mount --mkdir /dev/drbd{minor} /mnt/{name}""")
    return f"/mnt/{name}"
