//! Flags for functions of series at steps in time.

use meridian_proto::v1;
use meridian_proto::v1::steps::Across as SentAcross;
use meridian_types::Duration;

use crate::failure::CliError;

/// A function of each series, in place of aggregates of all rows.
#[derive(Debug, clap::Args)]
pub(super) struct Steps {
    /// Function to compute for each series at steps in time; --agg then joins the series of a group
    #[arg(long, value_enum, requires = "every", requires = "start")]
    function: Option<Function>,
    /// Lookback period of each step; defaults to the step interval
    #[arg(long, value_name = "SPAN", requires = "function", value_parser = crate::positive_duration)]
    period: Option<Duration>,
    /// Time after each step for which predict_linear predicts the value
    #[arg(long, value_name = "SPAN", requires = "function", value_parser = crate::positive_duration)]
    ahead: Option<Duration>,
    #[command(flatten)]
    across: Across,
}

/// Aggregates of the results of a group that take a number, or give several rows.
#[derive(Debug, clap::Args)]
#[group(multiple = false, requires = "function", conflicts_with = "aggregates")]
struct Across {
    /// Series of each group to show at each step: those with the greatest values
    #[arg(long, value_name = "SERIES")]
    top: Option<u32>,
    /// Series of each group to show at each step: those with the least values
    #[arg(long, value_name = "SERIES")]
    bottom: Option<u32>,
    /// Show this quantile of each group's series, from 0 to 1
    #[arg(long, value_name = "SHARE")]
    quantile: Option<f64>,
    /// Show how many series of each group have each value
    #[arg(long)]
    count_values: bool,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
enum Function {
    Newest,
    Last,
    First,
    Count,
    Present,
    Sum,
    Mean,
    Min,
    Max,
    Stddev,
    Stdvar,
    Rate,
    Increase,
    Delta,
    Irate,
    Idelta,
    Changes,
    Resets,
    Deriv,
    PredictLinear,
}

impl Steps {
    /// Refuses `--ahead` for a function that does not use it.
    pub(super) fn check_ahead(&self) -> Result<(), CliError> {
        if self.ahead.is_some() && !matches!(self.function, Some(Function::PredictLinear)) {
            return Err(CliError::usage("--ahead is for --function predict_linear only", "leave it out"));
        }
        Ok(())
    }

    /// Returns what the router gets, if a function is asked for.
    pub(super) fn steps(&self) -> Option<v1::Steps> {
        let nanos = |span: Option<Duration>| span.map_or(0, Duration::nanos);
        let function = sent(self.function?).into();
        let across = self.across.sent();
        Some(v1::Steps { function, period: nanos(self.period), ahead: nanos(self.ahead), across })
    }
}

impl Across {
    fn sent(&self) -> Option<SentAcross> {
        let top = self.top.map(SentAcross::Top).or(self.bottom.map(SentAcross::Bottom));
        let quantile = self.quantile.map(SentAcross::Quantile);
        top.or(quantile).or(self.count_values.then_some(SentAcross::CountValues(true)))
    }
}

fn sent(function: Function) -> v1::SeriesFunction {
    match function {
        Function::Newest => v1::SeriesFunction::Newest,
        Function::Last => v1::SeriesFunction::Last,
        Function::First => v1::SeriesFunction::First,
        Function::Count => v1::SeriesFunction::Count,
        Function::Present => v1::SeriesFunction::Present,
        Function::Sum => v1::SeriesFunction::Sum,
        Function::Mean => v1::SeriesFunction::Mean,
        Function::Min => v1::SeriesFunction::Min,
        Function::Max => v1::SeriesFunction::Max,
        Function::Stddev => v1::SeriesFunction::Stddev,
        Function::Stdvar => v1::SeriesFunction::Stdvar,
        Function::Rate => v1::SeriesFunction::Rate,
        Function::Increase => v1::SeriesFunction::Increase,
        Function::Delta => v1::SeriesFunction::Delta,
        Function::Irate => v1::SeriesFunction::Irate,
        Function::Idelta => v1::SeriesFunction::Idelta,
        Function::Changes => v1::SeriesFunction::Changes,
        Function::Resets => v1::SeriesFunction::Resets,
        Function::Deriv => v1::SeriesFunction::Deriv,
        Function::PredictLinear => v1::SeriesFunction::PredictLinear,
    }
}
