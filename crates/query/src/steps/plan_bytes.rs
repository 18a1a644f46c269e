//! Encoding of plans with steps, in which routers send them to nodes. Received bytes are checked by [`StepPlan::new`]
//! again.
//!
//! ```text
//! version:u8 sources:[plan:bytes] first:i64 every:i64 count:u32 reach:i64 function:u8 ahead:f64
//! across:u8 argument:f64 group_by:[str] without:u8 by_source:u8 order:[str] epochs:[i64]
//! ```
//! The notation is that of `plan_bytes.rs`. `across` is 0 if there is no aggregate, and `argument` the number that it
//! takes. The first byte differs from that of every other plan, so that a node can tell them apart.

use std::sync::Arc;

use super::{Across, Grid, SeriesFunction, StepPlan, StepQuery};
use crate::wire::{Reader, put_bytes, put_len};
use crate::{Plan, PlanError};

const VERSION: u8 = 5;

impl StepPlan {
    /// True if these bytes are a plan with steps.
    pub fn is_encoded(bytes: &[u8]) -> bool {
        bytes.first() == Some(&VERSION)
    }

    /// Encodes the plan for [`StepPlan::decode`].
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_len(&mut out, self.sources.len());
        self.sources.iter().for_each(|source| put_bytes(&mut out, &source.encode()));
        let Grid { first, every, count, reach } = self.grid;
        out.extend_from_slice(&first.to_le_bytes());
        out.extend_from_slice(&every.to_le_bytes());
        put_len(&mut out, count);
        out.extend_from_slice(&reach.to_le_bytes());
        out.push(self.function as u8);
        out.extend_from_slice(&self.ahead.to_le_bytes());
        let (across, argument) = self.across.map_or((0, 0.0), Across::to_sent);
        out.push(across);
        out.extend_from_slice(&argument.to_le_bytes());
        put_names(&mut out, &self.group_by);
        out.extend([u8::from(self.without), u8::from(self.by_source)]);
        put_names(&mut out, &self.order);
        put_len(&mut out, self.epochs.len());
        out.extend(self.epochs.iter().flat_map(|epoch| epoch.to_le_bytes()));
        out
    }

    /// Decodes what [`StepPlan::encode`] wrote. Any other bytes are an error.
    pub fn decode(bytes: &[u8]) -> Result<Self, PlanError> {
        const WHAT: &str = "the steps";
        let reader = &mut Reader::new(bytes, VERSION)?;
        let sources = reader.list("the fields", bytes.len(), |reader| reader.bytes("a field").map(Plan::decode))?;
        let sources = sources.into_iter().map(|plan| plan.map(Arc::new)).collect::<Result<_, _>>()?;
        let (first, every) = (reader.i64(WHAT)?, reader.i64(WHAT)?);
        let grid = Grid { first, every, count: reader.u32(WHAT)? as usize, reach: reader.i64(WHAT)? };
        let function = SeriesFunction::from_number(reader.u8("a function")?);
        let function = reader.check(function, "a function")?;
        let ahead = reader.f64("a function")?;
        let across = match (reader.u8("an aggregate")?, reader.f64("an aggregate")?) {
            (0, argument) if argument.to_bits() == 0 => None,
            (number, argument) => Some(reader.check(Across::from_sent(number, argument), "an aggregate")?),
        };
        let mut names = |what| reader.list(what, bytes.len(), |reader| Ok(reader.str(what)?.to_owned()));
        let group_by = names("the group tags")?;
        let (without, by_source) = (reader.flag("the grouping")?, reader.flag("the grouping")?);
        let order = reader.list("the order", bytes.len(), |reader| Ok(reader.str("the order")?.to_owned()))?;
        let epochs = reader.list("the epochs", bytes.len(), |reader| reader.i64("an epoch"))?;
        reader.end("the plan")?;
        let query = StepQuery { sources, grid, function, ahead, across, group_by, without, by_source, order, epochs };
        Self::new(query)
    }
}

fn put_names(out: &mut Vec<u8>, names: &[String]) {
    put_len(out, names.len());
    names.iter().for_each(|name| put_bytes(out, name.as_bytes()));
}
