//! The system calls that only Linux has, and their fallbacks for macOS. Both modules have the same functions. The
//! feature `portable` chooses the fallbacks on Linux too, so that they can be tested there.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(super) use self::linux::*;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
pub(super) use self::portable::*;
