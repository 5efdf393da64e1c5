# The default AppArmor profile of containers. It is to deny what containerd's does.
abi <abi/3.0>,

profile forestay-default flags=(attach_disconnected,mediate_deleted) {
  capability,
  file,
  network,
  umount,
  deny mount,

  signal (receive),
  signal (send) peer=forestay-default,
  ptrace (read,readby,trace,tracedby) peer=forestay-default,
  ptrace (readby,tracedby) peer=unconfined,

  # AppArmor 4 has profiles for crun and runc. With no_new_privs, this profile is stacked on the runtime's.
  signal (send) peer=crun//&forestay-default,
  signal (send) peer=forestay-default//&runc,
  ptrace (read,readby,trace,tracedby) peer=crun//&forestay-default,
  ptrace (read,readby,trace,tracedby) peer=forestay-default//&runc,

  # Below /proc only the folders of processes and sys/kernel/shm* can be written.
  deny /proc/* w,
  deny /proc/[^1-9s/]*/** w,
  deny /proc/s[^y/]*/** w,
  deny /proc/sys[^/]*/** w,
  deny /proc/sys/[^k]** w,
  deny /proc/sys/kernel/{[^s]**,s[^h]**,sh[^m]**} w,
  deny /proc/{kcore,sysrq-trigger} rwklx,

  # Below /sys only fs/cgroup can be written.
  deny /sys/{[^f],f[^s]}*/** wklx,
  deny /sys/fs/{[^c],c[^g],cg[^r]}*/** wklx,
  deny /sys/{firmware,devices/virtual/powercap,kernel/security}/** rwklx,
}
