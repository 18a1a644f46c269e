-- One statement a line. Each gets PostgreSQL's names, types and text of the rows, or its SQLSTATE. A comment at the end
-- of a line names the error that Meridian gives instead. `a (time, k, x)` and `b (time, y, k)` have rows.

-- types
SELECT '2026-01-01 00:00:00.6'::pg_catalog.timestamptz(0), '2026-01-01 00:00:00.6'::"timestamp"(0), '2026-01-01 00:00:00.55'::pg_catalog."timestamp"(1)
SELECT 1.55::pg_catalog.numeric(3, 1), 1.5::"numeric"(2), '{1.55}'::pg_catalog.numeric(3, 1)[], 'abc'::"varchar"(2)::text, 'abc'::pg_catalog.bpchar(2)::text
SELECT '01:02:03.6'::time(0), '01:02:03.45'::pg_catalog.time(1), time(0) '23:59:59.4', timestamp(0) '2026-01-01 00:00:00.5'
SELECT '1999-01-01 00:00:00.5'::timestamp(0), '1960-01-01 00:00:00.5'::timestamp(0), '2026-01-01 00:00:00.1234567'::timestamptz(6)
SELECT 1::pg_catalog.float4, '2026-01-01'::pg_catalog.date, '1 day'::pg_catalog.interval, 2.5::pg_catalog.int2, '[1]'::pg_catalog.json
SELECT ('{abc}'::varchar(2) ARRAY)::text, time::pg_catalog.timestamptz(0) FROM a ORDER BY a.time
SELECT 65::"char"::text, 0::"char"::text, '65'::"char"::text, 66::pg_catalog.char::text, '5'::"char"::int, (ARRAY[65, NULL]::"char"[])::text
SELECT (k + 64)::int::"char"::text FROM a ORDER BY time
SELECT 'é'::"char" -- 0A000
SELECT 'a'::char(3) -- 0A000
SELECT length('a '::bpchar) -- 0A000
SELECT '{"bb": 1, "a": [1e2,1.50, "\u00e9\n"], "c":null, "a": {"z":true}}'::jsonb::text, ' [1e2,1.50, "\u00e9\n"] '::jsonb::text, '{"k":1.0e1}'::jsonb ->> 'k'
SELECT '\x61ff'::bytea, 'a'::bytea, to_hex(-1), to_hex(-1::int8), overlay('abc' placing 'X' from 2)
SELECT '1e999'::float8
SELECT '1e-60'::real
SELECT current_timestamp(0) = now()::timestamptz(0), localtimestamp(1) = localtimestamp::timestamp(1)

-- signs
SELECT + SUM(DISTINCT - k) / + COUNT(*), + avg(k), + + 1, - + - 2.5, + max(x) FROM a
SELECT + k, + (k * 1.5), + '1' FROM a ORDER BY + 1, time DESC
SELECT + true

-- floats
SELECT 1 / 0.0::float8
SELECT 0::float8 / 0
SELECT x / (k - k) FROM a
SELECT 1::real / 0::real
SELECT 1e308::float8 * 10
SELECT x * 1e308 + 1e308 FROM a
SELECT -1e308::float8 - 1e308
SELECT 3e38::real + 3e38::real
SELECT exp(1000::float8)
SELECT power(10::float8, 400)
SELECT power(0::float8, -1)
SELECT power(-8::float8, 0.5)
SELECT sqrt(-x) FROM a
SELECT ln(x - x) FROM a
SELECT log(-1::float8)
SELECT acos(2)
SELECT sin('inf'::float8)
SELECT sum(v) FROM (VALUES (1e308::float8), (1e308)) t (v)
SELECT 'inf'::float8 + 1, 'inf'::float8 - 'inf', 'nan'::float8 / 0, 1 / 'inf'::float8, exp('inf'::float8), ln('inf'::float8), atanh(1), NULL::float8 / 0
SELECT CASE WHEN x <> 0.5 THEN 1 / (x - 0.5) END, x / nullif(k - k, 0), 'inf'::float8 * 0 > x FROM a ORDER BY time
SELECT sum(v), var_pop(v), stddev(v), var_samp(v) FILTER (WHERE v > 1) FROM (VALUES ('inf'::float8), (1)) t (v)
SELECT corr(v, v) <= 1, corr(v, -v) >= -1, regr_r2(v, v) <= 1, acos(corr(v, v)) < 0.001 FROM (VALUES (0.1::float8), (0.2), (0.7)) t (v)
SELECT corr(v, 1), corr(1, v), regr_r2(1, v), regr_r2(v, 1), regr_slope(v, 1), regr_slope(1, v) FROM (VALUES (0.5::float8), (2), (7)) t (v)

