"""A pipeline to PostgreSQL over TLS. Needs a `meridian-connect` that is built with `--features tls`."""

import pytest

from pipelines.feed_case import PostgresTest

pytestmark = [pytest.mark.slow, pytest.mark.tools("postgresql")]


class PostgresTls(PostgresTest):
    def test_tls_checks_the_server(self):
        self.db.write("m v=1 1")
        target = self.target.replace("127.0.0.1", "localhost")
        run = self.start(self.file(target + f'ca_cert = "{self.shared}/other-ca/ca.crt"'))
        run.logs("certificate verify failed")
        self.assertEqual(run.stop(), 0)
        self.assert_copied(self.start(self.file(target + f'ca_cert = "{self.shared}/ca/ca.crt"')))
        sessions = "SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name ~ 'connect'"
        self.assertEqual(self.sql(sessions), ["t"])
