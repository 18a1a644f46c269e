//! Stores backups in a folder or in S3.
