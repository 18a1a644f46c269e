"""`meridian shell`, through a terminal and through a pipe. Also the suggestions for misspelt names."""

import fcntl
import hashlib
import os
import re
import select
import struct
import subprocess
import termios
import time
import urllib.request

import pytest

from harness.processes import clean_environment, wait_until
from harness.settings import BINARY

START = 1_767_225_600
ESCAPES = re.compile(r"\x1b\[[?0-9;]*[a-zA-Z]|\r")
UP, CTRL_C, CTRL_D = "\x1b[A", "\x03", "\x04"
FLUX = (
    'from(bucket: "plant")\n|> range(start: 0)\n|> filter(fn: (r) => r._measurement == "weather") |> group() |> max()'
)


class Terminal:
    """A shell whose controlling terminal the test types into."""

    def __init__(self, server, history, *arguments, pager=""):
        self.keyboard, terminal = os.openpty()
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 40, 100, 0, 0))
        self.process = subprocess.Popen(
            ["setsid", "--ctty", "--wait", BINARY, "shell", "--server", server.grpc, *arguments],
            env=clean_environment() | {"TERM": "xterm", "MERIDIAN_HISTORY": str(history), "PAGER": pager},
            **dict.fromkeys(["stdin", "stdout", "stderr"], terminal),
        )
        os.close(terminal)
        self.unread = b""

    def expect(self, pattern):
        """Returns what is printed up to the end of a match."""
        end = time.monotonic() + 60
        while not re.search(pattern, text := ESCAPES.sub("", self.unread.decode(errors="replace"))):
            assert select.select([self.keyboard], [], [], max(0, end - time.monotonic()))[0], (pattern, text)
            self.unread += os.read(self.keyboard, 65_536)
        self.unread = b""
        return text

    def type(self, keys):
        os.write(self.keyboard, keys.encode())

    def run(self, keys, pattern=""):
        """Presses Enter after the keys, and returns all that is printed until the next prompt."""
        self.type(keys + "\r")
        return self.expect(rf"(?s){pattern}.*\n\S+> $")


@pytest.fixture(scope="module")
def server(dev_server):
    now = int(time.time())
    lines = [
        f"weather,city={city} temperature={at + len(city)} {START + 60 * at}"
        for city in ["oslo", "turin"]
        for at in range(9)
    ]
    lines += [f"load,host=a value={at} {now - 60 * at}" for at in range(30)]
    for database, text in [("plant", "\n".join(lines)), ("other", "m v=1")]:
        urllib.request.urlopen(f"{dev_server.url}/write?db={database}&precision=s", text.encode(), timeout=30).close()
    return dev_server


@pytest.fixture
def start(server, tmp_path):
    opened = []

    def open_shell(*arguments, pager=""):
        opened.append(Terminal(server, tmp_path / "history", *arguments, pager=pager))
        opened[-1].expect(r"> $")
        return opened[-1]

    yield open_shell
    for terminal in opened:
        terminal.process.kill()
        terminal.process.wait()
        os.close(terminal.keyboard)


def meridian(server, *arguments, script=b""):
    command = [BINARY, *arguments, "--server", server.grpc]
    done = subprocess.run(command, input=script, capture_output=True, env=clean_environment(), timeout=60, check=False)
    return done.returncode, done.stdout.decode(), done.stderr.decode()


def test_all_four_languages_over_several_lines_with_timing(start):
    shell = start("--db", "plant")
    shell.run(
        "SELECT city, max(temperature) AS top\rFROM weather\rGROUP BY 1 ORDER BY 1;",
        r"oslo +12.*turin +13.*Time: [\d.]+ ms",
    )
    assert shell.run(r"\influxql").endswith("plant:influxql> ")
    shell.run("SELECT count(temperature) FROM weather;", r"weather +1970-01-01T00:00:00Z +18")
    shell.run(r"\flux")
    shell.run(FLUX.replace("\n", "\r") + ";", "13 .*turin")
    shell.run(r"\promql")
    shell.run(r"\timing off")
    assert "Time:" not in shell.run("count(load) * 42;", r" 42.0\n")
    shell.type(CTRL_D)
    assert shell.process.wait(30) == 0


