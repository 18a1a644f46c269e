//! Encoding of plans with steps, in which routers send them to nodes. Received bytes are checked by [`StepPlan::new`]
//! again.
//!
//! ```text
//! version:u8 matchers:[tag:str op:u8 value:str] sources:[plan:bytes matchers:[u32]]
//! first:i64 every:i64 count:u32 reach:i64 function:u8 ahead:f64
//! across:u8 argument:f64 group_by:[str] without:u8 by_source:u8 order:[str] epochs:[i64]
//! ```
//! The notation is that of `plan_bytes.rs`. `across` is 0 if there is no aggregate, and `argument` the number that it
//! takes. The first byte differs from that of every other plan, so that a node can tell them apart.
//!
//! Each matcher is sent and compiled once, and sources name theirs by position. The version that 0.2 reads has neither
//! list of matchers: there each plan has its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_types::limits;

use super::{Across, Grid, SeriesFunction, StepPlan, StepQuery};
use crate::plan_bytes::{matcher_of, put_matchers, read_matcher};
use crate::wire::{Reader, put_bytes, put_len};
use crate::{MATCHERS_MAX, PatternCache, Plan, PlanError};

const VERSION_OF_0_2: u8 = 5;
const VERSION: u8 = 64;
/// A longer plan takes too long to decode in place.
const INLINE_BYTES_MAX: usize = 8 << 10;

impl StepPlan {
    /// True if these bytes are a plan with steps.
    pub fn is_encoded(bytes: &[u8]) -> bool {
        matches!(bytes, [VERSION | VERSION_OF_0_2, ..])
    }

    /// Encodes the plan for [`StepPlan::decode`].
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        if self.is_downgraded {
            out.push(VERSION_OF_0_2);
            put_len(&mut out, self.sources.len());
            for source in &self.sources {
                put_bytes(&mut out, &Plan { keeps_stale_markers: false, ..Plan::clone(source) }.encode());
            }
        } else {
            out.push(VERSION);
            put_sources(&mut out, &self.sources);
        }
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
        Self::read(bytes, None)
    }

    /// Decodes a plan in no time. Returns `None` if it is long, has unknown regular expressions, or is malformed.
    pub fn decode_inline(bytes: &[u8], known_patterns: &PatternCache) -> Option<Self> {
        (bytes.len() <= INLINE_BYTES_MAX).then(|| Self::read(bytes, Some(known_patterns)).ok())?
    }

    fn read(bytes: &[u8], known_patterns: Option<&PatternCache>) -> Result<Self, PlanError> {
        const WHAT: &str = "the steps";
        let is_downgraded = bytes.first() == Some(&VERSION_OF_0_2);
        let reader = &mut Reader::new(bytes, if is_downgraded { VERSION_OF_0_2 } else { VERSION })?;
        reader.known_patterns = known_patterns;
        let sources = if is_downgraded {
            let plans = reader.list("the fields", limits::QUERY_STEP_FIELDS_MAX, |reader| reader.bytes("a field"))?;
            plans.into_iter().map(|plan| Plan::read(plan, known_patterns).map(Arc::new)).collect::<Result<_, _>>()?
        } else {
            read_sources(reader)?
        };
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
        let plan = Self::new(query)?;
        if is_downgraded { plan.downgraded().ok_or(PlanError::Contradiction) } else { Ok(plan) }
    }
}

fn put_sources(out: &mut Vec<u8>, sources: &[Arc<Plan>]) {
    let mut matchers = Vec::new();
    let mut by_text = BTreeMap::new();
    // Clones share their text, which may be too long to compare for each source.
    let mut by_address = BTreeMap::new();
    let mut plans = Vec::new();
    for source in sources {
        put_bytes(&mut plans, &Plan { matchers: Vec::new(), ..Plan::clone(source) }.encode());
        put_len(&mut plans, source.matchers.len());
        for matcher in &source.matchers {
            let address = (matcher.tag(), matcher.op(), matcher.value().as_ptr());
            let position = by_address.entry(address).or_insert_with(|| {
                *by_text.entry((matcher.tag(), matcher.op(), matcher.value())).or_insert_with(|| {
                    matchers.push(matcher.clone());
                    matchers.len() - 1
                })
            });
            put_len(&mut plans, *position);
        }
    }
    put_matchers(out, &matchers);
    put_len(out, sources.len());
    out.extend(plans);
}

fn read_sources(reader: &mut Reader<'_>) -> Result<Vec<Arc<Plan>>, PlanError> {
    const WHAT: &str = "the matchers";
    let matchers = reader.list(WHAT, limits::QUERY_STEP_SOURCES_MAX * MATCHERS_MAX, read_matcher)?;
    let matchers = matchers.into_iter().map(|parts| matcher_of(reader, parts)).collect::<Result<Vec<_>, _>>()?;
    let sources = reader.list("the fields", limits::QUERY_STEP_SOURCES_MAX, |reader| {
        let plan = reader.bytes("a field")?;
        let own = reader.list(WHAT, MATCHERS_MAX, |reader| {
            let position = reader.u32(WHAT)?;
            reader.check(matchers.get(position as usize).cloned(), WHAT)
        })?;
        Ok((plan, own))
    })?;
    let sources = sources.into_iter().map(|(plan, matchers)| match Plan::read(plan, reader.known_patterns)? {
        plan if plan.matchers.is_empty() => Ok(Arc::new(Plan { matchers, ..plan })),
        _ => Err(PlanError::Contradiction),
    });
    sources.collect()
}

fn put_names(out: &mut Vec<u8>, names: &[String]) {
    put_len(out, names.len());
    names.iter().for_each(|name| put_bytes(out, name.as_bytes()));
}
