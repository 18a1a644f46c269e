//! Nodes as operators name them on the command line: by id, host name or address.

use std::fmt;
use std::str::FromStr;

use meridian_client::health::list;
use meridian_types::{Code, Failure, NodeId};

use crate::cluster::ask_status;
use crate::cluster::status::Status;
use crate::failure::CliError;
use crate::server::Server;
use crate::{address, shard};

/// A node as it was typed. A text that reads as an id is one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum NodeName {
    Id(NodeId),
    /// The advertised `HOST:PORT`, its host, or the first label of that.
    Host(String),
}

impl FromStr for NodeName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(id) = shard::id(text, 'n') {
            return Ok(Self::Id(NodeId(id)));
        }
        if text.strip_prefix(['n', 's']).unwrap_or(text).bytes().all(|byte| byte.is_ascii_digit()) {
            return Err("write n2, a host name or HOST:PORT; see `meridian cluster nodes`");
        }
        Ok(Self::Host(text.to_owned()))
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Host(host) => f.write_str(host),
        }
    }
}

impl NodeName {
    /// True if this names the node with this id and gRPC address.
    pub(crate) fn matches(&self, id: &str, address: &str) -> bool {
        let Self::Host(name) = self else { return self.to_string() == id };
        let host = address::host(address);
        let label = host.split_once('.').map_or(host, |(label, _)| label);
        [address, host, label].iter().any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Returns the id of the one node that is meant. An id is passed on unchecked, since it may be of a removed node.
    pub(crate) fn resolve(&self, status: &Status) -> Result<NodeId, CliError> {
        if let Self::Id(id) = self {
            return Ok(*id);
        }
        let nodes = status.node_states().map(|(node, _)| (NodeId(node.id), &node.data_address));
        let found: Vec<NodeId> =
            nodes.filter(|(id, address)| self.matches(&id.to_string(), address)).map(|(id, _)| id).collect();
        let failure = match found[..] {
            [id] => return Ok(id),
            [] => Failure::new(Code::NoGroup, format!("no node has the address {self}")),
            _ => Failure::new(Code::BadRequest, format!("{} are at {self}: name one by its id", list(found, "and"))),
        };
        Err(CliError::with_help(failure, "see `meridian cluster nodes`"))
    }

    /// Like [`Self::resolve`], and asks for the status if it needs one.
    pub(crate) async fn look_up(&self, server: &Server) -> Result<NodeId, CliError> {
        match self {
            Self::Id(id) => Ok(*id),
            Self::Host(_) => self.resolve(&ask_status(server).await?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::cluster;

    #[test]
    fn a_name_means_exactly_one_node() {
        let mut reply = cluster();
        for (state, address) in reply.nodes.iter_mut().zip(["db-1.eu:7172", "db-2.eu:7172", "db-2.us:7172"]) {
            state.node.as_mut().unwrap().data_address = address.into();
        }
        let status = Status::from(reply);
        for (text, expected) in [
            ("n12", "n12"),
            ("2", "n2"),
            ("DB-1", "n1"),
            ("db-2.us", "n3"),
            ("10.0.0.4:7172", "n4"),
            ("db-2", "n2 and n3 are at db-2: name one by its id"),
            ("db", "no node has the address db"),
        ] {
            let found = text.parse::<NodeName>().unwrap().resolve(&status);
            assert_eq!(found.map_or_else(|error| error.to_string(), |id| id.to_string()), expected);
        }
    }
}
