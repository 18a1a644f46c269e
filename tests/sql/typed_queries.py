"""Random queries in PostgreSQL's dialect over the table `m`, built from expressions whose types are known."""

import random
import re
from datetime import UTC, datetime, timedelta

# Clocks change at midnight in Santiago, by half an hour on Lord Howe, and not at all in Kathmandu.
CLOCK_CHANGES = {
    "UTC": ["2024-02-29 00:00"],
    "Europe/Berlin": ["2025-03-30 01:00", "2025-10-26 01:00"],
    "America/New_York": ["2025-03-09 07:00", "2025-11-02 06:00"],
    "America/Santiago": ["2025-04-06 03:00", "2025-09-07 04:00"],
    "Australia/Lord_Howe": ["2025-04-05 15:00", "2025-10-04 15:30"],
    "Asia/Kathmandu": ["2024-12-31 18:15"],
}
MOMENTS = [datetime.fromisoformat(text).replace(tzinfo=UTC) for texts in CLOCK_CHANGES.values() for text in texts]
TABLE = "CREATE TABLE m (time timestamptz, dev text, n int8, x float8, ok bool, PRIMARY KEY (time, dev))"

# Each word in angle brackets stands for one of its forms. Those before the first `|` have no operand.
GRAMMAR = """
tstz: time; time; timestamptz '<stamp>'; timestamptz '<stamp><offset>'; '<stamp> <zone>'::timestamptz
  | (<tstz> + <span>); (<tstz> - <span>); date_trunc('<unit>', <tstz>); date_trunc('<unit>', <tstz>, '<zone>')
  ; (<ts> AT TIME ZONE '<anyzone>'); timezone('<zone>', <ts>); (<ts>)::timestamptz; (<date>)::timestamptz
  ; date_trunc('<unit>', <date>); greatest(<tstz>, <date>); least(<ts>, <tstz>); coalesce(<tstz>, <ts>)
  ; CASE WHEN <bool> THEN <tstz> ELSE <date> END; to_timestamp(<epoch>); to_timestamp(extract(epoch from <tstz>))
  ; date_bin('<step>', <tstz>, timestamptz '<stamp>'); make_timestamptz(2025, <month>, <day>, 2, 30, 1.5)
  ; to_timestamp(to_char(<ts>, 'YYYY-MM-DD HH24:MI'), 'YYYY-MM-DD HH24:MI'); (<tstz>)::text::timestamptz
  ; (<tstz>)::pg_catalog.timestamptz(0)
  ; to_timestamp('2025-<month>-<day> 11', 'YYYY-MM-DD HH'); ('<stamp>' AT TIME ZONE '<zone>')::timestamptz
ts: timestamp '<stamp>'; timestamp '<stamp><offset>'; time::timestamp
  | (<ts> + <span>); (<ts> - <span>); (<date> + <span>); (<tstz> AT TIME ZONE '<anyzone>'); (<tstz>)::timestamp
  ; date_trunc('<unit>', <ts>); (<date>)::timestamp; make_timestamp(2025, <month>, <day>, 23, 59, 59.25)
  ; (<date> + <clock>); date_bin('<step>', <ts>, timestamp '<stamp>'); (<ts>)::text::timestamp
date: date '<stamp>'; date '2025-<month>-<day> <offset>'; time::date
  | (<tstz>)::date; (<ts>)::date; date(<tstz>); (<date> + <small>); (<date> - <small>); make_date(2024, <month>, <day>)
  ; to_date(to_char(<tstz>, 'DD Mon YYYY'), 'DD Mon YYYY'); greatest(<date>, <date>)
clock: time '02:30'; time '23:59:59.5' | (<ts>)::time; (<tstz>)::time
span: interval '<small> <part>s'; interval '<small> days <small> hours'; interval '1 day'; interval '1.5 <part>'
  ; interval '<small> mon <small> days 04:05:06.5'; interval 'P1M2DT3H'; interval '<small>:30'; '1 day ago'::interval
  | (<tstz> - <tstz>); (<ts> - <ts>); (<tstz> - <date>); (- <span>); (<span> + <span>); (<span> - <span>)
  ; (<span> * <small>); (<span> * 0.5); (<span> / 4); age(<tstz>, <tstz>); age(<ts>, <ts>); justify_hours(<span>)
  ; justify_days(<span>); justify_interval(<span>); make_interval(days => <small>, mins => <small>)
  ; date_trunc('hour', <span>); (<span>)::text::interval; greatest(<span>, <span>)
int: n; n; <small>; <small>; 7::int2; 3000000000
  | (<int> + <int>); (<int> - <int>); (<int> * <small>); (<int> / 7); (<int> % 7); abs(<int>); (<date> - <date>)
  ; (<exact>)::int8; (<float>)::int8; coalesce(<int>, 0); nullif(<int>, 2); length(<text>); greatest(<int>, <int>)
  ; width_bucket(<float>, -50, 50, 7); CASE WHEN <bool> THEN <int> ELSE '9' END; (<bool>)::int; mod(<int>, 3)
exact: 2.5; -0.5; -(0.5); 0.000000000001; 12.340; 1e3; n::numeric; '7'::numeric
  | (<exact> + <exact>); (<exact> - <int>); (<exact> * <exact>); (<exact> / 7); (<int> / 3::numeric); (<exact> % 2.5)
  ; extract(<field> from <tstz>); extract(<field> from <ts>); extract(<spanfield> from <span>); extract(doy from <date>)
  ; round(<exact>); round(<exact>, 2); trunc(<exact>, 1); floor(<exact>); ceil(<exact>); abs(<exact>); sign(<exact>)
  ; (<float>)::numeric(20, 3); (<exact>)::numeric(30, 1); coalesce(<exact>, <int>); least(<exact>, <int>); (- <exact>)
  ; (+ <exact>); sqrt(abs(<exact>)); ln(abs(<exact>) + 1); exp((<exact>) % 9); power(<exact>, 3)
  ; (<exact>)::pg_catalog.numeric(30, 2)
float: x; x; 2.5::float8; n::float8
  | (<float> + <exact>); (<float> * <int>); (<float> / 4); (-x ^ 2); round(<float>); floor(<float>); abs(<float>)
  ; date_part('<field>', <tstz>); date_part('<spanfield>', <span>); (<exact>)::float8; coalesce(<float>, <exact>)
  ; (<float> / nullif(<int>, 0)); (+ <float>)
text: dev; 'a'::text
  | (<tstz>)::text; (<ts>)::text; (<date>)::text; (<span>)::text; (<exact>)::text; (<int>)::text; (<bool>)::text
  ; to_char(<tstz>, '<pattern> <pattern>'); to_char(<ts>, '<pattern>'); to_char(<date>, '<pattern>')
  ; to_char(<span>, 'HH24:MI:SS'); to_char(<exact>, '<digits>'); to_char(<int>, '<digits>'); (<text> || <any>)
  ; concat(<any>, '/', <any>); pg_typeof(<any>)::text; upper(<text>); (('{"k": ' || <int> || '}')::json ->> 'k')
  ; regexp_replace(<text>, '([0-9a])(x)?.', '$1\\1\\&', '<flags>'); substring(<text> from '[0-9]+')
  ; array_to_string(regexp_match(<text>, '(x)?([0-9a])'), ',', '-')
  ; array_length(array_remove(ARRAY[n, n], <int>), 1)::text
  ; array_remove(ARRAY[n, 1], NULL)::text; array_remove(ARRAY[n, 1], n)::text; array_replace(ARRAY[n, 1, n], n, 7)::text
  ; substring(<text> from '[0-9]|[0-9]+[.:]'); regexp_replace(<text>, '0*|0*1', '_', 'g'); (<array>)[<place>]::text
  ; (<array>)[<place>:<place>]::text
flags: g; i; gn
array: ARRAY[n, 1]; ARRAY[2, n, NULL]; array_remove(ARRAY[n], 1)
place: -1; 0; 1; 2; n
bool: ok; true; (dev || chr(10) || 'z' ~ 'a.z')
  | (<tstz> <compare> <tstz>); (<tstz> <compare> <date>); (<ts> <compare> <tstz>); (<tstz> <compare> '<stamp>')
  ; (<span> <compare> <span>); (<exact> <compare> <int>); (<float> <compare> <exact>); (<any> IS NULL); (NOT <bool>)
  ; (<tstz> BETWEEN <date> AND <ts>); (<exact> IN (1, 2.50, <int>)); (<bool> AND <bool>); (<bool> OR <bool>)
  ; (<int> <compare> <each>(<array>)); (<array> <compare> <array>); (<array> @> <array>); (<array> && <array>)
any: <tstz>; <ts>; <date>; <span>; <int>; <exact>; <float>; <text>; <bool>; <tstz>; <exact>
total: count(*); count(DISTINCT <any>); sum(<int>); sum(n) / count(*); avg(<int>); sum(<exact>); avg(<exact>); avg(x)
  ; min(<tstz>); max(<ts>); max(<exact>); min(<date>); max(<span>); sum(<span>); avg(<span>); max(time) - min(time)
  ; variance(<exact>); stddev(<exact>); stddev_pop(n); var_pop(<int>)
  ; variance(x); stddev(x); bool_or(<bool>); mode() WITHIN GROUP (ORDER BY <int>); count(*) FILTER (WHERE <bool>)
  ; percentile_cont(0.95) WITHIN GROUP (ORDER BY <int>); percentile_disc(0.3) WITHIN GROUP (ORDER BY <int>)
  ; string_agg(<text>, ',' ORDER BY time, dev); array_agg(<int> ORDER BY time DESC, dev)
window: row_number() OVER w; lag(<any>) OVER w; lead(n, 2, 0.5) OVER w; sum(<int>) OVER w; avg(<exact>) OVER w
  ; time - lag(time) OVER w; rank() OVER (ORDER BY <exact>); dense_rank() OVER (ORDER BY <date>); ntile(3) OVER w
  ; count(*) OVER (ORDER BY time RANGE <reach> PRECEDING); first_value(<any>) OVER w
  ; sum(n) OVER (ORDER BY time DESC RANGE BETWEEN <reach> PRECEDING AND <reach> FOLLOWING)
  ; max(<exact>) OVER (PARTITION BY dev ORDER BY time ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING)
query: SELECT <any>, <any> FROM m ORDER BY m.time, m.dev; SELECT <any> FROM m ORDER BY m.time, m.dev
  ; SELECT <any> FROM m ORDER BY m.time, m.dev; SELECT time, dev FROM m WHERE <bool> ORDER BY 1, 2
  ; SELECT dev, <total>, <total> FROM m GROUP BY dev ORDER BY dev; SELECT <total> FROM m WHERE <bool>
  ; SELECT <key> AS k, count(*) FROM m GROUP BY 1 ORDER BY 1 <way>
  ; SELECT <window> FROM m WINDOW w AS (PARTITION BY dev ORDER BY time) ORDER BY time, dev
  ; SELECT time, dev FROM m ORDER BY <key> <way>, time, dev LIMIT 9
  ; WITH s AS (SELECT * FROM m ORDER BY <key> <way>, time DESC, dev) SELECT n, time FROM s LIMIT 3
  ; SELECT string_agg(dev, ''), array_agg(n) FROM (SELECT * FROM m ORDER BY <key> <way>, time, dev) s
  ; SELECT -n AS n FROM m ORDER BY n + 0 <way>; SELECT dev, sum(n) AS n FROM m GROUP BY 1 ORDER BY sum(n) <way>, 1
  ; SELECT g FROM generate_series(<start>, timestamptz '<today>' + interval '4 days', '<stride>') g
  ; SELECT DISTINCT ON (dev) dev, <any> AS v FROM m ORDER BY dev, time <way>
  ; SELECT <tstz> AS k FROM m UNION SELECT <date> FROM m ORDER BY 1
  ; SELECT <exact> FROM m UNION SELECT n FROM m ORDER BY 1
  ; SELECT a.n, b.n FROM m a LEFT JOIN LATERAL (SELECT n FROM m WHERE dev = a.dev AND time < a.time - <reach>
    ORDER BY time <way> LIMIT 1) b ON true ORDER BY a.time, a.dev
  ; SELECT a.n, b.c FROM m a, LATERAL (SELECT count(*) AS c FROM m WHERE time < a.time AND <bool>) b
    JOIN (VALUES (1)) one (v) ON v = 1 ORDER BY a.time, a.dev
  ; WITH s AS (SELECT n + 1 AS n FROM m) SELECT * FROM (WITH s AS (SELECT n * 2 AS n FROM s) SELECT max(s.n) FROM s) t
  ; SELECT sum(n) OVER (ORDER BY time, dev ROWS <small> / 2 PRECEDING) FROM m ORDER BY time, dev
  ; SELECT * FROM (SELECT x, n FROM m WHERE <bool>) z <side> JOIN (SELECT n, dev FROM m WHERE <bool>) b USING (n)
    ORDER BY 1, 2, 3
  ; SELECT n, count(*) FROM m <side> JOIN (VALUES (1::int8), (-77)) b (n) USING (n)
    <side> JOIN (SELECT n + 1 AS n FROM m) c USING (n) WHERE n < 50 GROUP BY n ORDER BY n
  ; SELECT * FROM (SELECT x, dev, n FROM m WHERE <bool>) z NATURAL <side> JOIN (SELECT n, ok, dev FROM m) b
    ORDER BY 1, 2, 3, 4
  ; SELECT dev, <int> AS k FROM m <setop> SELECT dev, n % 2 FROM m WHERE <bool> ORDER BY 1, 2
  ; SELECT n <compare> <each> (SELECT n FROM m b WHERE b.dev = a.dev AND b.time < a.time) FROM m a ORDER BY time, dev
  ; SELECT time, dev FROM m a WHERE <bool> AND n >= (SELECT max(n) FROM m b WHERE b.dev = a.dev AND b.time < a.time)
    ORDER BY 1, 2
  ; WITH y AS (SELECT x, (SELECT avg(x) FROM m b WHERE b.time::date = m.time::date) AS mean FROM m WHERE <bool>)
    SELECT count(*) FROM y WHERE x > mean
  ; SELECT (SELECT max(b.time) FROM m b WHERE b.time < a.time AND b.dev = a.dev) FROM m a ORDER BY time, dev
key: <tstz>; <ts>; <date>; <int>; <text>; <bool>; round(<exact>, 3)
start: timestamptz '<today> 02:30' - interval '3 days'; date '<today>' - 3; date '<today>' - interval '2 days'
stride: 1 day; 12 hours; 1 day 1 hour; 1 month
reach: interval '1 day'; interval '90 minutes'; interval '1 month'
side: INNER; LEFT; RIGHT; FULL
setop: EXCEPT; EXCEPT ALL; INTERSECT; INTERSECT ALL
each: ANY; ALL
way: ASC; DESC; DESC NULLS LAST
compare: <; <=; =; >; <>
unit: minute; hour; day; day; week; month; quarter; year
part: second; minute; hour; day; week; month; year
step: 15 minutes; 1 hour; 1 day; 7 days
field: year; month; day; hour; minute; second; dow; isodow; doy; week; quarter; epoch; isoyear; milliseconds
spanfield: year; month; day; hour; minute; second; epoch
offset: Z; +02; -03:30; +0545
anyzone: <zone>; <zone>; UTC+2; +02:00; europe/berlin; EST
pattern: YYYY-MM-DD; HH24:MI:SS; HH12:MI AM; Month; FMDay; Dy Mon; Q; IYYY-IW; HH24:00; DDD; MS; US; FMDDth; D; YY; J
digits: 999.99; FM9990.00; 0000; S999; 9,999; 990D9
"""