def test_every_pasted_statement_runs_and_no_half_of_one(start):
    shell = start("--db", "other", "--language", "influxql")
    shell.run("INSERT rows,host=a v=1\rINSERT rows,host=b v=2\rSELECT sum(v) FROM rows;", r" 3\n")
    shell.run("DELETE FROM rows\r\\d rows", "neither was run")
    shell.run("DELETE FROM rows\r\r\tWHERE host = 'a';\rSELECT sum(v) FROM rows;", r" 2\n")


def test_a_change_says_its_rows_and_a_delete_of_all_asks_first(server, start):
    shell = start("--db", "other")
    urllib.request.urlopen(f"{server.url}/write?db=other", b"gone,host=a v=1 1", timeout=30).close()
    shell.run("INSERT INTO gone (time, host, v) VALUES (now(), 'b', 2), (now(), 'c', 3);", "2 rows affected")
    shell.run("DELETE FROM gone WHERE host = 'a';", "1 row affected")
    for answer, outcome in [("", "Nothing was deleted"), ("no", "Nothing was deleted"), ("y", "2 rows affected")]:
        shell.type("DELETE FROM gone;\r")
        shell.expect(r"\[y/N\] $")
        shell.run(answer, outcome)
    assert meridian(server, "shell", "--db", "other", script=b"DELETE FROM gone") == (0, "", "0 rows affected\n")


def test_only_a_table_that_does_not_fit_goes_to_the_pager(start):
    shell = start("--db", "plant", pager="sed s/^/paged:/")
    assert "paged:" not in shell.run("SELECT 1 AS one;", "Time")
    shell.run("SELECT * FROM generate_series(1, 50);", r"paged:50\npaged:Time")
    shell.run("SELECT repeat('a', 101) AS wide;", "paged:a{101}")
    shell.run(r"\pager off")
    assert "paged:" not in shell.run("SELECT * FROM generate_series(1, 50);", r"\n50\n")
    start("--db", "plant", pager="no-such-pager").run("SELECT * FROM generate_series(1, 50);", r"\n50\n")


def test_expanded_display_and_describe(server):
    script = b"\\x on\nSELECT city, max(temperature) AS top FROM weather GROUP BY 1 ORDER BY 1;\nDESCRIBE weather;"
    code, printed, said = meridian(server, "shell", "--db", "plant", script=script)
    assert code == 0, said
    assert re.sub(" +", " ", printed).splitlines() == [
        *["-[ row 1 ]", "city oslo", "top 12.0", "-[ row 2 ]", "city turin", "top 13.0"],
        *["column type", "city tag", "temperature float"],
    ]


def test_a_script_for_influx_inserts_in_its_precision(server):
    script = b"use other.autogen; -- a\nprecision s\ninsert size value=180 1700000000\nselect * from size\n"
    script += b"precision rfc3339\nselect * from size"
    code, printed, said = meridian(server, "shell", "--language", "influxql", "--format", "csv", script=script)
    assert code == 0, said
    assert re.findall("size,,(.*),180", printed) == ["1700000000", "2023-11-14T22:13:20Z"]


def test_tab_completes_databases_measurements_and_columns(start):
    shell = start()
    shell.run("SELECT * FROM weather;", "database")
    assert shell.run("\\c pl\t").endswith("plant:sql> ")
    shell.run("SELECT min(tempe\t) * 1000 FROM wea\t;", "4000")
    shell.run("\\d wea\t", r"city +tag.*temperature +float")
    shell.run(r"\d wether", 'did you mean "weather"')
    shell.run(r"\fromat csv", 'did you mean "format"')


def test_history_outlives_the_shell_and_keeps_no_password(start, tmp_path):
    first = start("--db", "plant")
    first.run("SELECT 6 *\r7;", "42")
    first.run("CREATE USER u WITH PASSWORD 'hunter2';", "error")
    first.process.kill()
    assert "hunter2" not in (tmp_path / "history").read_text()
    assert (tmp_path / "history").stat().st_mode & 0o077 == 0
    start("--db", "plant").run(UP, "42")


@pytest.mark.parametrize(
    ("language", "statement", "legend"),
    [
        ("sql", "SELECT time, city, temperature FROM weather", "city=oslo.*city=turin"),
        ("influxql", "SELECT temperature FROM weather GROUP BY city", "city=oslo.*city=turin"),
        ("flux", FLUX.split(" |> group")[0].replace("\n", " "), "city=oslo.*city=turin"),
        ("promql", "load", "load"),
    ],
)
def test_a_chart_fills_the_terminal(start, language, statement, legend):
    printed = start("--db", "plant", "--language", language, "--format", "chart").run(f"{statement};", f"└.*{legend}")
    assert len(re.findall("[\u2801-\u28ff]", printed)) > 40, printed
    assert len(re.search(" *└─+", printed)[0]) == 99