-- numeric
SELECT power(3::numeric, 40), 2.0 ^ 200, 0.5 ^ 17, 2.0 ^ -3, (-2.0) ^ 65, 1.000001 ^ 1000000, 0.0 ^ 0, 0.0 ^ 2.5, 10.0 ^ -20, 100 ^ 0.5
SELECT sqrt(2.0), sqrt(1e40), sqrt(152415787532388367501905199875019052100), sqrt(0.0), sqrt(1e-30)
SELECT exp(1.0), exp(100.0), exp(-100.0), exp(0.0), ln(1.0), ln(1.0000000001), ln(1e300), log(1000.0), log(2.0, 1024), log10(2.0)
SELECT sqrt('inf'::numeric), exp('-inf'::numeric), ln('nan'::numeric), 'inf'::numeric ^ 2
SELECT sqrt(-1.0)
SELECT ln(0.0)
SELECT log(1.0, 2)
SELECT 0.0 ^ -1
SELECT (-8.0) ^ 0.5
SELECT variance(k), var_pop(k), stddev(k), stddev_pop(k), stddev(k * 0.1), variance(k::numeric), stddev(k::int), var_pop(DISTINCT k) FROM a
SELECT variance(v), stddev(v::numeric), var_pop(v * 0), var_samp(v) FILTER (WHERE v % 2 = 0) FROM (VALUES (4611686018427387904), (4611686018427387905)) t (v)
SELECT stddev(k) OVER w, variance(k * 1.5) OVER w FROM a WINDOW w AS (ORDER BY time ROWS 1 PRECEDING) ORDER BY time
SELECT stddev(v) FROM (VALUES (4611686018427387904), (4611686018427387905)) t (v) -- 0A000

-- arrays
SELECT v[-1], v[0], v[1], v[3], v[4], v[NULL], v[1.5], v[k], v[-k] FROM a, (VALUES (ARRAY[1, 2, 3])) t (v) ORDER BY time
SELECT v[-1:2], v[0:0], v[2:-1], v[3:2], v[2:], v[:2], v[:], v[2:9], v[NULL:2], v[k:k + 1] FROM a, (VALUES (ARRAY[1, NULL, 3])) t (v) ORDER BY time
SELECT (array_agg(k ORDER BY time))[-1], (array_agg(x ORDER BY time))[2], (array_agg(time ORDER BY time))[2:3] FROM a
SELECT NOT (3 = ANY(v)), 1 = ANY(v), 3 <> ALL(v), 1 <> ALL(v), 0 > ANY(v), 0 < ALL(v), 1 <> ANY(v), 1 = ALL(v), NULL = ANY(v) FROM (VALUES (1, ARRAY[1, NULL]), (2, '{}'), (3, NULL), (4, '{1,2}')) t (n, v) ORDER BY n
SELECT k > ANY('{1,NULL}'), k <= ALL(ARRAY[2.5, 3]), k < ANY('{}'), x = ANY(ARRAY[k, NULL] || ARRAY[k]), k = ANY(NULL::int[]) FROM a ORDER BY time
SELECT 1.0 = ANY(v), interval '1 day' = ANY(w), 'b' > ANY(string_to_array('a,c', ',')) FROM (VALUES (ARRAY[1.00], ARRAY[interval '24 hours'])) t (v, w)
SELECT time FROM a WHERE NOT (k = ANY((SELECT array_agg(k) FROM b)::int8[])) ORDER BY 1
SELECT v @> v, v @> '{1}', v <@ '{1,2}', v @> '{}', v && v, v && '{NULL}', v = v, v < '{1,2}', v >= '{1}', v <> '{1,NULL}' FROM (VALUES (1, ARRAY[1, NULL]), (2, '{}'), (3, NULL), (4, '{1,2}')) t (n, v) ORDER BY n
SELECT array_lower(v, 1), array_upper(v, 1), array_length(v, 1), cardinality(v), v || 5, 5 || v, v || v, array_position(v, NULL) FROM (VALUES (1, ARRAY[1, NULL]), (2, '{}'), (3, NULL)) t (n, v) ORDER BY n
SELECT ARRAY(SELECT k FROM a WHERE k > 99), ARRAY(SELECT k FROM a ORDER BY time DESC)
SELECT ARRAY[ARRAY[1, 2], ARRAY[3, 4]] -- 0A000
SELECT ARRAY[['a'], ['b']]::text[] -- 0A000
SELECT array_position(v, 1.00), array_positions(v, 1), array_remove(v, 1.00), array_replace(v, 1, 7.5), array_position(v, NULL) FROM (VALUES (ARRAY[2, 1.0, NULL, 1.000])) t (v)
SELECT * FROM unnest(ARRAY[1, 2])
SELECT array_agg(ARRAY[k]) FROM a -- 0A000
SELECT array_dims(v), array_ndims(v), v || '{2,3}', array_to_string(v::bool[], ',') FROM (VALUES (1, ARRAY[1, 0]), (2, '{}')) t (n, v) ORDER BY n

