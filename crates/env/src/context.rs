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
        self.trace.as_ref().map_or("", Trace::traceparent)
    }
}

/// A place in a W3C trace, which links the log lines and spans of different processes. Displayed as the id of the
/// trace: 32 hexadecimal digits. Source: W3C Trace Context, version 00.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trace {
    traceparent: Arc<str>,
    /// True if the trace begins in this process, and the span that it names does not exist.
    is_root: bool,
}

/// Position of the id in a `traceparent`, which reads `00-<32 digits>-<16 digits>-<2 digits>`.
const ID: std::ops::Range<usize> = 3..35;
/// Position of the flags, whose lowest bit says that the trace is sampled.
const FLAGS: std::ops::Range<usize> = 53..55;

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
        let is_valid = is_shaped && !is_zero(ID) && !is_zero(36..52);
        is_valid.then(|| Self { traceparent: format!("00{}", &traceparent[2..55]).into(), is_root: false })
    }

    /// Draws a new trace from `rng`, which is not sampled.
    pub fn new(rng: &Rng) -> Self {
        Self::sampled_at(rng, 0.0)
    }

    /// Draws a new trace from `rng`. This share of them is sampled.
    pub fn sampled_at(rng: &Rng, ratio: f64) -> Self {
        // The specification forbids ids of zeros only, so one bit is always set.
        let [high, low, parent] = [rng.u64(), rng.u64() | 1, rng.u64() | 1];
        let flags = u8::from(((low >> 11) as f64) < ratio * (1_u64 << 53) as f64);
        Self { traceparent: format!("00-{high:016x}{low:016x}-{parent:016x}-{flags:02x}").into(), is_root: true }
    }

    /// Returns the header `traceparent`.
    pub fn traceparent(&self) -> &str {
        &self.traceparent
    }

    /// True if processes should export spans of this trace.
    pub fn is_sampled(&self) -> bool {
        u8::from_str_radix(&self.traceparent[FLAGS], 16).is_ok_and(|flags| flags & 1 == 1)
    }

    pub(crate) fn is_root(&self) -> bool {
        self.is_root
    }

    /// Draws the id of a new span in the same trace.
    pub(crate) fn child(&self, rng: &Rng) -> Self {
        let traceparent = format!("00-{self}-{:016x}-{}", rng.u64() | 1, &self.traceparent[FLAGS]);
        Self { traceparent: traceparent.into(), is_root: false }
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.traceparent[ID])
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
        assert_eq!(Trace::named(new.traceparent()).map(|named| named.traceparent), Some(new.traceparent));
    }

    #[test]
    fn the_ratio_decides_how_many_traces_are_sampled_and_children_follow() {
        let rng = Rng::from_seed(1);
        let sampled = |ratio| (0..10_000).filter(|_| Trace::sampled_at(&rng, ratio).is_sampled()).count();
        assert_eq!((sampled(0.0), sampled(1.0)), (0, 10_000));
        assert!((60..140).contains(&sampled(0.01)));
        let root = Trace::sampled_at(&rng, 1.0);
        let child = root.child(&rng);
        assert!(child.is_sampled() && child.to_string() == root.to_string() && child.traceparent != root.traceparent);
    }
}
