//! Behaviour tests of the query languages as text: stored rows, questions and whole answers. Each question runs on one
//! shard and on several.

mod continuous; // rows that continuous queries write
mod extremes; // questions with extreme times and numbers
mod forgotten; // series and tags that are gone
mod golden; // answers that were checked once, and stay
mod influxql_costs; // memory, rows and requests of InfluxQL
mod influxql_ways; // random InfluxQL, whose answer must not depend on push-down
mod limits; // short questions that ask for very much
mod metrics; // metrics as measurements
mod outputs; // rows that Flux writes
mod prometheus_api; // lists, metadata and remote read
mod script; // questions and answers as text
mod ways; // random questions, whose answer must not depend on push-down
mod world; // stored rows in memory
