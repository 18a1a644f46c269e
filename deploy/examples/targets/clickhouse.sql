CREATE TABLE sensors (
    time DateTime64(9, 'UTC'),
    city String,
    value Nullable(Float64),
    quality Nullable(Int64)
)
ENGINE = ReplacingMergeTree
PARTITION BY toYYYYMM(time)
ORDER BY (city, time)
