//! Carries the details of a read in metadata, where its reply has no field for them or is a refusal.

use prost::Message;
use tonic::metadata::{MetadataMap, MetadataValue};

const READ_KEY: &str = "meridian-read-bin";

/// Attaches a `ReadReport` to a reply, or `StaleReplicas` to a status.
pub fn attach(metadata: &mut MetadataMap, details: &impl Message) {
    metadata.insert_bin(READ_KEY, MetadataValue::from_bytes(&details.encode_to_vec()));
}

/// Returns the details of a read, unless they are missing or malformed.
pub fn attached<T: Message + Default>(metadata: &MetadataMap) -> Option<T> {
    T::decode(metadata.get_bin(READ_KEY)?.to_bytes().ok()?).ok()
}
