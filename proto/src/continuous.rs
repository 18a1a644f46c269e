//! Conversions of continuous queries between wire messages and domain types.

use meridian_types::ContinuousDefinition;

use crate::v1;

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
