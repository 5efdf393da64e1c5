//! How names of hosts are resolved in programs that are linked statically.

/// Resolves names of hosts by `/etc/hosts` and DNS alone if the program `is_static`. Other sources in `/etc/nsswitch.conf`
/// are libraries for the glibc of the machine: a program that has its own can crash with them.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "glibc keeps neither of the strings, which live as long as the call")]
pub fn configure(is_static: bool) {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const libc::c_char, sources: *const libc::c_char) -> libc::c_int;
    }
    if is_static {
        let failure = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
        debug_assert_eq!(failure, 0, "glibc knows this database and these sources");
    }
}

/// Other C libraries load no sources.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn configure(_is_static: bool) {}
