//! Replaces the C library's clocks and random numbers in this program, so that no component or library sees the machine's.
//!
//! Hash tables, UUIDs, `rand` and tokio's `select!` all get their seeds from `getrandom`.
#![allow(unsafe_code, reason = "defines two functions of the C library")]

use std::{
    sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use libc::{c_int, c_uint, c_void, clockid_t, timespec};
use tokio::runtime::{Builder, Runtime};

/// The wall clock at the start: 2030-01-01.
/// The offset lets a minute begin early in each seed, for CronJobs.
const WALL_START_SECONDS: i64 = 1_893_456_000 + 38;
/// The monotonic clock at the start: not 0, so that durations can be subtracted.
const UPTIME_SECONDS: i64 = 1_000_000;

/// Until it is set, as in unit tests, the kernel answers.
static IS_SIMULATED: AtomicBool = AtomicBool::new(false);
static ELAPSED_MS: AtomicU64 = AtomicU64::new(0);
static WALL_SECONDS: AtomicI64 = AtomicI64::new(WALL_START_SECONDS);
static RANDOM_STATE: AtomicU64 = AtomicU64::new(0);

/// A runtime whose paused clock drives all clocks of the process. No hash table may have been made before.
pub fn runtime() -> std::io::Result<Runtime> {
    IS_SIMULATED.store(true, Relaxed);
    let start = tokio::time::Instant::from_std(std::time::Instant::now());
    Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        // The paused clock moves only while the thread is parked.
        .on_thread_unpark(move || ELAPSED_MS.store(start.elapsed().as_millis() as u64, Relaxed))
        .on_thread_start(|| {
            eprintln!("a component has started a thread, which no seed can replay");
            std::process::abort();
        })
        .build()
}

/// Simulated time since the start.
pub fn elapsed() -> Duration {
    Duration::from_millis(ELAPSED_MS.load(Relaxed))
}

/// Moves the wall clocks of all hosts.
pub fn move_wall_clock(seconds: i64) {
    WALL_SECONDS.fetch_add(seconds, Relaxed);
}

pub fn reseed(seed: u64) {
    RANDOM_STATE.store(next_random() ^ seed, Relaxed);
    rand::rng().reseed().expect("the simulated getrandom does not fail");
}

/// SplitMix64.
fn next_random() -> u64 {
    let state = RANDOM_STATE.fetch_add(0x9e37_79b9_7f4a_7c15, Relaxed);
    let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// # Safety
/// `time` is writable.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    let start = match (IS_SIMULATED.load(Relaxed), clock) {
        (true, libc::CLOCK_REALTIME) => WALL_SECONDS.load(Relaxed),
        (true, libc::CLOCK_MONOTONIC) => UPTIME_SECONDS,
        _ => return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as c_int,
    };
    let elapsed = ELAPSED_MS.load(Relaxed) as i64;
    unsafe { time.write(timespec { tv_sec: start + elapsed / 1000, tv_nsec: elapsed % 1000 * 1_000_000 }) };
    0
}

/// # Safety
/// `length` bytes at `buffer` are writable.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize {
    if !IS_SIMULATED.load(Relaxed) {
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) } as isize;
    }
    for index in 0..length {
        unsafe { buffer.cast::<u8>().add(index).write(next_random() as u8) };
    }
    length as isize
}
