// Shows the page that the URL's fragment names, as in `#/explore?db=demo`.

import * as cluster from "./cluster.js";
import * as connect from "./connect.js";
import * as databases from "./databases.js";
import { element, notice } from "./dom.js";
import * as explore from "./explore.js";
import * as upload from "./import.js";
import * as jobs from "./jobs.js";
import * as overview from "./overview.js";
import * as queries from "./queries.js";
import { currentToken, signOut } from "./session.js";
import * as tokens from "./tokens.js";

/** @typedef {(parameters: URLSearchParams) => void} ParameterListener */

/**
 * `mount` fills `root`, and `signal` aborts when the user leaves. A page that returns a listener stays mounted when
 * only its parameters change.
 * @typedef {object} ConsolePage
 * @property {(root: HTMLElement, parameters: URLSearchParams, signal: AbortSignal) => ParameterListener | void} mount
 */

/** @type {Map<string, ConsolePage>} */
const PAGES = new Map(
  Object.entries({ overview, cluster, explore, import: upload, connect, databases, queries, jobs, tokens }),
);

/** @type {{name: string, left: AbortController, listener: ParameterListener | void} | null} */
let mounted = null;

addEventListener("hashchange", showPage);
addEventListener("tokenchange", showSignOut);
document.getElementById("sign-out")?.addEventListener("click", signOut);
upload.takeDroppedFiles();
showSignOut();
showPage();

/** @returns {void} */
function showPage() {
  const [, path, search] = /^#?\/?([^?]*?)\/?(\?.*)?$/s.exec(location.hash) ?? [];
  const name = path || "overview";
  const parameters = new URLSearchParams(search);
  if (mounted?.name === name && mounted.listener) return mounted.listener(parameters);
  mounted?.left.abort();
  markCurrentLink(name);
  const root = element("div");
  const left = new AbortController();
  document.querySelector("main")?.replaceChildren(root);
  const page = PAGES.get(name);
  if (!page) root.append(notice("danger", `There is no page "${name}". Choose one above.`));
  mounted = { name, left, listener: page?.mount(root, parameters, left.signal) };
}

/**
 * @param {string} name
 * @returns {void}
 */
function markCurrentLink(name) {
  document.title = "Meridian";
  for (const link of document.querySelectorAll(".top-bar nav a")) {
    const isCurrent = link.getAttribute("href") === `#/${name}`;
    link.ariaCurrent = isCurrent ? "page" : null;
    if (isCurrent) document.title = `${link.textContent} · Meridian`;
  }
}

/** @returns {void} */
function showSignOut() {
  document.getElementById("sign-out")?.toggleAttribute("hidden", !currentToken());
}
