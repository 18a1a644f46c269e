//! Functions and operators that compute one row at a time, each with the signatures that it has in PostgreSQL. The
//! resolver chooses among these, and casts the arguments.

pub(crate) mod arrays; // slices and comparisons
pub(crate) mod casts; // from one type to another
pub(crate) mod kernel; // runs a routine over arrays
pub(crate) mod lists; // percentiles, modes and counters
pub(crate) mod modifiers; // lengths and precisions of types
mod numbers; // numeric, rounding and JSON
pub(crate) mod patterns; // regular expressions
mod statistics; // the last steps of sums, variances and correlations
mod times; // dates, times and intervals

use std::collections::BTreeMap;

use self::kernel::Kernel;
use crate::value_type::ValueType;

/// A name, signatures as `text, date -> date`, with `|` between them, and the code. `None` is DataFusion's function of
/// that name.
pub(crate) type Routine = (&'static str, &'static str, Option<Kernel>);

/// One signature of a routine.
#[derive(Debug)]
pub(crate) struct Overload {
    #[cfg(test)]
    pub(crate) signature: &'static str,
    pub(crate) parameters: Vec<ValueType>,
    pub(crate) result: ValueType,
    /// True if it returns an array of that type.
    pub(crate) is_list: bool,
    pub(crate) kernel: Option<Kernel>,
}

/// Returns the signatures of each name. Of two that fit alike, the earlier one is meant.
pub(crate) fn overloads() -> BTreeMap<&'static str, Vec<Overload>> {
    let named = |name: &str| ValueType::named(name.trim()).expect("a signature names types");
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (name, signatures, kernel) in [
        numbers::ROUTINES,
        statistics::ROUTINES,
        times::OPERATORS,
        times::FUNCTIONS,
        lists::ACCESSORS,
        patterns::ROUTINES,
    ]
    .into_iter()
    .flatten()
    {
        all.entry(*name).or_default().extend(signatures.split('|').map(|signature| {
            let (parameters, result) = signature.split_once("->").expect("a signature has a result");
            let (parameters, is_list) = (parameters.split(',').map(named).collect(), result.contains("[]"));
            Overload {
                #[cfg(test)]
                signature,
                parameters,
                result: named(&result.replace("[]", "")),
                is_list,
                kernel: *kernel,
            }
        }));
    }
    all
}
