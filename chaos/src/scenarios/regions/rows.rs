//! Rows and queries. Each name and value of a row is a marker such as `host_3`, which can be found in an answer of any
//! format. Pure.

use std::collections::BTreeSet;
use std::fmt;

use meridian_proto::v1;

pub(super) const DATABASE: &str = "sensors";
pub(super) const MEASUREMENT: &str = "cpu";

/// The part of a row that a marker is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum MarkerKind {
    /// Value of the field `v`, which every row has.
    Row,
    /// Value of the row's other field.
    Cell,
    /// Name of that field.
    Field,
    /// Value of the tag `host`.
    Host,
    /// Name of the row's other tag.
    Tag,
}

impl MarkerKind {
    const ALL: [Self; 5] = [Self::Row, Self::Cell, Self::Field, Self::Host, Self::Tag];

    fn prefix(self) -> &'static str {
        match self {
            Self::Row => "row_",
            Self::Cell => "cell_",
            Self::Field => "field_",
            Self::Host => "host_",
            Self::Tag => "tag_",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Marker(pub(super) MarkerKind, pub(super) u64);

impl Marker {
    /// Returns the markers of these kinds in a text.
    pub(super) fn find_all(text: &str, kinds: &[MarkerKind]) -> BTreeSet<Self> {
        let mut found = BTreeSet::new();
        for kind in kinds {
            let numbers = text.split(kind.prefix()).skip(1).filter_map(leading_number);
            found.extend(numbers.map(|number| Self(*kind, number)));
        }
        found
    }
}

fn leading_number(text: &str) -> Option<u64> {
    text[..text.bytes().take_while(u8::is_ascii_digit).count()].parse().ok()
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.0.prefix(), self.1)
    }
}

/// A row with a number and a time of its own. Series, tags and fields keep appearing as the numbers rise.
#[derive(Clone, Copy, Debug)]
pub(super) struct MarkedRow {
    pub(super) number: u64,
    pub(super) time: i64,
}

impl MarkedRow {
    /// True if the row may be deleted. It then has only one marker, which no other row shares.
    pub(super) fn is_deletable(self) -> bool {
        self.number % 7 == 6
    }

    pub(super) fn markers(self) -> BTreeSet<Marker> {
        Marker::find_all(&self.line(), &MarkerKind::ALL)
    }

    pub(super) fn line(self) -> String {
        let tags: String = self.tags().iter().map(|(key, value)| format!(",{key}={value}")).collect();
        let fields = Vec::from_iter(self.fields().iter().map(|(name, value)| format!("{name}=\"{value}\"")));
        format!("{MEASUREMENT}{tags} {} {}\n", fields.join(","), self.time)
    }

    pub(super) fn to_proto(self) -> v1::Row {
        let fields = self.fields().into_iter();
        v1::Row {
            measurement: MEASUREMENT.into(),
            tags: self.tags().into_iter().map(|(key, value)| v1::Tag { key, value }).collect(),
            time: Some(self.time),
            fields: fields.map(|(name, text)| v1::Field { name, value: Some(v1::field::Value::Text(text)) }).collect(),
        }
    }

    fn tags(self) -> Vec<(String, String)> {
        if self.is_deletable() {
            return vec![("host".into(), "deletable".into())];
        }
        let host = Marker(MarkerKind::Host, self.number / 16 * 2 + self.number % 2);
        vec![("host".into(), host.to_string()), (Marker(MarkerKind::Tag, self.number / 16).to_string(), "x".into())]
    }

    fn fields(self) -> Vec<(String, String)> {
        let mut fields = vec![("v".into(), Marker(MarkerKind::Row, self.number).to_string())];
        if !self.is_deletable() {
            let name = Marker(MarkerKind::Field, self.number / 13);
            fields.push((name.to_string(), Marker(MarkerKind::Cell, self.number).to_string()));
        }
        fields
    }
}

/// A query of the whole measurement.
#[derive(Clone, Copy, Debug)]
pub(super) enum MarkerQuery {
    /// A text, and the kinds of markers of which its answer has all.
    Influxql(&'static str, &'static [MarkerKind]),
    Flux,
    /// `Data/Query` with a named field, which needs no check of the catalogue.
    SelectField,
    SelectAll,
    Schema,
    Count,
}

impl MarkerQuery {
    pub(super) const ROWS: Self = Self::Influxql("SELECT v FROM cpu", &[MarkerKind::Row]);
    pub(super) const ALL: [Self; 11] = [
        Self::ROWS,
        Self::Influxql("SELECT * FROM cpu", &[MarkerKind::Row, MarkerKind::Cell]),
        Self::Influxql("SHOW SERIES", &[MarkerKind::Host, MarkerKind::Tag]),
        Self::Influxql("SHOW TAG VALUES WITH KEY = host", &[MarkerKind::Host]),
        Self::Influxql("SHOW TAG KEYS", &[MarkerKind::Tag]),
        Self::Influxql("SHOW FIELD KEYS", &[MarkerKind::Field]),
        Self::Flux,
        Self::SelectField,
        Self::SelectAll,
        Self::Schema,
        Self::Count,
    ];
    pub(super) const FLUX_TEXT: &str = r#"from(bucket: "sensors")
        |> range(start: 2020-01-01T00:00:00Z, stop: 2030-01-01T00:00:00Z)
        |> filter(fn: (r) => r._field == "v")"#;

    /// Returns the kinds of markers of which an answer has all.
    pub(super) fn shows(self) -> &'static [MarkerKind] {
        match self {
            Self::Influxql(_, kinds) => kinds,
            Self::Flux | Self::SelectField | Self::Count => &[MarkerKind::Row],
            Self::SelectAll => &[MarkerKind::Row, MarkerKind::Cell, MarkerKind::Host],
            Self::Schema => &[MarkerKind::Field, MarkerKind::Tag],
        }
    }
}
