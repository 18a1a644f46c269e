"""Recording and alerting rules, compared with a real Prometheus and sent to a real Alertmanager."""

import json
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from harness.backups import BackupCase
from harness.http_client import is_ready
from harness.ports import unused_address
from harness.processes import running, wait_until
from harness.prometheus_api import PLAIN_CLIENT, PrometheusApi, data_of, series_name, succeeded
from harness.prometheus_peers import PeerTest, alertmanager, remote_write, scrape_config, wait_for_scrapes
from harness.prometheus_wire import series
from harness.routers import add_router

pytestmark = pytest.mark.tools("prometheus")

VALUES = [0, 1, -1, 0.5, 0.001234, 1e-9, 59.99, 999.96, 1024, 90061.5, 12345678, 1435065584.128, 1e21, -7.5e30]
TEMPLATES = [
    "{{ $value }} {{ .Value }} {{ $labels }} {{ $labels.missing }}|{{ .Labels.instance }}",
    "{{ $externalLabels.site }} {{ index $labels `instance` }} {{ len $labels }}",
    "{{ $value | humanize }} {{ $value | humanize1024 }} {{ $value | humanizePercentage }}",
    "{{ if lt $value 1e15 }}{{ if gt $value -1e15 }}{{ humanizeDuration $value }}{{ end }}{{ end }}",
    "{{ if and (ge $value 0.0) (lt $value 2e9) }}{{ humanizeTimestamp $value }}{{ else }}never{{ end }}",
    '{{ printf "%.2f %g %e %8.3g|%-8.1f|%v %.0f%%" $value $value $value $value $value $value $value }}',
    '{{ printf "%d %s %q %5s" $value $value $labels.instance $labels.n }} {{ print 1 2 "a" 3 }}',
    '{{ reReplaceAll "(.*):.*" "${1}" $labels.instance | toUpper }} {{ stripPort $labels.instance }} {{ title `a b` }}',
    '{{ if match "^db" $labels.instance }}yes{{ end }} {{ stripDomain $labels.instance }} {{ "a b&c" | urlquery }}',
    "{{ with printf \"level{n='%s'}\" $labels.n | query }}{{ . | first | value | humanize }}{{ end }}",
    '{{ range $i, $s := query "level < 1" | sortByLabel "n" }}{{ $i }}={{ label "n" $s }},{{ end }}',
    '{{ range $name, $text := $labels }}{{ $name }}:{{ $text }} {{ end }}{{ parseDuration "1h30m" }}',
    '  a {{- /* nothing */ -}} b\n{{ if eq $labels.n "1" "2" }}few{{ else if ne $labels.n "3" }}many{{ end }}\n',
    '{{ graphLink "up{a=\'b\'}" }} {{ slice $labels.instance 0 2 }} {{ or $labels.missing "none" }}',
    '{{ toTime 1435065584.128 }} {{ with args $labels.n "b" }}{{ .arg1 }}{{ .arg0 }}{{ end }}',
    '{{ query "level" | first | strvalue }}.',
]
RECORDINGS = [
    {"record": "job:requests:rate1m", "expr": "sum by (job) (rate(requests_total[1m]))"},
    {"record": "job:requests:share", "expr": "job:requests:rate1m / scalar(sum(job:requests:rate1m))"},
    {"record": "level:relabelled", "expr": "level > 100", "labels": {"unit": "cm", "instance": ""}},
    {"record": "answer", "expr": "6 * 7"},
]
NODE_RECORDINGS = {
    "node:cpus:count": 'count without (cpu, mode) (node_cpu_seconds_total{mode="idle"})',
    "node:memory:used": "1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes",
    "node:cpu:irate": "sum without (cpu) (irate(node_cpu_seconds_total[1m]))",
    "node:load:per_cpu": "node_load1 / node:cpus:count",
}


def rules_of(server):
    return [rule for group in data_of(server.get("rules"))["groups"] for rule in group["rules"]]


def alerts_of(server):
    return {series_name(one["labels"]): one for one in data_of(server.get("alerts"))["alerts"]}


class RulesTest(PeerTest):
    def database(self, name):
        self.cluster.meridian("db", "create", name)
        return self.meridian.database(name)

    def load(self, database, rules, *flags, offset="0s"):
        path = self.yaml_file({"groups": [{"name": "all", "rules": rules}]})
        times = ["--interval", "1s", "--query-offset", offset]
        self.cluster.meridian("rules", "load", path, "--db", database, "--name", "all.yml", *times, *flags)
        return path


