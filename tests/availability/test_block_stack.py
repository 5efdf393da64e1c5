"""What the tests of replicated volumes assume about the guests' disks and kernel."""

from manual_drbd import encrypt_link, replicate
from virtual_machines import power_on_together, run_together

# Leaves 24 MiB, which the writers and the process that runs out of memory compete for.
FILL_MEMORY = """
    echo 60 >/proc/sys/kernel/hung_task_timeout_secs
    mkdir /sys/fs/cgroup/small /sys/fs/cgroup/unlimited; echo 8M >/sys/fs/cgroup/small/memory.max
    mount --mkdir -t tmpfs -o size=100% ballast /mnt/ballast
    fallocate --length $(awk '/MemAvailable/ { print $2 - 24 * 1024 }' /proc/meminfo)K /mnt/ballast/file"""
ROUND = """
    echo 0 >/sys/fs/cgroup/unlimited/cgroup.procs
    cd /mnt/manual*
    dd if=/dev/zero of=buffered bs=64K count=512 conv=fsync & writers=$!
    (echo 0 >/sys/fs/cgroup/small/cgroup.procs; exec dd if=/dev/zero of=limited bs=64K count=256 conv=fsync) &
    writers="$writers $!"
    dd if=/dev/zero of=synced bs=4K count=10 oflag=dsync & writers="$writers $!"
    dd if=/dev/zero of=/var/lib/forestay/beside bs=64K count=512 & writers="$writers $!"
    for attempt in 1 2; do choom -n 1000 -- dd if=/dev/zero of=/dev/null bs=120M count=1 || true; done
    for writer in $writers; do wait $writer; done
    cat /proc/drbd"""


def test_a_power_cut_discards_unflushed_direct_writes(guests):
    guest, write = guests[0], "dd of=/var/lib/forestay/block bs=4K oflag=direct conv=sync,notrunc"
    guest.power_on()
    guest.run(f"echo flushed | {write}; sync; echo cached | {write}")
    guest.cut_power()
    guest.power_on()
    assert guest.run("head -n 1 /var/lib/forestay/block").out == "flushed\n"


def test_drbd_on_loop_devices_makes_progress_without_memory(guests, request):
    """Each guest is the primary of one volume and the secondary of another, so each needs the other to free memory."""
    pair = guests[:2]
    for guest in pair:
        guest.memory_mib = 256
    power_on_together(pair)
    addresses = encrypt_link(pair)
    replicate(pair, addresses, 0, "512M")
    replicate(pair[::-1], addresses[::-1], 1, "512M")
    run_together(pair, FILL_MEMORY)
    for number in range(request.config.getoption("--soak-rounds")):
        for result in run_together(pair, ROUND):
            assert result.out.count("ds:UpToDate/UpToDate") == 2, f"round {number}: {result.out}"
    for guest in pair:
        counters = dict(line.split() for line in guest.run("cat /proc/vmstat").out.splitlines())
        print(guest.name, {name: counters[name] for name in ("oom_kill", "pgscan_direct")})
        assert int(counters["oom_kill"]) > 0
        assert "blocked for more than" not in guest.log.read_text(errors="replace")
