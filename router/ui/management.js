// What the pages for admins share: a list that is loaded again after each change, and dialogs that make a change.

import { isOutcomeUnknown, messageOf } from "./api.js";
import { pageHeading } from "./cards.js";
import { showDialog } from "./dialogs.js";
import { element, notice, update } from "./dom.js";
import { labelled, textInput } from "./forms.js";
import { denial, isDenied } from "./poll.js";

/** @import { Child } from "./dom.js" */

/**
 * @typedef {object} ChangeForm
 * @property {string} title
 * @property {string} action The text of the button that makes the change.
 * @property {Child[]} content
 * @property {string} [nameToType] Marks the change as destructive.
 * @property {() => Promise<string>} perform Returns the sentence that reports the change.
 */

export class ManagedList {
  #outcome = element("div", { role: "status" });
  #content = element("div", { class: "stack" }, element("p", { class: "empty" }, "Loading…"));
  #load;

  /**
   * @param {HTMLElement} root
   * @param {{title: string, actions: Child[], load: () => Promise<Child[]>}} page
   */
  constructor(root, { title, actions, load }) {
    const refresh = element("button", { onclick: () => this.reload() }, "Refresh");
    this.#load = load;
    root.className = "stack";
    root.append(pageHeading(title, element("div", { class: "row" }, refresh, actions)), this.#outcome, this.#content);
  }

  async reload() {
    this.show(await this.#load().catch(failureNotice));
  }

  /** @param {Child | Child[]} content */
  show(content) {
    update(this.#content, content);
  }

  /**
   * Makes a change that needs no question.
   * @param {() => Promise<string>} perform
   */
  async change(perform) {
    update(this.#outcome, await perform().then((text) => notice("good", text), changeFailure));
    await this.reload();
  }

  /**
   * Asks for a change in a dialog, which shows its failure and lets the user try again.
   * @param {ChangeForm} form
   * @returns {Promise<boolean>} True if the change was made.
   */
  async ask({ title, action, content, nameToType, perform }) {
    const failure = element("div");
    const submit = element("button", { class: nameToType === undefined ? "primary" : "destructive" }, action);
    const fields = [...content, nameToType !== undefined && nameCheck(nameToType), failure];
    fields
      .find((field) => field instanceof HTMLLabelElement)
      ?.querySelector("input")
      ?.toggleAttribute("autofocus", true);
    return showDialog(title, submit, fields, async () => {
      try {
        update(this.#outcome, notice("good", await perform()));
        return true;
      } catch (error) {
        update(failure, changeFailure(error));
        // The user may have closed the dialog meanwhile.
        if (!failure.isConnected) update(this.#outcome, changeFailure(error));
        return false;
      } finally {
        this.reload();
      }
    });
  }
}

/**
 * @param {string} action
 * @param {string} object Tells screen readers the buttons of different rows apart.
 * @param {() => unknown} onclick
 * @returns {HTMLElement}
 */
export function rowButton(action, object, onclick) {
  const style = /^(Drop|Delete|Revoke)$/.test(action) ? "quiet danger" : "quiet";
  return element("button", { class: style, "aria-label": `${action} ${object}`, "data-key": action, onclick }, action);
}

/**
 * @param {unknown} error
 * @returns {HTMLElement}
 */
export function failureNotice(error) {
  return isDenied(error) ? denial(messageOf(error)) : notice("danger", messageOf(error));
}

/**
 * @param {unknown} error
 * @returns {HTMLElement}
 */
function changeFailure(error) {
  return notice("danger", messageOf(error), isOutcomeUnknown(error) && " The change may or may not have been made.");
}

/**
 * @param {string} name
 * @returns {HTMLElement}
 */
function nameCheck(name) {
  const input = textInput(`Type ${name} to confirm`, { required: true });
  input.addEventListener("input", () =>
    input.setCustomValidity(input.value === name ? "" : "The name does not match."),
  );
  return labelled(input);
}
