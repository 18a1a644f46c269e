//! Resolves a name to stored series: those of the measurement, and those of the metric with the same name.

use std::borrow::Cow;

use meridian_query::{MatchOp, Matcher, Plan};
use meridian_types::{DatabaseId, metrics};

use crate::Engine;
use crate::database::Measurement;

/// The series of a stored measurement that fulfil some matchers.
pub(crate) struct SeriesScope<'a> {
    pub(crate) measurement: &'a Measurement,
    pub(crate) matchers: Cow<'a, [Matcher]>,
    /// True if these are the series of one metric, which is named like a measurement.
    pub(crate) is_metric: bool,
}

impl Engine {
    pub(crate) fn plan_scopes<'a>(
        &'a self,
        database: DatabaseId,
        plan: &'a Plan,
    ) -> impl Iterator<Item = SeriesScope<'a>> {
        self.scopes(database, &plan.measurement, &plan.matchers, plan.includes_metric)
    }

    /// Returns the scope of the measurement and then that of the metric, as far as they exist here.
    pub(crate) fn scopes<'a>(
        &'a self,
        database: DatabaseId,
        name: &str,
        matchers: &'a [Matcher],
        includes_metric: bool,
    ) -> impl Iterator<Item = SeriesScope<'a>> + use<'a> {
        let own = self.measurement(database, name);
        let own = own.map(|measurement| SeriesScope { measurement, matchers: matchers.into(), is_metric: false });
        own.into_iter().chain(includes_metric.then(|| self.metric_scope(database, name, matchers)).flatten())
    }

    /// Returns the series of a metric that fulfil the matchers, to which the tag `__name__` is missing.
    pub(crate) fn metric_scope(
        &self,
        database: DatabaseId,
        name: &str,
        matchers: &[Matcher],
    ) -> Option<SeriesScope<'_>> {
        let measurement = self.measurement(database, metrics::MEASUREMENT).filter(|_| name != metrics::MEASUREMENT)?;
        let mut stored = vec![Matcher::new(metrics::NAME_TAG, MatchOp::Eq, name).ok()?];
        for matcher in matchers {
            if matcher.tag() != metrics::NAME_TAG {
                stored.push(matcher.clone());
            } else if !matcher.matches_value("") {
                return None;
            }
        }
        Some(SeriesScope { measurement, matchers: stored.into(), is_metric: true })
    }
}
