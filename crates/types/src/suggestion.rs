//! Finds the name that somebody has probably meant to type.

/// Longer names are not compared, because that takes time in proportion to both lengths.
const NAME_BYTES_MAX: usize = 128;
/// Most known names that are compared.
const CANDIDATES_MAX: usize = 20_000;

/// Returns the known name that differs least from `typed`, if that is only by case and a typo or two.
pub fn closest_name<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let lower = (typed.len() <= NAME_BYTES_MAX).then(|| typed.to_lowercase())?;
    let edits_max = (lower.chars().count() / 3).min(2);
    let known = known.into_iter().take(CANDIDATES_MAX);
    let similar = known.filter(|name| *name != typed && name.len().abs_diff(typed.len()) <= 4 * edits_max);
    let (edits, name) = similar.map(|name| (strsim::osa_distance(&lower, &name.to_lowercase()), name)).min()?;
    (edits <= edits_max).then_some(name)
}

/// Returns the end of a message that suggests the [`closest_name`], or nothing.
pub fn did_you_mean<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    closest_name(typed, known).map(|name| format!("; did you mean {name:?}?")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_name_is_suggested() {
        let known = ["weather", "whether", "cpu", "io", "température"];
        for (typed, meant) in [("waether", "weather"), ("CPU", "cpu"), ("cup", "cpu"), ("temperature", "température")]
        {
            assert_eq!(closest_name(typed, known), Some(meant));
        }
        for typed in ["", "id", "cpu", "mem", "water level"] {
            assert_eq!(closest_name(typed, known), None, "{typed}");
        }
        assert_eq!(did_you_mean("wether", known), "; did you mean \"weather\"?");
    }
}
