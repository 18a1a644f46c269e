CREATE TABLE sensor_writes (`time` TIMESTAMP_LTZ(9), city STRING, `value` DOUBLE) WITH (
    'connector' = 'kafka',
    'topic' = 'sensors',
    'properties.bootstrap.servers' = '127.0.0.1:9092',
    'scan.startup.mode' = 'earliest-offset',
    'format' = 'json',
    'json.timestamp-format.standard' = 'ISO-8601'
);

CREATE VIEW sensors AS
SELECT city, `time`, LAST_VALUE(`value`) AS `value` FROM sensor_writes GROUP BY city, `time`;

SELECT city, DATE_FORMAT(`time`, 'yyyy-MM-dd HH:00') AS `hour`, AVG(`value`) AS mean
FROM sensors GROUP BY city, DATE_FORMAT(`time`, 'yyyy-MM-dd HH:00');