def test_ctrl_c_stops_the_query_on_the_nodes_and_keeps_the_shell(server, start):
    # A pattern that looks far back is slow on digits without a period.
    digits = ("".join(str(byte % 2) for byte in hashlib.shake_128(b"%d" % at).digest(1000)) for at in range(2000))
    lines = "\n".join(f'logs,n={at} text="{text}"' for at, text in enumerate(digits))
    urllib.request.urlopen(f"{server.url}/write?db=slow", lines.encode(), timeout=60).close()
    nodes = re.findall(r'"http_address":"(.+?)"', meridian(server, "cluster", "status", "--json")[1])

    def is_scanning():
        pages = (urllib.request.urlopen(f"http://{node}/metrics", timeout=30).read().decode() for node in nodes)
        return any(re.search("^meridian_node_scans_under_way [1-9]", page, re.MULTILINE) for page in pages)

    shell = start("--db", "slow", "--language", "influxql")
    shell.type("SELECT count(text) FROM logs WHERE text =~ /1[01]{500}[a-z]/;" * 20 + "\r")
    wait_until(is_scanning, "the nodes scan")
    shell.type(CTRL_C)
    shell.expect(r"(?s)Cancelled.*> $")
    wait_until(lambda: not is_scanning(), "the nodes have stopped")
    shell.type("a line that is given up" + CTRL_C)
    shell.expect(r"(?s)given up.*\n\S+> $")
    assert "logs" not in shell.run("SHOW QUERIES;", "qid")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_pipe_is_a_script(server, encoding):
    script = "-- it's a report\r\nUSE plant\r\n\\format csv\r\nSELECT 'é;' AS a,\r\n\r\n2 AS b;\r\n"
    script += "\\format json\r\nSELECT 3 AS c"
    code, printed, said = meridian(server, "shell", script=script.encode(encoding))
    assert (code, printed.replace("\r", ""), said) == (0, 'a,b\né;,2\n{"c":3}\n', "")


def test_a_script_stops_at_its_first_error_with_that_code(server):
    script = b"SELECT 1 AS one;\n\nSELECT * FROM wether;\nSELECT 2 AS two;"
    code, printed, said = meridian(server, "shell", "--db", "plant", script=script)
    assert (code, "one" in printed, "two" in printed) == (4, True, False)
    assert "line 3" in said
    assert meridian(server, "shell", "--db", "absent")[0] == 4


@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        (["qeury"], "query"),
        (["query", "wether", "--db", "plant"], 'did you mean "weather"?'),
        (["query", "weather", "--db", "plnat"], 'did you mean "plant"?'),
        (["query", "weather", "--db", "plant", "--fields", "temprature"], 'did you mean "temperature"?'),
        (["query", "SELECT * FROM weather", "--db", "plant"], "--influxql"),
        (["schema", "Weather", "--db", "plant"], 'did you mean "weather"?'),
        (["query", "--db", "plant", "--sql", "SELECT temprature FROM weather"], 'did you mean "temperature"?'),
        (["query", "--db", "plant", "--sql", "SELECT avg(city) FROM weather"], "function avg(text) does not exist"),
        (["query", "--db", "plant", "--influxql", "SELECT avg(temperature) FROM weather"], "did you mean mean()?"),
        (["query", "--db", "plant", "--promql", "raet(load[5m])"], "did you mean rate()?"),
        (["query", "--flux", 'from(bucket: "plant") |> rnage(start: 0)'], 'did you mean "range"?'),
    ],
)
def test_a_misspelt_name_gets_a_suggestion(server, arguments, advice):
    code, _, said = meridian(server, *arguments)
    assert code in (2, 3, 4)
    assert advice in said


def test_dev_prints_no_json_and_audits_into_its_data_directory(server):
    assert "is ready" in server.log.read_text()
    assert not re.search("^{", server.log.read_text(), re.MULTILINE)
    assert '"plant"' in (server.log.with_suffix("") / "audit.log").read_text()
