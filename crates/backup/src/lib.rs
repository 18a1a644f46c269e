//! Backup, restore and recovery of a cluster.
