//! Finds data points that would replace those of another instrumentation scope, because they get the same labels.

use std::collections::BTreeMap;

use crate::protobuf::{WireError, take_field, take_repeated};
use crate::samples::{BatchBuilder, DecodeError};

/// Memory of an entry, besides its texts.
const ENTRY_BYTES: usize = 96;

/// The name and the version of a scope.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Scope<'a> {
    pub(super) name: &'a str,
    version: &'a [u8],
}

/// The scopes of one request.
#[derive(Default, Debug)]
pub(super) struct ScopeCollisions<'a> {
    /// The scope of each metric name, or `None` if several have it. Only series of those are remembered.
    of_metrics: BTreeMap<&'a [u8], Option<Scope<'a>>>,
    /// By translated name and encoded labels.
    of_series: BTreeMap<(String, Vec<u8>), Scope<'a>>,
}

impl<'a> Scope<'a> {
    /// Reads the scope of a `ScopeMetrics`.
    pub(super) fn of(mut message: &'a [u8]) -> Result<Self, WireError> {
        let mut scope = Self::default();
        while let Some(mut part) = take_repeated(&mut message, 1)? {
            while let Some((number, value)) = take_field(&mut part)? {
                match number {
                    1 => scope.name = value.text()?,
                    2 => scope.version = value.bytes()?,
                    _ => {}
                }
            }
        }
        Ok(scope)
    }
}

impl<'a> ScopeCollisions<'a> {
    pub(super) fn new(mut request: &'a [u8], batch: &mut BatchBuilder<'_>) -> Result<Self, DecodeError> {
        let mut collisions = Self::default();
        while let Some(mut resource_metrics) = take_repeated(&mut request, 1)? {
            while let Some(mut scope_metrics) = take_repeated(&mut resource_metrics, 2)? {
                let scope = Scope::of(scope_metrics)?;
                while let Some(mut metric) = take_repeated(&mut scope_metrics, 2)? {
                    let (known, name) =
                        (collisions.of_metrics.len(), take_repeated(&mut metric, 1)?.unwrap_or_default());
                    collisions.of_metrics.entry(name).or_insert(Some(scope)).take_if(|first| *first != scope);
                    batch.reserve((collisions.of_metrics.len() - known) * ENTRY_BYTES)?;
                }
            }
        }
        Ok(collisions)
    }

    /// True if several scopes have a metric with this name, as it is sent.
    pub(super) fn is_shared(&self, metric: &str) -> bool {
        self.of_metrics.get(metric.as_bytes()) == Some(&None)
    }

    /// Gives a series to a scope. Returns false if another scope has it already.
    pub(super) fn claim(
        &mut self,
        series: (String, Vec<u8>),
        scope: Scope<'a>,
        batch: &mut BatchBuilder<'_>,
    ) -> Result<bool, DecodeError> {
        batch.reserve(ENTRY_BYTES + series.0.len() + series.1.len())?;
        Ok(*self.of_series.entry(series).or_insert(scope) == scope)
    }
}
