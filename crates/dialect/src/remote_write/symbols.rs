//! Version 2 of remote write. The numbers of symbols differ from request to request, so the labels of each series are
//! written out as version 1 has them.

use meridian_types::metrics::NAME_TAG;

use super::{EXEMPLAR_BYTES_MAX, RemoteWriteVersion, histograms, metric_type, read_exemplar, read_sample};
use crate::labels;
use crate::protobuf::{WireError, WireValue, take_field, take_repeated, take_varint};
use crate::samples::{BatchBuilder, DecodeError, MetricMetadata, Rejection};

/// The strings of a request, and the state of the series that is being read.
#[derive(Default)]
struct SymbolReader<'a> {
    symbols: Vec<&'a [u8]>,
    /// Names and values of the series' labels, in turn.
    labels: Vec<&'a [u8]>,
    /// Entries of `labels` whose memory is reserved.
    labels_reserved: usize,
    lacks_symbol: bool,
}

pub(super) fn read_request(mut request: &[u8], batch: &mut BatchBuilder<'_>) -> Result<(), DecodeError> {
    let mut reader = SymbolReader::default();
    let mut rest = request;
    while let Some((number, value)) = take_field(&mut rest)? {
        match number {
            1 | 3 => return Err(DecodeError::OtherVersion(RemoteWriteVersion::V1.message_name())),
            4 => {
                batch.reserve(size_of::<&[u8]>())?;
                reader.symbols.push(value.bytes()?);
            }
            _ => {}
        }
    }
    while let Some(series) = take_repeated(&mut request, 5)? {
        reader.read_series(series, batch)?;
    }
    Ok(())
}

impl<'a> SymbolReader<'a> {
    fn read_series(&mut self, mut series: &[u8], batch: &mut BatchBuilder<'_>) -> Result<(), DecodeError> {
        self.labels.clear();
        self.lacks_symbol = false;
        let undescribed = MetricMetadata::<&[u8]> { name: b"", metric_type: metric_type(0), help: b"", unit: b"" };
        let mut metadata = undescribed;
        let mut rejected = Vec::new();
        while let Some((number, value)) = take_field(&mut series)? {
            match (number, value) {
                (1, WireValue::Bytes(mut packed)) => {
                    while !packed.is_empty() {
                        self.push_reference(take_varint(&mut packed)?, batch)?;
                    }
                }
                (1, _) => self.push_reference(value.varint()?, batch)?,
                (2, _) => batch.push_sample(read_sample(value.bytes()?)?)?,
                (3, _) => rejected.extend(histograms::read(value.bytes()?, batch)?),
                (4, _) => read_exemplar(value.bytes()?, batch, |texts, references| self.texts(references, texts))?,
                (5, _) => self.read_metadata(value.bytes()?, &mut metadata)?,
                _ => {}
            }
        }
        let (pairs, odd) = self.labels.as_chunks::<2>();
        let metric = pairs.iter().find(|[name, _]| *name == NAME_TAG.as_bytes()).map_or(&[][..], |[_, value]| value);
        rejected.into_iter().for_each(|reason| batch.reject(reason, metric, 1));
        if self.lacks_symbol || !odd.is_empty() {
            let samples = batch.discard_series();
            batch.reject(Rejection::Symbol, metric, samples);
            return Ok(());
        }
        if metadata != undescribed {
            let MetricMetadata { metric_type, help, unit, .. } = metadata;
            let [name, help, unit] = [family_name(metric, metric_type), help, unit].map(|text| batch.span_of(text));
            batch.push_metadata(MetricMetadata { name, metric_type, help, unit })?;
        }
        let bytes = pairs.iter().map(|[name, value]| name.len() + value.len() + labels::OVERHEAD_BYTES_MAX).sum();
        let labels =
            batch.build(bytes, |built| pairs.iter().for_each(|[name, value]| labels::put(name, value, built)))?;
        batch.end_series(labels)
    }

    #[inline]
    fn push_reference(&mut self, reference: u64, batch: &mut BatchBuilder<'_>) -> Result<(), DecodeError> {
        if self.labels.len() == self.labels_reserved {
            batch.reserve(size_of::<&[u8]>())?;
            self.labels_reserved += 1;
        }
        let symbol = self.symbol(reference);
        self.labels.push(symbol);
        Ok(())
    }

    fn read_metadata(&mut self, mut message: &[u8], metadata: &mut MetricMetadata<&'a [u8]>) -> Result<(), WireError> {
        while let Some((number, value)) = take_field(&mut message)? {
            match number {
                1 => metadata.metric_type = metric_type(value.varint()?),
                3 => metadata.help = self.symbol(value.varint()?),
                4 => metadata.unit = self.symbol(value.varint()?),
                _ => {}
            }
        }
        Ok(())
    }

    /// Appends the texts of the labels of an exemplar, if all are valid.
    fn texts(&self, references: WireValue<'_>, texts: &mut Vec<&'a str>) -> Option<()> {
        let mut push = |reference: u64| {
            let symbol = self.symbols.get(reference as usize).filter(|symbol| symbol.len() <= EXEMPLAR_BYTES_MAX)?;
            str::from_utf8(symbol).ok().map(|text| texts.push(text))
        };
        let WireValue::Bytes(mut packed) = references else { return push(references.varint().ok()?) };
        while !packed.is_empty() {
            push(take_varint(&mut packed).ok()?)?;
        }
        Some(())
    }

    fn symbol(&mut self, reference: u64) -> &'a [u8] {
        let symbol = self.symbols.get(reference as usize).copied();
        self.lacks_symbol |= symbol.is_none();
        symbol.unwrap_or_default()
    }
}

/// Returns the name under which version 1 describes the metric.
fn family_name<'a>(metric: &'a [u8], metric_type: &str) -> &'a [u8] {
    let suffixes: &[&str] = match metric_type {
        "histogram" => &["_bucket", "_sum", "_count"],
        "gaugehistogram" => &["_bucket", "_gsum", "_gcount"],
        "summary" => &["_sum", "_count"],
        _ => &[],
    };
    let family = suffixes.iter().find_map(|suffix| metric.strip_suffix(suffix.as_bytes()));
    family.filter(|family| !family.is_empty()).unwrap_or(metric)
}
