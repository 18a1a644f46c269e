CREATE RETENTION POLICY year ON plant DURATION 52w REPLICATION 3;
CREATE CONTINUOUS QUERY hourly ON plant BEGIN
  SELECT mean(value) AS value INTO year.sensors FROM sensors WHERE anomaly = false GROUP BY time(1h), *
END
