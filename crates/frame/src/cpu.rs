//! Instructions that safe Rust does not reach: wider vectors where the processor has them, and prefetching. Neither
//! changes any result.
#![cfg_attr(target_arch = "x86_64", expect(unsafe_code, reason = "the processor is asked at run time"))]

/// Bytes that one [`prefetch`] loads.
pub const CACHE_LINE_BYTES: usize = 64;

/// Runs `job`, compiled for AVX2 if this processor has it. The oldest x86-64, for which the program is built, cannot
/// even compare vectors of 64-bit integers. Only code that is inlined into `job` profits, so mark it `inline(always)`.
#[inline(always)]
pub fn vectorized<T>(job: impl FnOnce() -> T) -> T {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        #[target_feature(enable = "avx2")]
        fn with_avx2<T>(job: impl FnOnce() -> T) -> T {
            job()
        }
        // SAFETY: the processor has the one feature that the function needs.
        return unsafe { with_avx2(job) };
    }
    job()
}

/// Starts to load the memory at `address` into the cache. Any address is allowed.
#[inline(always)]
pub fn prefetch<T>(address: *const T) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every x86-64 has this instruction, and it never faults.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = address;
}