class LikePrometheus(RulesTest):
    """Both get the same samples, which are constant or rise evenly. So the times of evaluations do not matter."""

    def test_recordings_alerts_and_templates_are_equal(self):
        ours = self.database("equal")
        annotations = {f"a{number}": text for number, text in enumerate(TEMPLATES)}
        alerts = [
            {
                "alert": "Level",
                "expr": "level",
                "labels": {"host": "{{ $labels.instance }}"},
                "annotations": annotations,
            },
            {"alert": "Waiting", "expr": "job:requests:share > 0.5", "for": "1h", "labels": {"job": "other"}},
            {"alert": "Never", "expr": "level > 1e99"},
        ]
        path = self.load("equal", RECORDINGS + alerts, "--external-label", "site=north")
        settings = {"evaluation_interval": "1s", "external_labels": {"site": "north"}}
        theirs = self.start_prometheus({"global": settings, "rule_files": [path]})
        now = int(time.time()) * 1000
        times = range(now - 120_000, now + 300_000, 5_000)
        batch = [series("requests_total", [(at, at * pace) for at in times], job=f"j{pace}") for pace in (1, 3)]
        for n, value in enumerate(VALUES):
            batch.append(series("level", [(at, value) for at in times], n=str(n), instance="db.example.org:9100"))
        for server in ours, theirs:
            succeeded(server.write(batch))
        for server in ours, theirs:
            wait_until(lambda server=server: len(alerts_of(server)) == len(VALUES) + 1, "all alerts are active")

        found = alerts_of(ours)
        for name, expected in alerts_of(theirs).items():
            self.assertEqual(found[name].keys(), expected.keys())
            for key in "state", "value":
                self.assertEqual(found[name][key], expected[key], name)
            for key, text in expected["annotations"].items():
                with self.subTest(template=annotations[key], value=expected["value"]):
                    self.assertEqual(found[name]["annotations"][key], text)
        for server in ours, theirs:
            wait_until(lambda server=server: server.result('ALERTS{alertname="Waiting"}'), "the alerts are stored")
        self.assert_same_answer(ours, theirs, '{__name__=~".+:.+|answer|ALERTS"}', time=time.time())
        for rule, expected in zip(rules_of(ours), rules_of(theirs), strict=True):
            self.assertLessEqual(expected.keys(), rule.keys())
            for key in "name", "type", "health", "state", "duration", "labels", "annotations":
                self.assertEqual(rule.get(key) or None, expected.get(key) or None, key)

    @pytest.mark.slow
    @pytest.mark.tools("node_exporter")
    def test_recordings_of_a_real_host_equal_prometheus_answers_for_their_times(self):
        ours, address = self.database("host"), unused_address()
        command = ["prometheus-node-exporter", f"--web.listen-address={address}", "--collector.disable-defaults"]
        command += [f"--collector.{name}" for name in ("cpu", "meminfo", "loadavg")]
        self.enterContext(running(command, self.folder / "node-exporter.log", lambda: is_ready(address, "/")))
        theirs = self.start_prometheus(scrape_config("1s", node=[address]) | {"remote_write": [remote_write(ours)]})
        wait_for_scrapes(ours, 8)
        rules = [{"record": name, "expr": expr} for name, expr in NODE_RECORDINGS.items()]
        self.load("host", rules, offset="5s")
        wait_until(lambda: ours.result("count_over_time(node:load:per_cpu[1m]) > 5"), "six times are recorded")
        times = [at for at, _ in ours.result("node:load:per_cpu[1m]")[0]["values"]]
        self.assertEqual(times, list(range(times[0], times[0] + len(times))))
        for name, expr in NODE_RECORDINGS.items():
            whole = expr.replace("node:cpus:count", NODE_RECORDINGS["node:cpus:count"])
            for at in times:
                self.assertEqual(ours.values(f"{name} + 0", time=at), theirs.values(whole, time=at), (name, at))


