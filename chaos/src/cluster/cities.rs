//! Cities, how far they are from each other, and placements over them.

use std::time::Duration;

use meridian_client::read_placement;
use meridian_env::Rng;
use meridian_proto::v1;
use serde::Deserialize;

fn table() -> Cities {
    let text = include_str!("../../../deploy/topologies/cities/cities.toml");
    toml::from_str(text).expect("the table of cities has the form that is read here")
}

#[derive(Debug, Deserialize)]
struct Cities {
    cities: Vec<String>,
    round_trips: Vec<Vec<u32>>,
}

/// A city, by its index in the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct City(usize);

impl City {
    /// Draws so many different cities.
    pub(crate) fn draw(rng: &Rng, count: u32) -> Vec<Self> {
        let mut all: Vec<Self> = (0..table().cities.len()).map(Self).collect();
        all.sort_by_cached_key(|_| rng.u64());
        all.truncate(count as usize);
        all
    }

    pub(crate) fn count() -> usize {
        table().cities.len()
    }

    /// Returns the city whose turn it is, if all take turns.
    pub(crate) fn in_turn(turn: usize) -> Self {
        Self(turn % Self::count())
    }

    /// The city of this name, if the table has it.
    pub(crate) fn named(name: &str) -> Option<Self> {
        table().cities.iter().position(|city| city == name).map(Self)
    }

    pub(crate) fn name(self) -> String {
        table().cities.swap_remove(self.0)
    }

    /// Returns the time that a message takes to another city; `None` within one city.
    pub(crate) fn way_to(self, other: Self) -> Option<Duration> {
        let (near, far) = (self.0.min(other.0), self.0.max(other.0));
        (near < far).then(|| Duration::from_millis(table().round_trips[far][near].into()) / 2)
    }
}

/// The placement of this name, if there is a file of it beside the table.
pub(crate) fn placement(name: &str) -> Option<v1::Placement> {
    let text = match name {
        "asia" => include_str!("../../../deploy/topologies/cities/asia.toml"),
        "europe" => include_str!("../../../deploy/topologies/cities/europe.toml"),
        "america" => include_str!("../../../deploy/topologies/cities/america.toml"),
        "world" => include_str!("../../../deploy/topologies/cities/world.toml"),
        "catalogue" => include_str!("../../../deploy/topologies/cities/catalogue.toml"),
        _ => return None,
    };
    Some(read_placement(text).expect("the file of a placement has the form that is read here"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ways_are_as_long_there_as_back() {
        let city = |name| City::named(name).expect(name);
        let way = |a, b| city(a).way_to(city(b));
        assert_eq!(way("seoul", "london"), Some(Duration::from_millis(120)));
        assert_eq!(way("california", "virginia"), way("virginia", "california"));
        assert_eq!((way("tokyo", "tokyo"), City::named("atlantis")), (None, None));
        let names = table().cities;
        let all = names.iter().map(|name| city(name));
        assert!(all.clone().all(|a| all.clone().all(|b| a == b || a.way_to(b) > Some(Duration::from_millis(5)))));
        assert_eq!(table().round_trips.len(), table().cities.len());
    }

    #[test]
    fn placements_are_over_these_cities() {
        for name in ["asia", "europe", "america", "world", "catalogue"] {
            let placement = placement(name).expect("there is a file");
            assert_eq!(placement.name, name);
            let regions: Vec<&String> = placement.voters.iter().map(|region| &region.region).collect();
            assert!(regions.iter().all(|region| City::named(region).is_some()), "{regions:?}");
            assert!(placement.lead.iter().all(|region| regions.contains(&region)), "{:?}", placement.lead);
        }
    }
}
