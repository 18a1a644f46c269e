// InfluxDB's own client for JavaScript with its defaults: one point every tenth of a second, numbered from 0.
// node write_points.js URL BUCKET MEASUREMENT SECONDS; ends when every point was acknowledged or given up.
'use strict'
const {InfluxDB, Point} = require('@influxdata/influxdb-client')

const [url, bucket, measurement, seconds] = process.argv.slice(2)
const settled = {written: 0, failed: 0}
const api = new InfluxDB({url, token: 'unused'}).getWriteApi('unused', bucket, 'ns', {
  flushInterval: 1000,
  writeSuccess: lines => (settled.written += lines.length),
  writeFailed: (error, lines, attempt, expires) => {
    if (attempt > 5 || Date.now() > expires) settled.failed += lines.length
  },
})
const base = 1760000000n * 1000000000n
const count = Number(seconds) * 10
let sent = 0
const writing = setInterval(() => {
  api.writePoint(new Point(measurement).intField('serial', sent).timestamp(String(base + BigInt(sent) * 1000000n)))
  sent += 1
  if (sent === count) clearInterval(writing)
}, 100)
const deadline = Date.now() + (Number(seconds) + 120) * 1000
const waiting = setInterval(async () => {
  if (settled.written + settled.failed < count && Date.now() < deadline) return
  clearInterval(waiting)
  await api.close()
  console.log(JSON.stringify({sent, ...settled}))
}, 200)
