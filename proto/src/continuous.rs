//! Conversions of continuous queries between wire messages and domain types.

use meridian_types::{ContinuousDefinition, ContinuousQueryId, ProtectedRange, ProtectedWindows};

use crate::{ConvertError, v1};

impl From<ContinuousDefinition> for v1::ContinuousDefinition {
    fn from(ContinuousDefinition { database, name, statement }: ContinuousDefinition) -> Self {
        Self { database, name, statement }
    }
}

impl From<v1::ContinuousDefinition> for ContinuousDefinition {
    fn from(v1::ContinuousDefinition { database, name, statement }: v1::ContinuousDefinition) -> Self {
        Self { database, name, statement }
    }
}

impl From<(ContinuousQueryId, &ProtectedWindows)> for v1::ProtectedWindows {
    fn from((id, ProtectedWindows { has_existing, ranges }): (ContinuousQueryId, &ProtectedWindows)) -> Self {
        let range = |one: &ProtectedRange| v1::ProtectedRange {
            series: one.series.clone().into(),
            range: Some(one.range.into()),
        };
        Self { query: id.0, has_existing: *has_existing, ranges: ranges.iter().map(range).collect() }
    }
}

impl TryFrom<v1::ProtectedWindows> for (ContinuousQueryId, ProtectedWindows) {
    type Error = ConvertError;

    fn try_from(
        v1::ProtectedWindows { query, has_existing, ranges }: v1::ProtectedWindows,
    ) -> Result<Self, ConvertError> {
        let range = |one: v1::ProtectedRange| {
            let range = one.range.ok_or(ConvertError::Missing("range"))?.try_into()?;
            Ok::<_, ConvertError>(ProtectedRange { series: one.series.into(), range })
        };
        let ranges = ranges.into_iter().map(range).collect::<Result<_, _>>()?;
        Ok((ContinuousQueryId(query), ProtectedWindows { has_existing, ranges }))
    }
}