-- rows
SELECT (k, y) = (k, y), (k, y) <> (2, 30), (y, k) < (20, 1), (y, k) >= (20, 1), (k, y, 1) <= ROW(2, 10, 1) FROM b ORDER BY time
SELECT (k, y) IN ((1, 30), (2, NULL)), (k, y) NOT IN ((9, 20)), (k, y) IS NULL, (k, y) IS NOT NULL, (k, NULL) IS NULL FROM b ORDER BY time
SELECT k FROM a WHERE (time, k) > ('2026-01-02', 1) ORDER BY time

-- patterns
SELECT substring('pump10' from 'pump1|pump10'), regexp_replace('pump10', 'pump1|pump10', 'X'), regexp_match('abcd', '(a|ab)(c|bcd)(d*)')
SELECT regexp_replace('abc', 'b*', 'X', 'g'), regexp_replace('äb', '', '-', 'g'), regexp_count('abab', 'a|ab|b'), regexp_count('abc', 'b*', 2)
SELECT regexp_match('abc01234xyz', '(.*?)(\d+)(.*)'), regexp_match('abc01234xyz', '(?:(.*?)(\d+)(.*)){1,1}'), substring('XY1234Z' from 'Y*?([0-9]{1,3})')
SELECT regexp_instr('äpump10', 'pump1|pump10', 1, 1, 1), regexp_instr('aXbx', '(.)x', 1, 2, 0, 'i', 1), regexp_like(E'a\nb', 'A.b', 'i')
SELECT 'a b' ~ 'a\y', 'ab' ~ '\mb', 'a<' ~ 'a\<', '&' ~ '[a&&b]', '[' ~ '[[a]', '-' ~ '[a-]', ']' ~ '[]]', 'a{' ~ 'a{', 'A' ~ '(?i)a', 'a' ~ 'a\Z', '1' ~ '[[:digit:]]'
SELECT 'a b' ~ p, substring('a b' from '\mb') FROM (VALUES ('a\M'), ('\Ya')) t (p)
SELECT regexp_match(E'a\nb', '[^x]+', 'n'), regexp_match('a b', 'a [ ] b # all', 'x')
SELECT 'abc' SIMILAR TO 'a%', 'abc' SIMILAR TO 'a', 'abc' SIMILAR TO '(a|x)_c', 'a.c' SIMILAR TO 'a.c', 'abc' SIMILAR TO 'a.c'
SELECT 'a b' ~ 'a\b' -- 0A000
SELECT 'aa' ~ '(a)\1' -- 0A000
SELECT substring('ab' from 'a(?=b)') -- 0A000
SELECT substring('ab' from '(')

-- subqueries
SELECT (SELECT max(a.x)) FROM a -- 0A000
SELECT (SELECT count(k) FROM (VALUES (1)) v (n)) FROM a -- 0A000
SELECT (SELECT count(*) FILTER (WHERE a.k > 1) FROM b LIMIT 1) FROM a -- 0A000
SELECT k FROM a GROUP BY k HAVING EXISTS (SELECT 1 FROM b WHERE b.y > sum(a.x)) ORDER BY 1 -- 0A000
SELECT (SELECT max(a.x + b.y) FROM b), (SELECT a.x FROM b WHERE b.k = a.k LIMIT 1) FROM a ORDER BY time

