//! The scenarios. Each is a workload, a choice of faults, and a model of the answers, on top of [`crate::cluster`].

pub(crate) mod backup; // backup, restore and recovery
pub(crate) mod changes; // the change feed and continuous queries
pub(crate) mod churn; // series that come and go
pub(crate) mod cold; // the cold tier
pub(crate) mod combined; // all features at once
pub(crate) mod metrics; // thinning and rules
pub(crate) mod mistakes; // an operator who copies, rolls back and removes the wrong things
pub(crate) mod random; // clusters of any shape, under random faults
pub(crate) mod regions; // bounded staleness, readers and sessions
pub(crate) mod resize; // changes of the number of shards
pub(crate) mod secured; // certificates and tokens
pub(crate) mod world; // hundreds of nodes in many regions

pub(crate) mod formation; // begins clusters
mod pods; // series and their model, for churn, resizing and changes
pub(crate) mod shape; // size and kinds of faults of a cluster, for `random` and stories
pub(crate) mod testbed; // time, random choices and clusters for the other scenarios
