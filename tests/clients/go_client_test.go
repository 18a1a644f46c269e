// InfluxDB's client of version 1 for Go, unchanged: each of its methods that reads or writes. Needs MERIDIAN_URL.
package clients

import (
	"fmt"
	"io"
	"net/url"
	"os"
	"testing"
	"time"

	older "github.com/influxdata/influxdb1-client"
	client "github.com/influxdata/influxdb1-client/v2"
)

const database = "go"

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, found interface{}, expected string) {
	t.Helper()
	if fmt.Sprint(found) != expected {
		t.Errorf("%v instead of %s", found, expected)
	}
}

// connect returns a client that has stored three values, a minute apart.
func connect(t *testing.T, encoding client.ContentEncoding) client.Client {
	connection, err := client.NewHTTPClient(client.HTTPConfig{Addr: os.Getenv("MERIDIAN_URL"), WriteEncoding: encoding})
	check(t, err)
	t.Cleanup(func() { rows(t, connection, client.NewQuery(`DROP DATABASE "go"`, "", "")) })
	rows(t, connection, client.NewQuery(`CREATE DATABASE "go"`, "", ""))
	for minute, precision := range []string{"ns", "ms", "s"} {
		batch, err := client.NewBatchPoints(client.BatchPointsConfig{
			Database: database, RetentionPolicy: "autogen", Precision: precision, WriteConsistency: "all",
		})
		check(t, err)
		at := start.Add(time.Duration(minute) * time.Minute)
		fields := map[string]interface{}{"n": minute, "on": true}
		point, err := client.NewPoint("air", map[string]string{"city": "oslo"}, fields, at)
		check(t, err)
		batch.AddPoint(point)
		check(t, connection.Write(batch))
	}
	return connection
}

func rows(t *testing.T, connection client.Client, query client.Query) (all [][]interface{}) {
	t.Helper()
	response, err := connection.Query(query)
	check(t, err)
	check(t, response.Error())
	for _, result := range response.Results {
		for _, series := range result.Series {
			all = append(all, series.Values...)
		}
	}
	return all
}

func TestEachKindOfQuery(t *testing.T) {
	connection := connect(t, client.GzipEncoding)
	_, version, err := connection.Ping(time.Second)
	check(t, err)
	expect(t, version, "1.8.10")
	const text = "SELECT n FROM air"
	for _, query := range []client.Query{
		client.NewQuery(text, database, "m"),
		client.NewQueryWithRP(text, database, "autogen", "m"),
		// These have no map of parameters, and send `params=null`.
		{Command: text, Database: database, Precision: "m"},
		{Command: text, Database: database, Precision: "m", Chunked: true, ChunkSize: 2},
	} {
		expect(t, rows(t, connection, query), "[[29453760 0] [29453761 1] [29453762 2]]")
	}
}

func TestChunks(t *testing.T) {
	query := client.Query{Command: "SELECT n FROM air", Database: database, ChunkSize: 2}
	chunks, err := connect(t, client.DefaultEncoding).QueryAsChunk(query)
	check(t, err)
	defer chunks.Close()
	var sizes []int
	for {
		chunk, err := chunks.NextResponse()
		if err == io.EOF {
			break
		}
		check(t, err)
		sizes = append(sizes, len(chunk.Results[0].Series[0].Values))
	}
	expect(t, sizes, "[2 1]")
}

func TestEachTypeOfParameter(t *testing.T) {
	const text = `SELECT sum($field) FROM air WHERE city = $city AND city =~ $pattern AND n > $least AND n <= $most
		AND "on" = $on AND time >= $start AND time < $start + $span GROUP BY time($span)`
	query := client.NewQueryWithParameters(text, database, "s", client.Params{
		"field":   client.Identifier("n"),
		"city":    client.StringValue("oslo"),
		"pattern": client.RegexValue("^o"),
		"least":   client.NumberValue(0.5),
		"most":    client.IntegerValue(2),
		"on":      client.BooleanValue(true),
		"start":   client.TimeValue(start),
		"span":    client.DurationValue(time.Hour),
	})
	expect(t, rows(t, connect(t, client.DefaultEncoding), query), "[[1767225600 3]]")
}

func TestOlderInterface(t *testing.T) {
	connect(t, client.DefaultEncoding)
	address, err := url.Parse(os.Getenv("MERIDIAN_URL"))
	check(t, err)
	connection, err := older.NewClient(older.Config{URL: *address, Precision: "s"})
	check(t, err)
	_, _, err = connection.Ping()
	check(t, err)
	point := older.Point{Measurement: "old", Fields: map[string]interface{}{"n": 1}, Time: start, Precision: "s"}
	_, err = connection.Write(older.BatchPoints{Database: database, Points: []older.Point{point}})
	check(t, err)
	_, err = connection.WriteLineProtocol("old n=2i 1767225601", database, "autogen", "s", "one")
	check(t, err)
	query := older.Query{Command: "SELECT n FROM old", Database: database, Chunked: true, NodeID: 1}
	response, err := connection.Query(query)
	check(t, err)
	expect(t, response.Results[0].Series[0].Values, "[[1767225600 1] [1767225601 2]]")
}