-- joins
SELECT * FROM b NATURAL JOIN a ORDER BY 1
SELECT * FROM a NATURAL FULL JOIN b ORDER BY 1, 2
SELECT a.k, b.* FROM a NATURAL RIGHT JOIN (SELECT y, k FROM b) b ORDER BY y, x
SELECT * FROM public.a NATURAL JOIN public.b
SELECT a.* FROM public.a ORDER BY time
SELECT * FROM (SELECT x FROM a) l NATURAL LEFT JOIN (SELECT y FROM b) r ORDER BY 1, 2
WITH l AS (SELECT x, k FROM a), r AS (SELECT * FROM l NATURAL JOIN b) SELECT * FROM (SELECT * FROM r NATURAL FULL JOIN (VALUES (7, 1::int8)) v (z, k)) s ORDER BY 1, 2, 3
SELECT * FROM a JOIN (VALUES (1)) one (n) ON n = 1 FULL JOIN b USING (k) ORDER BY 1, 2, 5
SELECT * FROM (a JOIN b USING (k)) NATURAL JOIN (VALUES (10::float8)) v (y) ORDER BY 1, 2, 3
SELECT * FROM (SELECT k FROM a) l NATURAL JOIN (SELECT k FROM b) r ORDER BY 1
SELECT * FROM (VALUES (1)) one (n) JOIN (a JOIN b USING (k)) ON true -- 0A000

-- statements in others
BEGIN; DECLARE c CURSOR WITH HOLD FOR DELETE FROM a; FETCH c
BEGIN; DECLARE c CURSOR FOR INSERT INTO a VALUES (now(), 1, 1); FETCH c
BEGIN; DECLARE c CURSOR FOR DROP TABLE a; FETCH c
BEGIN; DECLARE c CURSOR FOR COPY a TO STDOUT; FETCH c
BEGIN; DECLARE c CURSOR FOR WITH gone AS (DELETE FROM a RETURNING *) SELECT * FROM gone; FETCH c
BEGIN; DECLARE c CURSOR FOR /* */ (SELECT k FROM a ORDER BY time); FETCH 2 FROM c
DECLARE c CURSOR WITH HOLD FOR WITH one AS (SELECT 1) DELETE FROM a -- 0A000
DECLARE c CURSOR WITH HOLD FOR (DELETE FROM a) -- 0A000
DECLARE c CURSOR WITH HOLD FOR SELECT * INTO copied FROM a -- 0A000
DECLARE c CURSOR WITH HOLD FOR SELECT set_config('TimeZone', 'Asia/Seoul', false) -- 0A000
EXPLAIN DELETE FROM a -- 0A000
EXPLAIN ANALYZE DELETE FROM a -- 0A000
EXPLAIN (ANALYZE) INSERT INTO a VALUES (now(), 1, 1) -- 0A000
EXPLAIN ANALYZE DROP TABLE a -- 0A000
EXPLAIN ANALYZE WITH gone AS (DELETE FROM a RETURNING *) SELECT 1 -- 0A000
EXPLAIN ANALYZE SELECT set_config('TimeZone', 'Asia/Seoul', false) -- 0A000
EXPLAIN (FORMAT JSON) SELECT 1 -- 0A000
COPY (DELETE FROM a RETURNING *) TO STDOUT -- 0A000
WITH one AS (SELECT 1) INSERT INTO a VALUES (now(), 1, 1) -- 0A000
WITH added AS (INSERT INTO a VALUES (now(), 1, 1)) SELECT 1 -- 0A000
INSERT INTO a WITH gone AS (DELETE FROM a RETURNING *) SELECT * FROM gone -- 0A000
SELECT * FROM (DELETE FROM a) gone -- 0A000
PREPARE p AS DELETE FROM a -- 0A000
EXECUTE p -- 0A000
BEGIN READ ONLY; INSERT INTO a VALUES (now(), 1, 1)
BEGIN READ ONLY; DELETE FROM a
BEGIN READ ONLY; DROP TABLE a
DELETE FROM a WHERE time > to_timestamp(-1 / 0::float8) -- 0A000