class Files(RulesTest):
    def test_a_malformed_file_is_refused_with_its_position_and_changes_nothing(self):
        ours = self.database("malformed")
        self.load("malformed", [{"record": "kept", "expr": "1"}])
        good = self.yaml_file({"groups": [{"name": "new", "rules": [{"record": "new", "expr": "1"}]}]})
        for rule, expected in [
            ("record: a\n    expr: sum(up", "all.yml:5:"),
            ("record: a\n   expr: up", "all.yml:5:"),
            ("record: a\n    expr: up\n    for: 5m", "all.yml:6:"),
            ("alert: A\n    expr: up\n    for: five", "all.yml:6:"),
            ("alert: A\n    expr: up\n    annotation: {a: b}", "all.yml:6:"),
            ("alert: A\n    expr: up\n    labels:\n      a: '{{ $label.job }}'", "all.yml:7:"),
            ("alert: A\n    expr: up[5m]", "all.yml:5:"),
        ]:
            with self.subTest(rule):
                path = self.folder / "all.yml"
                path.write_text(f"groups:\n- name: all\n  rules:\n  - {rule}\n")
                with self.assertRaisesRegex(AssertionError, expected):
                    self.cluster.meridian("rules", "load", good, str(path), "--db", "malformed")
        self.assertEqual([rule["name"] for rule in rules_of(ours)], ["kept"])

    def test_files_and_groups_of_the_same_name_are_kept_apart(self):
        ours = self.database("names")
        spec = {
            "groups": [{"name": "api", "evaluation_delay": "1m", "rules": [{"record": "a", "expr": "1", "for": "0s"}]}]
        }
        items = [
            {"kind": "PrometheusRule", "metadata": {"namespace": space, "name": "shop"}, "spec": spec} for space in "ab"
        ]
        paths = [Path(tempfile.mkdtemp(dir=self.folder), "alerts.yml") for _ in range(2)]
        for path, content in zip(paths, [spec, {"kind": "List", "items": items}], strict=True):
            path.write_text(json.dumps(content))
        with self.assertRaisesRegex(AssertionError, "--full-names"):
            self.cluster.meridian("rules", "load", *map(str, paths), "--db", "names")
        self.cluster.meridian("rules", "load", *map(str, paths), "--db", "names", "--full-names")
        found = {(group["file"], group["name"]) for group in data_of(ours.get("rules"))["groups"]}
        self.assertEqual(found, {(str(paths[0]), "api"), (str(paths[1]), "a/shop/api"), (str(paths[1]), "b/shop/api")})

    def test_an_empty_pipe_removes_no_rules(self):
        ours = self.database("piped")
        self.load("piped", [{"record": "kept", "expr": "1"}])
        command = [
            self.cluster.binary,
            "rules",
            "load",
            "-",
            "--name=all.yml",
            "--db=piped",
            "--server",
            self.cluster.grpc,
        ]
        done = subprocess.run(command, input="", capture_output=True, text=True, timeout=60, check=False)
        self.assertIn("stdin is empty", done.stderr)
        self.assertEqual([rule["name"] for rule in rules_of(ours)], ["kept"])

    def test_deltas_match_other_series_and_their_recordings_are_no_deltas(self):
        ours, now = self.database("deltas"), int(time.time()) * 1000
        times = range(now - 60_000, now + 120_000, 10_000)
        orders = series("orders_total", [(at, 20.0) for at in times], job="shop", __temporality__="delta")
        succeeded(ours.write([orders, series("tills", [(at, 4.0) for at in times], job="shop")]))
        self.assertEqual(ours.values("rate(orders_total[1m]) / tills"), {"{job=shop}": "0.5"})
        self.load("deltas", [{"record": "orders:rate", "expr": "rate(orders_total[1m])"}])
        self.assertEqual(
            wait_until(lambda: ours.values("orders:rate"), "it is recorded"), {"orders:rate{job=shop}": "2"}
        )
        for expression in "sum by (job) (orders_total)", "orders_total", "orders_total - orders_total offset 30s":
            self.load("deltas", [{"record": f"wrong:{len(expression)}", "expr": expression}])
            wait_until(
                lambda text=expression: [(one["query"], one["health"]) for one in rules_of(ours)] == [(text, "err")],
                "the rule fails",
            )
            self.assertIn("apply increase", rules_of(ours)[0]["lastError"])
        self.assertEqual(ours.result('{__name__=~"wrong.*"}[1h]'), [])
        refused = ours.evaluate("orders_total - orders_total offset 30s")
        self.assertEqual((refused.is_client_error, "apply increase" in refused.text), (True, True))

    def load_groups(self, database, name, groups):
        """Loads a file with these rules by the names of their groups, and returns the messages."""
        path = self.yaml_file({"groups": [{"name": group, "rules": rules} for group, rules in groups.items()]})
        command = [self.cluster.binary, "rules", "load", path, "--db", database, "--name", name, "--interval", "1s"]
        command += ["--query-offset", "0s", "--server", self.cluster.grpc]
        return subprocess.run(command, capture_output=True, text=True, timeout=90, check=True).stderr

    def test_the_first_rule_that_records_a_series_keeps_it(self):
        first, second = ({"record": "job:load", "expr": f"vector({value})"} for value in (1, 2))
        layouts = {
            "one_group": {"a.yml": {"g": [first, second]}},
            "two_groups": {"a.yml": {"z": [first], "g": [second]}},
            "two_files": {"z.yml": {"g": [first]}, "a.yml": {"g": [second]}},
        }
        for name, files in layouts.items():
            self.database(name)
            *earlier, last = (self.load_groups(name, file, groups) for file, groups in files.items())
            self.assertNotIn("warning", str(earlier))
            self.assertRegex(last, 'warning: a rule in the group "g" of "a.yml" records the same series "job:load"')
        for name in layouts:
            ours = self.meridian.database(name)

            def states(ours=ours):
                return {rule["query"]: (rule["health"], rule.get("lastError", "")) for rule in rules_of(ours)}

            wait_until(lambda: states()["vector(2)"][0] == "err", "the second rule fails")
            wait_until(lambda ours=ours: ours.result("count_over_time(job:load[1h]) > 2"), "both have run again")
            self.assertIn("already records the series", states()["vector(2)"][1])
            self.assertEqual(states()["vector(1)"], ("ok", ""))
            self.assertEqual(ours.values("max_over_time(job:load[1h])"), {"{}": "1"})
        self.cluster.meridian("rules", "drop", "z.yml", "--db", "two_files")
        wait_until(lambda: ours.values("job:load") == {"job:load{}": "2"}, "the second rule has the series")

    def test_rules_of_one_name_record_different_series(self):
        ours, now = self.database("namesakes"), int(time.time()) * 1000
        succeeded(ours.write([series("level", [(now - 5000, value)], room=room) for value, room in enumerate("abc")]))
        low, high, total = ({"record": "r", "expr": text} for text in ("level < 1", "level >= 1", "sum(level)"))
        labelled = [{"record": "r", "expr": room, "labels": {"room": room}} for room in "78"]
        groups = {"g": [low, total, labelled[0]], "h": [high, total, labelled[1]]}
        self.assertNotIn("warning", self.load_groups("namesakes", "a.yml", groups))
        wait_until(lambda: [rule["health"] for rule in rules_of(ours)] == ["ok"] * 6, "all rules have run")
        expected = {f"r{{room={room}}}": value for room, value in zip("abc78", "01278", strict=True)}
        self.assertEqual(ours.values("r"), expected | {"r{}": "3"})

    def test_series_end_when_their_rule_is_replaced_or_dropped(self):
        ours = self.database("replaced")
        for name in "first", "second":
            self.load("replaced", [{"record": name, "expr": "1"}])
            wait_until(
                lambda name=name: ours.values('{__name__=~".+"}') == {f"{name}{{}}": "1"}, f"only {name} is left"
            )
        self.assertEqual(rules_of(self.database("another")), [])
        self.cluster.meridian("rules", "drop", "all.yml", "--db", "replaced")
        wait_until(lambda: not ours.result("second"), "the series has ended")
        self.assertEqual(rules_of(ours), [])

    def test_a_rule_that_fails_says_why_and_the_next_one_runs(self):
        ours = self.database("failing")
        now = int(time.time()) * 1000
        succeeded(ours.write([series("level", [(now, 1.0)], room=room) for room in "ab"]))
        self.load("failing", [{"record": "a", "expr": "level", "labels": {"room": "c"}}, {"record": "b", "expr": "1"}])
        wait_until(lambda: [rule["health"] for rule in rules_of(ours)] == ["err", "ok"], "one rule fails")
        self.assertIn("same label", rules_of(ours)[0]["lastError"])
        self.assertIn("same label", self.cluster.meridian("rules", "list", "--db", "failing", "--json"))
        self.assertEqual(ours.values('{__name__=~"a|b"}'), {"b{}": "1"})


