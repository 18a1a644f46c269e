//! Slices and comparisons of arrays, in which NULL is an unknown value and no place counts from the end.

use std::cmp::Ordering;

use datafusion::arrow::array::{Array, ArrayRef, DynComparator, make_comparator};
use datafusion::arrow::compute::SortOptions;
use datafusion::common::Result;

use super::casts::convert;
use super::kernel::{Arguments, Datum};
use crate::equality::keys_of;
use crate::output::cell::Cell;

/// The items of the first two arguments, which are arrays of one type.
struct ItemPairs {
    left: ArrayRef,
    right: ArrayRef,
    /// Takes a place in each. NULL equals NULL, and comes last.
    compare: DynComparator,
}

impl ItemPairs {
    fn of(all: &Arguments<'_>) -> Result<Self> {
        let (left, right) = (keys_of(&all.list(0), &all.call.calendar)?, keys_of(&all.list(1), &all.call.calendar)?);
        let compare = make_comparator(&left, &right, SortOptions { descending: false, nulls_first: false })?;
        Ok(Self { left, right, compare })
    }

    /// True if the left array has this item of the right one.
    fn has(&self, item: usize) -> bool {
        self.right.is_valid(item) && (0..self.left.len()).any(|own| (self.compare)(own, item).is_eq())
    }
}

/// Takes an array, and its first and last place.
pub(crate) fn slice(all: &Arguments<'_>) -> Result<Datum> {
    let items = all.list(0);
    let [start, end] = [all.int(1).saturating_sub(1), all.int(2)].map(|place| place.clamp(0, items.len() as i64));
    let part = Cell::List(items.slice(start as usize, (end - start).max(0) as usize));
    convert(&part, all.data_type(0), &all.call.result, &all.call.calendar)
}

/// Takes two arrays and an operator: a comparison, `@>` or `&&`.
pub(crate) fn compare(all: &Arguments<'_>) -> Result<Datum> {
    let pairs = ItemPairs::of(all)?;
    let (left, right) = (pairs.left.len(), pairs.right.len());
    Ok(Datum::Bool(match all.text(2) {
        "@>" => (0..right).all(|item| pairs.has(item)),
        "&&" => (0..right).any(|item| pairs.has(item)),
        operator => {
            let first = (0..left.min(right)).map(|item| (pairs.compare)(item, item)).find(|order| order.is_ne());
            holds(operator, first.unwrap_or(left.cmp(&right)))
        }
    }))
}

/// Takes a value, an array, a comparison, and true for `ANY` or false for `ALL`. The value is in an array of its own,
/// since even NULL has a result if there is nothing to compare it with.
pub(crate) fn compare_with_each(all: &Arguments<'_>) -> Result<Datum> {
    let (pairs, is_any) = (ItemPairs::of(all)?, matches!(all.cell(3), Cell::Bool(true)));
    let mut result = Datum::Bool(!is_any);
    for item in 0..pairs.right.len() {
        if pairs.left.is_null(0) || pairs.right.is_null(item) {
            result = Datum::Null;
        } else if holds(all.text(2), (pairs.compare)(0, item)) == is_any {
            return Ok(Datum::Bool(is_any));
        }
    }
    Ok(result)
}

/// Takes an array, and a value in an array of its own. Gives each item that equals the value its bytes, since
/// DataFusion's searches tell `1.0` from `1.00`.
pub(crate) fn spell_alike(all: &Arguments<'_>) -> Result<Datum> {
    let pairs = ItemPairs::of(all)?;
    let [own, sought] =
        [0, 1].map(|place| convert(&all.cell(place), &all.call.result, &all.call.result, &all.call.calendar));
    let (Datum::List(mut items), Datum::List(sought)) = (own?, sought?) else { return Ok(Datum::Null) };
    for (_, item) in items.iter_mut().enumerate().filter(|(place, _)| (pairs.compare)(*place, 0).is_eq()) {
        item.clone_from(&sought[0]);
    }
    Ok(Datum::List(items))
}

fn holds(operator: &str, order: Ordering) -> bool {
    match operator {
        "=" => order.is_eq(),
        "<" => order.is_lt(),
        "<=" => order.is_le(),
        ">" => order.is_gt(),
        ">=" => order.is_ge(),
        _ => order.is_ne(),
    }
}
