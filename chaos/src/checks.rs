//! Checks that hold in every scenario and story. The simulated cluster runs them itself, so none can leave them out.

mod invariants; // properties of replicas that hold at any time
mod observer; // applies them to the nodes of a simulation

use meridian_trial::{TrialError, Violation};

pub(crate) use self::observer::{InvariantObserver, ObservedNode};

/// The group of the catalogue.
pub(crate) const META: u32 = 0;

/// A value, or the promise that was broken.
pub(crate) type Checked<T = ()> = Result<T, TrialError>;

pub(crate) fn violation(message: String) -> TrialError {
    Violation::Other(message).into()
}
