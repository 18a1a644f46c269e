//! A wrapper that spares the compiler most of its proofs that a future is `Send`. It does nothing at run time.
#![expect(unsafe_code, reason = "only an explicit implementation ends the compiler's search through the fields")]

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

/// A value whose type was checked once to be `Send` and `Sync`.
///
/// For each future that it spawns or boxes, the compiler visits all types that the future can reach. It does not keep
/// the result for a type that contains a `dyn` or a reference. So wrap large state that many futures refer to:
/// docs/internals/design/build.md has the figures.
#[derive(Clone)]
pub struct ThreadSafe<T> {
    value: T,
    /// Keeps `T` from turning into a supertype, which `new` has not checked.
    invariant: PhantomData<fn(T) -> T>,
}

impl<T: Send + Sync> ThreadSafe<T> {
    /// Wraps a value.
    pub fn new(value: T) -> Self {
        Self { value, invariant: PhantomData }
    }
}

// SAFETY: every value comes from `new` or is a clone of one, and `new` demands that `T` is `Send` and `Sync`.
unsafe impl<T> Send for ThreadSafe<T> {}
// SAFETY: as for `Send`.
unsafe impl<T> Sync for ThreadSafe<T> {}

impl<T> Deref for ThreadSafe<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: fmt::Debug> fmt::Debug for ThreadSafe<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}