@pytest.mark.tools("alertmanager")
class Alertmanager(RulesTest):
    def test_killing_the_holder_neither_resolves_an_alert_nor_restarts_its_wait(self):
        config = {"route": {"receiver": "nobody"}, "receivers": [{"name": "nobody"}]}
        receiver = self.enterContext(alertmanager(self.folder / "alertmanager", config))
        self.database("alerts")
        rules = [
            {"alert": name, "expr": "absent(repaired)", "for": wait} for name, wait in [("Down", "2s"), ("Slow", "1h")]
        ]
        self.load("alerts", [*rules, {"record": "clock", "expr": "time()"}], "--external-label", "site=north")
        urls = [add_router(self.cluster, "--alertmanager", receiver) for _ in range(2)]
        self.cluster.end("router", in_order=True)

        def received():
            alerts = succeeded(PLAIN_CLIENT.get(f"{receiver}/api/v2/alerts")).json()
            return [(one["labels"], one["startsAt"], one["updatedAt"]) for one in alerts]

        ((labels, started, updated),) = wait_until(received, "the alert has arrived")
        self.assertEqual(labels, {"alertname": "Down", "site": "north"})
        holder, other = sorted(urls, key=lambda url: -PrometheusApi(url).metric("meridian_router_rules_lease"))
        ours = PrometheusApi(other).database("alerts")
        before = wait_until(lambda: alerts_of(ours), "the other router shows the alerts")
        self.cluster.end(holder.removeprefix("http://"))

        # A resolved alert would be missing from the list.
        wait_until(lambda: received()[0][2] > updated, "the other router has sent the alert")
        self.assertEqual([one[:2] for one in received()], [(labels, started)])
        self.assertEqual(alerts_of(ours), before)
        self.assertEqual(set(ours.values("changes(ALERTS_FOR_STATE[1h])").values()), {"0"})
        times = [at for at, _ in ours.result("clock[1h]")[0]["values"]]
        self.assertEqual(times, list(range(times[0], times[0] + len(times))))

        succeeded(ours.write([series("repaired", [(int(time.time() * 1000), 1.0)])]))
        wait_until(lambda: not received() and not alerts_of(ours), "the alert is resolved")


