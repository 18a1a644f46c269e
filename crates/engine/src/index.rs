//! The index of series: their keys by number, and their numbers by tag.
//!
//! That a series *exists* is replicated state: a write creates it, and a drop or `forget` ends it. That it is *hot*,
//! in memory, or *cold*, only in files, is local and changes no answer. A write makes a series hot, and `eviction`
//! makes idle ones cold.

pub(crate) mod cold;
pub(crate) mod eviction;
pub(crate) mod forget;
pub(crate) mod hot;
pub(crate) mod key_pages;
pub(crate) mod packed_key;
pub(crate) mod postings;
pub(crate) mod scope;
pub(crate) mod series_list;
pub(crate) mod series_set;
pub(crate) mod warm_up;
