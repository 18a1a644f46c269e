//! Context of a request: the caller, the deadline, and the trace that the request belongs to.

use std::fmt;
use std::sync::Arc;

use crate::{Instant, Rng};

/// Context of one request. Every call on the request's path passes it on by value.
#[derive(Clone, Debug)]
pub struct Context {
    /// The caller's address, for logs.
    pub principal: Arc<str>,
    /// The time at which the caller stops waiting. No work is started for the request after it.
    pub deadline: Instant,
    /// The trace of the request. Routers start a new one for a request that comes without.
    pub trace: Option<Trace>,
}

impl Context {
    /// Makes the context of a request that this process sends itself.
    pub fn own(deadline: Instant) -> Self {
        Self { principal: "self".into(), deadline, trace: None }
    }

    /// Returns the header `traceparent` for calls on behalf of this request; empty if it has no trace.
    pub fn traceparent(&self) -> &str {
        self.trace.as_ref().map_or("", |trace| &trace.0)
    }
}

/// A W3C trace, which links the log lines of different processes. Displayed as its id: 32 hexadecimal digits. Source:
/// W3C Trace Context, version 00.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trace(Arc<str>);

/// Position of the id in a `traceparent`, which reads `00-<32 digits>-<16 digits>-<2 digits>`.
const ID: std::ops::Range<usize> = 3..35;

impl Trace {
    /// Parses a `traceparent`. For a later version than 00, only the fields of version 00 are read, and more text may
    /// follow.
    pub fn named(traceparent: &str) -> Option<Self> {
        let is_digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
        let (bytes, more) = traceparent.as_bytes().split_at_checked(55)?;
        let may_be_longer = !bytes.starts_with(b"00") && !bytes.starts_with(b"ff");
        let is_shaped = (more.is_empty() && !bytes.starts_with(b"ff") || may_be_longer && more.starts_with(b"-"))
            && bytes.iter().enumerate().all(|(at, byte)| match at {
                2 | 35 | 52 => *byte == b'-',
                _ => is_digit(*byte),
            });
        let is_zero = |range: std::ops::Range<usize>| bytes[range].iter().all(|byte| *byte == b'0');
        (is_shaped && !is_zero(ID) && !is_zero(36..52)).then(|| Self(format!("00{}", &traceparent[2..55]).into()))
    }

    /// Draws a new trace from `rng`.
    pub fn new(rng: &Rng) -> Self {
        // The specification forbids ids of zeros only, so one bit is always set.
        let [high, low, parent] = [rng.u64(), rng.u64() | 1, rng.u64() | 1];
        Self(format!("00-{high:016x}{low:016x}-{parent:016x}-00").into())
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0[ID])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_traceparent_is_taken_as_it_is_or_not_at_all() {
        let good = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let trace = Trace::named(good).expect("the example of the specification");
        assert_eq!(trace.to_string(), "4bf92f3577b34da6a3ce929d0e0e4736");
        for later in [good.replace("00-4", "01-4"), good.replace("00-4", "fe-4") + "-more"] {
            assert_eq!(Trace::named(&later), Some(trace.clone()), "{later}");
        }
        let zeros = "00000000000000000000000000000000";
        for bad in [
            "",
            &good[..54],
            &good.replace("00-4", "ff-4"),
            &(good.replace("00-4", "01-4") + "more"),
            &good.to_uppercase(),
            &good.replace('-', "_"),
            &good.replace("4bf92f3577b34da6a3ce929d0e0e4736", zeros),
            &good.replace("00f067aa0ba902b7", &zeros[..16]),
            &format!("{good}-more"),
            &format!("{}é", &good[..53]),
        ] {
            assert_eq!(Trace::named(bad), None, "{bad}");
        }
        let new = Trace::new(&Rng::from_seed(1));
        assert_eq!(Trace::named(&new.0), Some(new));
    }
}
