"""A sender that treats answers as Telegraf's outputs for InfluxDB do: what they call final is thrown away, the rest is sent again."""

import json
import time
import urllib.error
import urllib.request

# Telegraf's own: how often it sends, and how its v2 output waits longer and longer.
FLUSH_SECONDS, BACKOFF_MAX_SECONDS = 1.0, 60.0


class Sender:
    """One output. `written` holds the lines that Telegraf would count as written, `dropped` those that it gave up."""

    def __init__(self, url, dialect):
        self.url, self.dialect = url, dialect
        self.written, self.dropped = [], []
        self.retries = 0

    def send_all(self, lines, deadline):
        """Sends lines until all have an end, in their order."""
        waiting = [lines]
        while waiting and time.monotonic() < deadline:
            batch = waiting.pop(0)
            status, retry_after, body = self.post(batch)
            if status == 204:
                self.written += batch
                self.retries = 0
            elif status == 413 and self.dialect == "v2" and len(batch) > 1:
                waiting = [batch[: len(batch) // 2], batch[len(batch) // 2 :], *waiting]
            elif self.is_final(status):
                print(f"  telegraf {self.dialect} gives up {len(batch)} lines: {status} {body}")
                self.dropped += batch
            else:
                waiting.insert(0, batch)
                time.sleep(self.pause(status, retry_after))
        self.dropped += [line for batch in waiting for line in batch]

    def is_final(self, status):
        return 400 <= status < 500 and not (self.dialect == "v2" and status == 429)

    def pause(self, status, retry_after):
        if self.dialect == "v1" or status not in (429, 503):
            return FLUSH_SECONDS
        self.retries += 1
        return min(max(retry_after, self.retries**2 / 40), BACKOFF_MAX_SECONDS)

    def post(self, batch):
        request = urllib.request.Request(self.url, data="\n".join(batch).encode(), method="POST")
        try:
            with urllib.request.urlopen(request, timeout=5) as answer:
                return answer.status, 0.0, ""
        except urllib.error.HTTPError as error:
            body = json.loads(error.read() or b"{}")
            return error.code, float(error.headers.get("Retry-After", 0)), body
        except OSError as error:
            return 599, 0.0, str(error)
