// The Tokens page: lists, creates and revokes tokens. The browser draws each secret, and shows it once.

import { isOutcomeUnknown, request, requestJson } from "./api.js";
import { card, table } from "./cards.js";
import { showDialog } from "./dialogs.js";
import { badge, element, notice } from "./dom.js";
import { counted, formatSecond } from "./format.js";
import { DURATION, labelled, textInput } from "./forms.js";
import { ManagedList, rowButton } from "./management.js";

/** @typedef {{name: string, roles: string, created: string, expires: string | null, expired: boolean}} TokenRecord */

const SECRET_BYTES = 32;

/** @type {import("./main.js").ConsolePage["mount"]} */
export function mount(root, _parameters, signal) {
  const actions = [element("button", { class: "primary", onclick: () => create(page) }, "Create token")];
  /** @type {ManagedList} */
  const page = new ManagedList(root, { title: "Tokens", actions, load: () => tokenList(page, signal) });
  page.reload();
}

/**
 * @param {ManagedList} page
 * @param {AbortSignal} signal
 * @returns {Promise<import("./dom.js").Child[]>}
 */
async function tokenList(page, signal) {
  /** @type {{enforced: boolean, tokens: TokenRecord[]}} */
  const { enforced, tokens } = await requestJson("api/tokens", { signal });
  /** @type {import("./cards.js").TableColumn<TokenRecord>[]} */
  const columns = [
    { title: "Name", kind: "wrap", cell: ({ name }) => name },
    { title: "Roles", kind: "wrap", cell: ({ roles }) => roles },
    { title: "Created (UTC)", cell: ({ created }) => formatSecond(created) },
    {
      title: "Expires (UTC)",
      cell: ({ expires, expired }) =>
        expired ? badge("warning", "expired") : expires ? formatSecond(expires) : "never",
    },
    { title: "Actions", kind: "actions", cell: ({ name }) => rowButton("Revoke", name, () => revoke(page, name)) },
  ];
  return [
    !enforced &&
      notice(
        "warning",
        "Authentication is off. Tokens are enforced after ",
        element("code", {}, "meridian auth enable"),
        ".",
      ),
    tokens.length === 0
      ? element("p", { class: "card empty" }, "There are no tokens yet.")
      : card(
          "Access tokens",
          counted(tokens.length, "token"),
          table(columns, tokens, ({ name }) => name),
        ),
  ];
}

/**
 * @param {ManagedList} page
 * @returns {Promise<void>}
 */
async function create(page) {
  const name = textInput("Name", { required: true });
  const lists = ["read", "write to", "delete from"].map((verb) =>
    textInput(`May ${verb} these databases`, { placeholder: "metrics, logs or *" }),
  );
  const flags = ["Admin", "Backup", "Monitor"].map((role) => textInput(role, { type: "checkbox" }));
  const expires = textInput("Expires after, such as 90d", { ...DURATION, placeholder: "never" });
  const bytes = crypto.getRandomValues(new Uint8Array(SECRET_BYTES));
  const secret = `mrd_${Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
  const perform = async () => {
    const [read, write, remove] = lists.map(({ value }) =>
      value
        .split(",")
        .map((one) => one.trim())
        .filter(Boolean),
    );
    const [admin, backup, monitor] = flags.map(({ checked }) => checked);
    const roles = { read, write, delete: remove, admin, backup, monitor };
    const body = JSON.stringify({ name: name.value.trim(), secret, expires: expires.value.trim() || null, ...roles });
    await request("api/tokens", { method: "POST", body }).catch((error) => {
      if (isOutcomeUnknown(error)) error.message += " If the token is listed, revoke it and create it again.";
      throw error;
    });
    return `Created token "${name.value.trim()}".`;
  };
  const content = [
    ...[name, ...lists].map(labelled),
    element("div", { class: "row" }, flags.map(labelled)),
    labelled(expires),
  ];
  if (!(await page.ask({ title: "Create token", action: "Create", content, perform }))) return;
  const shown = textInput("Secret", {
    value: secret,
    readonly: true,
    autofocus: true,
    class: "secret",
    onfocus: () => shown.select(),
  });
  const copy = element("button", { class: "primary" }, "Copy");
  await showDialog("Copy the secret", copy, [element("p", {}, "It is not shown again."), labelled(shown)], async () => {
    shown.select();
    // Unlike the Clipboard API, this also works without HTTPS.
    copy.textContent = document.execCommand("copy") ? "Copied" : "Press Ctrl-C";
    return false;
  });
}

/**
 * @param {ManagedList} page
 * @param {string} name
 * @returns {Promise<boolean>}
 */
function revoke(page, name) {
  const perform = async () => {
    await request(`api/tokens?${new URLSearchParams({ name })}`, { method: "DELETE" });
    return `Revoked token "${name}".`;
  };
  const content = [element("p", {}, "Every router rejects the token within 10 seconds. This cannot be undone.")];
  return page.ask({ title: `Revoke ${name}?`, action: "Revoke", content, nameToType: name, perform });
}
