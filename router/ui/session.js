// Keeps the user's token for as long as the tab is open, and has the form that asks for it.

import { showDialog } from "./dialogs.js";
import { element, notice } from "./dom.js";
import { storageKey } from "./storage.js";

/**
 * The open form, which all refused requests share.
 * @type {Promise<boolean> | null}
 */
let pendingSignIn = null;

/** @returns {string} The token, or an empty string. */
export function currentToken() {
  return sessionStorage.getItem(storageKey("token")) ?? "";
}

/**
 * Asks for a token. Resolves to false if the user closes the form.
 * @param {string} refusal The reason for which the last token was refused, or an empty string.
 * @returns {Promise<boolean>}
 */
export function signIn(refusal) {
  pendingSignIn ??= askForToken(refusal).finally(() => (pendingSignIn = null));
  return pendingSignIn;
}

/**
 * Forgets the token, and all that was read with it.
 * @returns {void}
 */
export function signOut() {
  storeToken("");
  sessionStorage.removeItem(storageKey("draft"));
  location.reload();
}

/**
 * @param {string} refusal
 * @returns {Promise<boolean>}
 */
async function askForToken(refusal) {
  if (refusal) storeToken("");
  const input = element("input", {
    type: "password",
    "aria-label": "Token",
    placeholder: "Token",
    autocomplete: "off",
    autofocus: true,
    required: true,
    pattern: "\\s*[!-~]+\\s*",
    title: "A token has only ASCII letters, digits and punctuation.",
  });
  const isSubmitted = await showDialog("Sign in", element("button", { class: "primary" }, "Sign in"), [
    element("p", { class: "muted" }, "This cluster needs a token. It is kept until you close this tab."),
    refusal && notice("danger", refusal),
    input,
  ]);
  if (isSubmitted) storeToken(input.value.trim());
  return isSubmitted;
}

/**
 * @param {string} token
 * @returns {void}
 */
function storeToken(token) {
  if (token) sessionStorage.setItem(storageKey("token"), token);
  else sessionStorage.removeItem(storageKey("token"));
  dispatchEvent(new Event("tokenchange"));
}
