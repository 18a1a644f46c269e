// Modal dialogs. The browser keeps the focus inside one, closes it on Escape, and then puts the focus back.

import { element } from "./dom.js";

/**
 * Asks before something is changed. Enter does not confirm until the user has moved to the button.
 * @param {{title: string, text: string, code: string, action: string}} question `action` names the confirming button.
 * @returns {Promise<boolean>}
 */
export function confirmAction({ title, text, code, action }) {
  const content = [element("p", {}, text), element("pre", { tabindex: 0 }, code)];
  return showDialog(title, element("button", { class: "destructive" }, action), content);
}

/**
 * Shows a form. Resolves to true if it is submitted, and to false if it is closed or the user goes to another view.
 * @param {string} title
 * @param {HTMLButtonElement} submit
 * @param {import("./dom.js").Child[]} content
 * @param {() => Promise<boolean>} [perform] Runs at each submission. The form stays open unless it returns true.
 * @returns {Promise<boolean>}
 */
export async function showDialog(title, submit, content, perform) {
  const dialog = element("dialog", { "aria-label": title });
  const close = element("button", { type: "button", autofocus: true, onclick: () => dialog.close() }, "Close");
  const buttons = element("div", { class: "row end" }, close, submit);
  submit.value = "submitted";
  dialog.append(element("form", { method: "dialog", class: "stack" }, element("h2", {}, title), content, buttons));
  dialog.addEventListener("submit", async (event) => {
    if (!perform) return;
    event.preventDefault();
    if (submit.ariaDisabled) return;
    submit.ariaDisabled = "true";
    if (await perform()) dialog.close(submit.value);
    submit.ariaDisabled = null;
  });
  document.body.append(dialog);
  dialog.showModal();
  const closed = new AbortController();
  addEventListener("hashchange", () => dialog.close(), { signal: closed.signal });
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  closed.abort();
  dialog.remove();
  return dialog.returnValue === submit.value;
}
