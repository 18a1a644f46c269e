//! Fuzzes the messages of a client of PostgreSQL, with the statements in them, and those of a worker.
#![no_main]

use meridian_sql_wire::postgres::{ClientMessage, Startup};
use meridian_sql_wire::{FromWorker, decode_message, split_statements, zone_name};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop((Startup::decode(bytes), decode_message::<FromWorker>(bytes)));
    let Some((kind, content)) = bytes.split_first() else { return };
    if let Ok(ClientMessage::Query(text) | ClientMessage::Parse { text, .. }) = ClientMessage::decode(*kind, content) {
        drop(zone_name(&text));
        for statement in split_statements(&text) {
            assert_eq!(split_statements(statement), [statement]);
        }
    }
});
