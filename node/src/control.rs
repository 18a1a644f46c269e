//! Control loops: they bring replicas, voters and leaders to where the catalogue wants them.

pub(crate) mod fences; // dropped measurements and changed default policies, in the shards
pub(crate) mod leaders; // who should lead, and transfers
pub(crate) mod members; // members of the groups that this node leads
pub(crate) mod purge; // ends the grace periods of dropped databases
pub(crate) mod readers; // readers of the groups that this node leads
pub(crate) mod reclaim; // takes leadership back after a restart
pub(crate) mod reconcile; // keeps the node in step with the catalogue
pub(crate) mod reports; // what the planner knows of other nodes
pub(crate) mod resize; // drives resizes, and removes expired epochs
pub(crate) mod series; // databases at their limit of series
pub(crate) mod steer; // moves that the cluster makes by itself, and nodes that leave
pub(crate) mod voters; // who votes on the catalogue
