//! Holds a pod's namespaces open: sleeps, reaps orphans where it is process 1 of them, and leaves at SIGTERM or SIGINT.
//!
//! Every pod has one, so that it is made of system calls alone: a kilobyte, and a few pages of memory. `build.rs` compiles it.
#![no_std]
#![no_main]

use core::{
    arch::{asm, global_asm},
    panic::PanicInfo,
};

/// What differs between processors: numbers of system calls, how they are made, and how a program begins.
#[cfg(target_arch = "x86_64")]
mod processor {
    use super::*;

    pub const RT_SIGPROCMASK: usize = 14;
    pub const RT_SIGTIMEDWAIT: usize = 128;
    pub const WAIT4: usize = 61;
    pub const EXIT_GROUP: usize = 231;

    global_asm!(".globl _start", "_start:", "xor ebp, ebp", "and rsp, -16", "call {run}", run = sym run);

    /// # Safety
    /// The arguments are what the system call takes.
    pub unsafe fn call(number: usize, [a, b, c, d]: [usize; 4]) -> isize {
        let answer;
        // SAFETY: the kernel changes the registers named here, and what the arguments point to.
        unsafe {
            asm!("syscall", inlateout("rax") number => answer, in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d,
                out("rcx") _, out("r11") _, options(nostack));
        }
        answer
    }
}

#[cfg(target_arch = "aarch64")]
mod processor {
    use super::*;

    pub const RT_SIGPROCMASK: usize = 135;
    pub const RT_SIGTIMEDWAIT: usize = 137;
    pub const WAIT4: usize = 260;
    pub const EXIT_GROUP: usize = 94;

    global_asm!(".globl _start", "_start:", "mov x29, xzr", "mov x30, xzr", "b {run}", run = sym run);

    /// # Safety
    /// The arguments are what the system call takes.
    pub unsafe fn call(number: usize, [a, b, c, d]: [usize; 4]) -> isize {
        let answer;
        // SAFETY: the kernel changes the register named here, and what the arguments point to.
        unsafe {
            asm!("svc #0", in("x8") number, inlateout("x0") a => answer, in("x1") b, in("x2") c, in("x3") d,
                options(nostack));
        }
        answer
    }
}

const SIGINT: isize = 2;
const SIGTERM: isize = 15;
const SIGCHLD: isize = 17;

const SIG_BLOCK: usize = 0;
const WNOHANG: usize = 1;
/// Any child.
const ANY: usize = usize::MAX;

extern "C" fn run() -> ! {
    let signals: u64 = [SIGINT, SIGTERM, SIGCHLD].iter().fold(0, |set, signal| set | 1 << (signal - 1));
    let (set, size) = (&raw const signals as usize, size_of::<u64>());
    // Blocked signals wait to be taken one by one below, also those that the first process of a namespace would never get.
    // SAFETY: the set lives until the end, and is of the size that is given; the old one is not asked for.
    unsafe { processor::call(processor::RT_SIGPROCMASK, [SIG_BLOCK, set, 0, size]) };
    loop {
        // Before the first signal, too: whoever ended until now has sent his before they were blocked.
        // SAFETY: neither a status nor what was used is asked for.
        while unsafe { processor::call(processor::WAIT4, [ANY, 0, WNOHANG, 0]) } > 0 {}
        // SAFETY: as above; no details are asked for, and there is no time limit.
        let signal = unsafe { processor::call(processor::RT_SIGTIMEDWAIT, [set, 0, 0, size]) };
        if [SIGINT, SIGTERM].contains(&signal) {
            exit(0)
        }
    }
}

fn exit(code: usize) -> ! {
    loop {
        // SAFETY: nothing is left to be kept whole.
        unsafe { processor::call(processor::EXIT_GROUP, [code, 0, 0, 0]) };
    }
}

#[panic_handler]
fn panic(_: &PanicInfo<'_>) -> ! {
    exit(1)
}
