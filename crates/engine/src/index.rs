//! The index of series: their keys by number, and their numbers by tag.

pub(crate) mod key_pages;
pub(crate) mod packed_key;
pub(crate) mod postings;
pub(crate) mod series_list;