def parse_grammar() -> dict[str, tuple[list[str], list[str]]]:
    """Returns the forms of each word that have no operand, and all of them."""
    words = {}
    for rule in re.split(r"\n(?=\w)", GRAMMAR.strip()):
        word, forms = " ".join(rule.split()).split(": ", 1)
        simple, _, nested = forms.partition(" | ")
        leaves, others = ([form.strip() for form in part.split(";") if form] for part in (simple, nested))
        words[word] = (leaves, leaves + others)
    return words


WORDS = parse_grammar()


def near_a_change(rng: random.Random, moments: list[datetime]) -> datetime:
    days, minutes = rng.choice([0, 0, 0, 1, -1, 31]), rng.choice([0, 15, -30, 30, 60, 90, 150, -240, 700])
    return rng.choice(moments) + timedelta(days=days, minutes=minutes, milliseconds=rng.choice([0, 0, 0, 123]))


def insert_rows(rng: random.Random) -> str:
    """Returns the statement that fills `m`."""
    keys = sorted({(near_a_change(rng, MOMENTS), rng.choice("abc")) for _ in range(40)})
    rows = [
        f"('{time}', '{dev}', {rng.choice([rng.randint(-20, 99), rng.randint(0, 3), 'NULL'])}, "
        f"{rng.randint(-200, 200) / 4}, {rng.choice(['true', 'false', 'NULL'])})"
        for time, dev in keys
    ]
    return f"INSERT INTO m VALUES {', '.join(rows)}"


def query(rng: random.Random) -> tuple[str, str]:
    """Returns the zone of a session, and a query for it."""
    zone = rng.choice(list(CLOCK_CHANGES))
    moments = [datetime.fromisoformat(text) for text in CLOCK_CHANGES[zone]]
    today = str(rng.choice(moments).date())
    drawn = {
        "stamp": lambda: near_a_change(rng, moments).isoformat(rng.choice(" T")),
        "today": lambda: today,
        "zone": lambda: rng.choice([zone, *CLOCK_CHANGES]),
        "small": lambda: str(rng.randint(0, 25)),
        "month": lambda: str(rng.randint(1, 12)),
        "day": lambda: str(rng.randint(1, 28)),
        "epoch": lambda: f"{near_a_change(rng, MOMENTS).timestamp():.3f}",
    }

    def expand(word: str, depth: int) -> str:
        if word in drawn:
            return drawn[word]()
        leaves, forms = WORDS[word]
        below = depth - (len(forms) > len(leaves))
        return re.sub(r"<(\w+)>", lambda found: expand(found[1], below), rng.choice(forms if depth > 0 else leaves))

    return zone, expand("query", rng.randint(1, 3))
