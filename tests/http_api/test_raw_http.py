"""HTTP as small devices and shell scripts write it by hand."""

import http.client
import socket
import time

from http_api.input_case import METRICS, InputCase


def write_request(body, path="/write?db=t"):
    return f"POST {path} HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n\r\n{body}"


def response(connection):
    answer = http.client.HTTPResponse(connection)
    answer.begin()
    return answer.status, answer.read().decode()


class RawHttp(InputCase):
    def send(self, text):
        address = (self.client.base_url.host, self.client.base_url.port)
        connection = self.enterContext(socket.create_connection(address, timeout=60))
        connection.sendall(text.encode())
        return connection

    def test_a_write_is_stored_although_its_client_closes_at_once(self):
        for row in range(20):
            self.send(write_request(f"closed{row % 2} v=1 {row}", "/api/v2/write?bucket=t")).close()
        deadline = time.monotonic() + 30
        while len(rows := self.rows("SELECT v FROM /^closed/")) < 20:
            self.assertLess(time.monotonic(), deadline, rows)
            time.sleep(0.1)

    def test_a_client_that_closes_its_sending_side_gets_the_response(self):
        chunked = "POST /write?db=t HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\na\r\nhalf v=2 2\r\n0\r\n\r\n"
        for request in (write_request("half v=1 1"), chunked, "GET /ping HTTP/1.0\r\n\r\n"):
            connection = self.send(request)
            connection.shutdown(socket.SHUT_WR)
            self.assertEqual(response(connection), (204, ""))
            self.assertEqual(connection.recv(1), b"")
        self.assertEqual(self.rows("SELECT v FROM half"), [[1, 1], [2, 2]])

    def test_nothing_is_stored_of_a_body_that_is_cut_off(self):
        connection = self.send(write_request("cut v=1 1\ncut v=2 2345")[:-2])
        connection.shutdown(socket.SHUT_WR)
        self.assertEqual(response(connection)[0], 503)
        self.assertEqual(self.rows("SELECT v FROM cut"), [])

    def test_a_body_without_a_length_is_refused_but_an_empty_write_is_not(self):
        for version in ("1.0", "1.1"):
            head = f"POST /write?db=t HTTP/{version}\r\nHost: a\r\n\r\n"
            status, text = response(self.send(head + "lost v=1"))
            self.assertEqual((status, "no Content-Length" in text), (400, True), text)
            self.assertEqual(response(self.send(head)), (204, ""))

    def test_quotes_and_comparisons_need_no_encoding_in_a_url(self):
        connection = self.send(write_request('quoted text="GET /<a>",v=3 1'))
        self.assertEqual(response(connection), (204, ""))
        for url, expected in (
            ('/query?db=t&q=SELECT+"v"+FROM+quoted+WHERE+v>2+AND+v<4', ",3]"),
            (f'{METRICS}/query?time=2&query=m_v{{host="a"}}>1', '"7"'),
        ):
            connection.sendall(f"GET {url} HTTP/1.1\r\nHost: a\r\n\r\n".encode())
            self.assertIn(expected, response(connection)[1])
        self.assertEqual(self.rows("SELECT text FROM quoted"), [[1, "GET /<a>"]])
