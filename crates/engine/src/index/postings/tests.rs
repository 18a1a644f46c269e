//! Tests of the index against testing each key by itself.

use meridian_query::MatchOp;
use proptest::prelude::*;

use super::*;

/// Series keys by number, and their index.
struct Indexed {
    keys: BTreeMap<u32, SeriesKey>,
    postings: Postings,
}

impl Indexed {
    fn new(seed: u64, keys: BTreeMap<u32, SeriesKey>) -> Self {
        let (mut postings, dictionary) = (Postings::new(MapHasher::seeded(seed)), Dictionary::default());
        for (number, key) in &keys {
            let (packed, _) = postings.insert((SeriesNumber(*number), key), &dictionary, &|n, tag| keys[&n.0].tag(tag));
            assert_eq!(SeriesKey::from_encoded_tags(packed_key::tags(&packed, &dictionary)), *key);
        }
        Self { keys, postings }
    }

    fn matching(&self, matchers: &[Matcher]) -> Vec<SeriesNumber> {
        self.postings.matching(matchers, &|n, tag| self.keys[&n.0].tag(tag))
    }

    fn takes_at_most(&self, looks: usize, matchers: &[Matcher]) -> bool {
        self.postings.takes_at_most(looks, matchers, &|n, tag| self.keys[&n.0].tag(tag))
    }

    /// Tests each key by itself.
    fn one_by_one(&self, matchers: &[Matcher]) -> Vec<SeriesNumber> {
        let matching = self.keys.iter().filter(|(_, key)| matchers.iter().all(|matcher| matcher.matches(key)));
        matching.map(|(number, _)| SeriesNumber(*number)).collect()
    }
}

fn matcher(tag: &str, op: MatchOp, value: &str) -> Matcher {
    Matcher::new(tag, op, value).expect("valid")
}

const TAGS: [&str; 4] = ["host", "region", "é", "z"];

/// Draws from few tags and values, so that series have some in common.
fn keys() -> impl Strategy<Value = BTreeMap<u32, SeriesKey>> {
    let text = prop_oneof![6 => "[ab]{1,2}", 2 => "[aéß世]{1,2}", 1 => "[a-c]{3}"];
    let tags = proptest::collection::btree_map(proptest::sample::select(&TAGS[..3]), text, 0..4);
    let key = tags.prop_map(|tags| {
        let mut tags: Vec<(&str, &str)> = tags.iter().map(|(tag, text)| (*tag, text.as_str())).collect();
        SeriesKey::from_tags(&mut tags).expect("valid")
    });
    // Some numbers are far apart, as those of series of several measurements are.
    let number = prop_oneof![0_u32..40, 65_520_u32..65_560, u32::MAX - 20..u32::MAX];
    proptest::collection::btree_map(number, key, 0..50)
}

fn matchers() -> impl Strategy<Value = Vec<Matcher>> {
    let text = prop_oneof![Just(String::new()), "[ab]{1,2}", "[aéß世]{1,2}"];
    let list = proptest::collection::vec(text.clone(), 1..4).prop_map(|texts| texts.join("|"));
    let pattern = proptest::sample::select(vec![".*", ".+", "a.", "[^a]*", "(?i)A|ß", "..", ".?世?", "x.*"]);
    let one = (proptest::sample::select(&TAGS[..]), proptest::sample::select(&MatchOp::ALL[..]), text, list, pattern)
        .prop_flat_map(|(tag, op, text, list, pattern)| {
            let value = match op {
                MatchOp::Eq | MatchOp::NotEq => Just(text).boxed(),
                MatchOp::Re | MatchOp::NotRe => prop_oneof![Just(list), Just(pattern.to_owned())].boxed(),
            };
            value.prop_map(move |value| matcher(tag, op, &value))
        });
    proptest::collection::vec(one, 0..4)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_024))]

    #[test]
    fn the_answer_is_that_of_each_key_by_itself(keys in keys(), asked in matchers(), seed: u64) {
        let indexed = Indexed::new(seed, keys);
        let matching = indexed.matching(&asked);
        prop_assert_eq!(&matching, &indexed.one_by_one(&asked));
        prop_assert!(matching.is_empty() || !indexed.takes_at_most(matching.len() - 1, &asked));
    }
}

#[test]
fn one_host_of_many_is_found_without_a_look_at_the_others() {
    let key = |number: u32| {
        let host = format!("host_{number}");
        SeriesKey::from_tags(&mut [("host", &host), ("os", ["a", "b"][number as usize % 2])]).expect("valid")
    };
    let indexed = Indexed::new(1, (0..1_000).map(|number| (number, key(number))).collect());
    let looked_at = std::cell::RefCell::new(Vec::new());
    let value_of = |number: SeriesNumber, tag: &str| {
        looked_at.borrow_mut().push(number);
        indexed.keys[&number.0].tag(tag)
    };
    let is_77 = || matcher("host", MatchOp::Eq, "host_77");
    for others in [vec![], vec![matcher("os", MatchOp::Re, "[bc]"), matcher("host", MatchOp::NotRe, "host_8.*")]] {
        let all: Vec<Matcher> = others.into_iter().chain([is_77()]).collect();
        assert_eq!(indexed.postings.matching(&all, &value_of), [SeriesNumber(77)]);
        assert!(looked_at.take().iter().all(|number| *number == SeriesNumber(77)));
    }
}

#[test]
fn what_a_look_costs_is_known_before() {
    let key = |number: u32| {
        let host = format!("host_{number}");
        SeriesKey::from_tags(&mut [("host", &host), ("os", ["a", "b"][number as usize % 2])]).expect("valid")
    };
    let indexed = Indexed::new(1, (0..100).map(|number| (number, key(number))).collect());
    for (matchers, looks) in [
        (vec![], 100),
        (vec![matcher("host", MatchOp::Eq, "host_7")], 2),
        (vec![matcher("host", MatchOp::Eq, "nowhere")], 1),
        (vec![matcher("host", MatchOp::Re, "host_7|host_8|nowhere")], 5),
        (vec![matcher("host", MatchOp::Eq, "host_7"), matcher("host", MatchOp::Re, ".*7")], 3),
        (vec![matcher("os", MatchOp::Re, "[a]")], 102),
        (vec![matcher("os", MatchOp::Eq, "a"), matcher("host", MatchOp::NotRe, ".*7")], 101),
        (vec![matcher("os", MatchOp::NotEq, "a")], 101),
    ] {
        assert!(indexed.takes_at_most(looks, &matchers), "{matchers:?}");
        assert!(!indexed.takes_at_most(looks - 1, &matchers), "{matchers:?}");
    }
}
