//! Tests of three nodes with three groups, through the public API alone: over turmoil with crashes and partitions, and
//! over TCP. Machines and the log have their own tests.

mod far; // groups whose replicas are far apart
mod formed; // groups whose first candidate is lost
mod ledger; // proposals and their outcomes
mod list; // the machine
mod node; // one node, as a process would start it
mod refused; // peers that do not belong to the cluster or the group
mod replaced; // replacing replicas
mod simulated; // crashes, partitions and handed-over leaders
mod snapshots; // replicas that are behind the purged log
mod spare; // followers that the majority does not need
mod staged; // invalid and damaged snapshots
mod tcp; // the same nodes over real TCP