class Restored(BackupCase):
    def test_rules_come_back_with_their_database_and_run(self):
        source, target = self.cluster(), self.cluster()
        path = self.folder / "clock.yml"
        path.write_text(json.dumps({"groups": [{"name": "all", "rules": [{"record": "clock", "expr": "time()"}]}]}))
        source.expect("db create metrics")
        source.expect(f"rules load {path} --db metrics --interval 1s --query-offset 0s")
        source.expect(f"backup create {self.store}")
        target.expect(f"backup restore {self.store}")
        self.assertEqual([group["file"] for group in target.listed("rules list")], ["clock.yml"])
        ours = PrometheusApi(f"http://{target.routers['r1'][0]}").database("metrics")
        restored = time.time()
        wait_until(lambda: ours.result(f"clock > {restored}"), "the rule runs in the new cluster")

    @pytest.mark.slow
    def test_after_a_full_restore_rules_wait_for_the_backlog_of_their_senders(self):
        source, target, path = self.cluster(), self.cluster(), self.folder / "seen.yml"
        rule = {"record": "seen", "expr": "sum(last_over_time(up[1s]))"}
        path.write_text(json.dumps({"groups": [{"name": "all", "rules": [rule]}]}))

        def deliver(cluster, first, last):
            api = PrometheusApi(f"http://{cluster.routers['r1'][0]}").database("metrics")
            succeeded(api.write([series("up", [(at * 1000, at) for at in range(first, last + 1)])]))
            return api

        source.expect("db create metrics")
        saved = int(time.time())
        deliver(source, saved - 300, saved)
        source.expect(f"rules load {path} --db metrics --interval 1s --query-offset 0s")
        # The rule is behind when the backup is made.
        time.sleep(8)
        source.expect(f"backup create {self.store}")
        target.expect(f"backup restore {self.store}")
        time.sleep(8)
        end = int(time.time())
        ours = deliver(target, saved + 1, end + 60)
        wait_until(lambda: ours.result(f"seen >= {end}"), "the rule has caught up")
        recorded = {at: float(value) for at, value in ours.result("seen[1h]", time=end)[0]["values"]}
        self.assertEqual([at for at in range(saved + 5, end) if recorded.get(at) != at], [])
