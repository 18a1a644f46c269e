// The Connect page: snippets for clients, with this router's address and a database. No token is ever put into one.

import { influxql } from "./api.js";
import { pageHeading } from "./cards.js";
import { element } from "./dom.js";
import { labelled, segments, textInput } from "./forms.js";
import { currentToken } from "./session.js";

/** @typedef {{url: string, db: string, needsToken: boolean}} Target `url` has no slash at its end. */
/** @typedef {{title: string, manual: string, remark: string, snippet: (target: Target) => string}} Client */

/** JSON's strings are also those of Python, TOML and YAML. */
const text = JSON.stringify;
const LINE = "example,room=hall celsius=21.5";
const QUERY = "SELECT * FROM example ORDER BY time DESC LIMIT 10";

/** @type {Record<string, Client>} */
const CLIENTS = {
  curl: {
    title: "curl",
    manual: "reference/http.md",
    remark: "This writes a row in line protocol, and reads it with SQL.",
    snippet: ({ url, db, needsToken }) => {
      const curl = `curl --fail-with-body${needsToken ? ' -H "Authorization: Bearer $MERIDIAN_TOKEN"' : ""}`;
      const at = (/** @type {string} */ route) =>
        `'${`${url}/api/v3/${route}?${new URLSearchParams({ db })}`.replaceAll("'", "%27")}'`;
      const write = `${curl} ${at("write_lp")} \\\n  --data-binary '${LINE}'`;
      return `${write}\n\n${curl} --get ${at("query_sql")} \\\n  --data-urlencode 'q=${QUERY}'`;
    },
  },
  python: {
    title: "Python",
    manual: "using/clients.md",
    remark: "Install the client with: pip install influxdb-client",
    snippet: ({ url, db, needsToken }) => `${needsToken ? "import os\n" : ""}from influxdb_client import InfluxDBClient
from influxdb_client.client.write_api import SYNCHRONOUS

bucket = ${text(db)}
token = ${needsToken ? 'os.environ["MERIDIAN_TOKEN"]' : '"none"'}
with InfluxDBClient(url=${text(url)}, token=token, org="none") as client:
    client.write_api(SYNCHRONOUS).write(bucket, record="${LINE}")
    flux = 'from(bucket: bucket) |> range(start: -1h) |> filter(fn: (r) => r._measurement == "example")'
    for row in client.query_api().query_stream(flux, params={"bucket": bucket}):
        print(row.get_time(), row["room"], row.get_value())`,
  },
  node: {
    title: "Node.js",
    manual: "reference/http.md",
    remark: "This needs no package.",
    snippet: ({ url, db, needsToken }) => `const db = ${text(db)};

async function post(route, body) {
  const headers = ${needsToken ? '{ Authorization: "Bearer " + process.env.MERIDIAN_TOKEN }' : "{}"};
  const response = await fetch(${text(`${url}/api/v3/`)} + route, { method: "POST", headers, body });
  if (!response.ok) throw new Error(await response.text());
  return response;
}

await post("write_lp?" + new URLSearchParams({ db }), "${LINE}");
const answer = await post("query_sql", JSON.stringify({ db, q: "${QUERY}" }));
console.log(await answer.json());`,
  },
  telegraf: {
    title: "Telegraf",
    manual: "using/clients.md",
    remark: "Add this to telegraf.conf. Create the database first, because Telegraf drops writes that get a 404.",
    snippet: ({ url, db, needsToken }) => `[[outputs.influxdb_v2]]
  urls = [${text(url)}]
  token = "${needsToken ? "${MERIDIAN_TOKEN}" : "none"}"
  organization = "none"
  bucket = ${text(db)}`,
  },
  prometheus: {
    title: "Prometheus",
    manual: "start/prometheus.md",
    remark: "Add this to prometheus.yml, and reload Prometheus.",
    snippet: ({ url, db, needsToken }) =>
      `remote_write:\n  - url: ${text(`${url}/prometheus/${encodeURIComponent(db)}/api/v1/write`)}` +
      (needsToken ? "\n    authorization: { credentials_file: /etc/prometheus/meridian.token }" : ""),
  },
  grafana: {
    title: "Grafana",
    manual: "using/clients.md",
    remark:
      "Save this in provisioning/datasources/meridian.yaml, or enter the values in a data source of type InfluxDB.",
    snippet: ({ url, db, needsToken }) => `apiVersion: 1
datasources:
  - name: Meridian
    type: influxdb
    access: proxy
    url: ${text(url)}
    jsonData: { dbName: ${text(db)} }
    user: grafana
    secureJsonData: { password: "${needsToken ? "$MERIDIAN_TOKEN" : "none"}" }`,
  },
};

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, parameters, signal) {
  const names = element("datalist", { id: "connect-databases" });
  const database = textInput("Database", {
    list: names.id,
    value: parameters.get("db"),
    placeholder: "demo",
    oninput: show,
  });
  const titles = Object.fromEntries(Object.entries(CLIENTS).map(([name, { title }]) => [name, title]));
  const tabs = segments("Client", titles, (name) => {
    chosen = name;
    show();
  });
  const [remark, more] = [element("p"), element("p", { class: "muted" })];
  const code = element("pre", { class: "snippet", tabindex: 0 });
  const copyButton = element("button", { "aria-live": "polite", onclick: copy });
  let chosen = "curl";

  function show() {
    const [client, needsToken] = [CLIENTS[chosen], Boolean(currentToken())];
    const url = new URL("..", location.href).href.slice(0, -1);
    tabs.show(chosen);
    code.textContent = client.snippet({ url, db: database.value.trim() || "demo", needsToken });
    remark.textContent = client.remark;
    more.textContent =
      (needsToken ? "The client needs a token of its own, which an admin creates on the page Tokens. " : "") +
      `The manual has more in docs/${client.manual}, and PostgreSQL's drivers in docs/using/sql.md.`;
    copyButton.textContent = "Copy";
  }

  async function copy() {
    getSelection()?.selectAllChildren(code);
    // Only a secure page has a clipboard.
    const isCopied = await navigator.clipboard?.writeText(code.textContent).then(
      () => true,
      () => false,
    );
    copyButton.textContent = isCopied ? "Copied" : "Press Ctrl-C";
  }

  const heading = pageHeading("Connect a client", null);
  const action = element("div", { class: "row spread" }, remark, copyButton);
  root.className = "stack connect";
  root.append(
    heading,
    element(
      "div",
      { class: "card stack" },
      element("div", { class: "row" }, labelled(database), names),
      tabs.root,
      action,
      code,
      more,
    ),
  );
  show();
  // Without a list, the user types a name. The request also finds out whether the router needs a token.
  influxql("SHOW DATABASES", { signal })
    .then(
      ([listing]) => {
        names.append(...(listing?.values ?? []).map(([name]) => new Option(name)));
        database.value ||= listing?.values?.[0][0] ?? "";
      },
      () => null,
    )
    .then(show);
}
