//! Membership of this node: it forms or joins a cluster, and keeps the other nodes able to find it.

pub(crate) mod address; // checks of the addresses that a node advertises
pub(crate) mod bootstrap; // the first start: begin a cluster or join one
pub(crate) mod duplicate; // refuses a second process with the same directory
pub(crate) mod formation; // forms a new cluster, step by step
pub(crate) mod rediscovery; // finds the other nodes after all addresses changed
pub(crate) mod register; // keeps the node's record in the catalogue current
