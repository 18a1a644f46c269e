//! Reads and writes rows as files: CSV, annotated CSV, JSON Lines and Parquet. Opens no file and knows no cluster: the
//! caller hands in the bytes.
