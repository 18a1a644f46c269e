//! Placements, as requests and answers have them.

use std::collections::{BTreeMap, BTreeSet};

use meridian_meta::{Apart, Catalogue, Command, PLACEMENT_CATALOGUE, PLACEMENT_DEFAULT, Rules, Voters};
use meridian_proto::v1;
use meridian_types::limits::{NODES_MAX, VOTERS_MAX};
use meridian_types::{Code, DATABASE_NAMES, Failure, database_name_is_valid};

use crate::join::address::check_region;

/// Returns the command that makes a placement, or changes its rules.
pub(super) fn command(placement: v1::Placement) -> Result<Command, Failure> {
    let bad = |message: String| Failure::new(Code::BadRequest, message);
    // What is too long is refused before it reaches the log, where every node would keep it.
    if !database_name_is_valid(&placement.name) {
        return Err(bad(format!("the name of a placement has {} bytes: use {DATABASE_NAMES}", placement.name.len())));
    }
    if placement.voters.len().max(placement.lead.len()) > NODES_MAX as usize {
        return Err(bad(format!("a placement of more than {NODES_MAX} regions: no cluster has as many nodes")));
    }
    placement.voters.iter().map(|region| &region.region).chain(&placement.lead).try_for_each(|r| check_region(r))?;
    let count = |count: u32| {
        u8::try_from(count).map_err(|_| bad(format!("{count} voters are over the limit of {VOTERS_MAX} for a shard")))
    };
    let mut regions = BTreeMap::new();
    for v1::RegionVoters { region, voters } in placement.voters {
        if let Some(again) = regions.insert(region.clone(), count(voters)?) {
            return Err(bad(format!("region {region:?} is named twice: it wants {again} and {voters} voters")));
        }
    }
    let apart = |apart: i32| match v1::Apart::try_from(apart) {
        Ok(v1::Apart::Zone) => Ok(Apart::Zone),
        Ok(v1::Apart::Provider) => Ok(Apart::Provider),
        _ => Err(bad("voters cannot be kept apart by something that this release does not know".into())),
    };
    let rules = Rules {
        voters: if regions.is_empty() { Voters::Anywhere(count(placement.anywhere)?) } else { Voters::In(regions) },
        lead: placement.lead,
        apart: placement.apart.into_iter().map(apart).collect::<Result<BTreeSet<_>, _>>()?,
    };
    let shards = Some(placement.shards).filter(|shards| *shards > 0);
    Ok(Command::ApplyPlacement { name: placement.name, shards, rules })
}

/// Returns all placements. That of the catalogue is only there if it has rules.
pub(super) fn list(catalogue: &Catalogue) -> Vec<v1::Placement> {
    let sent = |name: &str| {
        let Rules { voters, lead, apart } = catalogue.rules(name);
        let (regions, anywhere) = match voters {
            Voters::Anywhere(copies) => (BTreeMap::new(), copies),
            Voters::In(regions) => (regions, 0),
        };
        let part = |part: Apart| match part {
            Apart::Zone => v1::Apart::Zone.into(),
            Apart::Provider => v1::Apart::Provider.into(),
        };
        v1::Placement {
            name: name.to_owned(),
            shards: catalogue.shards_of(name).len() as u32,
            voters: regions.into_iter().map(|(region, n)| v1::RegionVoters { region, voters: n.into() }).collect(),
            anywhere: anywhere.into(),
            lead,
            apart: apart.into_iter().map(part).collect(),
        }
    };
    let names = catalogue.placements().keys().map(String::as_str);
    names.chain(catalogue.has_rules(PLACEMENT_CATALOGUE).then_some(PLACEMENT_CATALOGUE)).map(sent).collect()
}

/// Returns the name of a placement as it is sent: empty for the default one, as programs of 0.1 expect it.
pub(super) fn name(placement: &str) -> String {
    if placement == PLACEMENT_DEFAULT { String::new() } else { placement.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_no_cluster_can_have_is_refused_before_it_reaches_the_log() {
        let region = |region: &str, voters| v1::RegionVoters { region: region.into(), voters };
        let asia =
            || v1::Placement { name: "asia".into(), voters: vec![region("seoul", 1)], ..v1::Placement::default() };
        let says = |placement| command(placement).map_err(|failure| failure.message);
        assert!(matches!(says(asia()), Ok(Command::ApplyPlacement { shards: None, .. })));
        let long = "x".repeat(1 << 20);
        for (placement, why) in [
            (v1::Placement { name: long.clone(), ..asia() }, "has 1048576 bytes"),
            (v1::Placement { voters: vec![region(&long, 1)], ..asia() }, "a region of 1048576 bytes"),
            (v1::Placement { lead: vec![long.clone()], ..asia() }, "a region of 1048576 bytes"),
            (v1::Placement { lead: vec!["a".into(); 513], ..asia() }, "more than 512 regions"),
            (v1::Placement { voters: vec![region("a", 1), region("a", 2)], ..asia() }, "is named twice"),
            (v1::Placement { voters: vec![region("a", 256)], ..asia() }, "256 voters are over the limit of 15"),
            (v1::Placement { apart: vec![7], ..asia() }, "does not know"),
        ] {
            let said = says(placement).expect_err(why);
            assert!(said.contains(why) && said.len() < 500, "{why}: {said}");
        }
    }
}
