// Builds elements. A string always becomes a text node, so no name from a database is ever parsed as HTML.

/** @typedef {Node | string | null | undefined | false} Child */
/** @typedef {"good" | "warning" | "danger" | ""} Tone */

/**
 * Creates an element. A function under a name such as `onclick` is a listener. `true` is an attribute without a value,
 * and attributes and children that are false or missing are left out.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} attributes
 * @param {...(Child | Child[])} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, attributes = {}, ...children) {
  const created = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") created.addEventListener(name.slice("on".length), value);
    else if (value !== false && value != null) created.setAttribute(name, value === true ? "" : String(value));
  }
  for (const child of children.flat()) {
    if (child) created.append(child);
  }
  return created;
}

/**
 * Creates a message. Screen readers announce one of the tone `danger` at once.
 * @param {Tone} tone
 * @param {...Child} children
 * @returns {HTMLElement}
 */
export function notice(tone, ...children) {
  return element("p", { class: `notice ${tone}`, role: tone === "danger" && "alert" }, children);
}

/**
 * @param {Tone} tone
 * @param {string} text
 * @returns {HTMLElement}
 */
export function badge(tone, text) {
  return element("span", { class: `badge ${tone}` }, text);
}

/**
 * Gives an element these children, and keeps the nodes that it has where it can. So a refresh leaves focus, selected
 * text and scroll positions alone. A kept element keeps its listeners: `data-key` tells apart those that must not.
 * @param {Element} parent
 * @param {...(Child | Child[])} children
 * @returns {void}
 */
export function update(parent, ...children) {
  updateChildren(parent, element("div", {}, ...children));
}

/**
 * @param {Element} shown
 * @param {Element} wanted
 * @returns {void}
 */
function updateChildren(shown, wanted) {
  const children = [...wanted.childNodes];
  const keys = new Set(children.map(keyOf));
  for (const child of [...shown.childNodes]) {
    if (!keys.has(keyOf(child))) child.remove();
  }
  let current = shown.firstChild;
  for (const child of children) {
    if (current && keyOf(current) === keyOf(child)) {
      updateNode(current, child);
      current = current.nextSibling;
    } else {
      shown.insertBefore(child, current);
    }
  }
  while (shown.childNodes.length > children.length) shown.lastChild?.remove();
}

/**
 * @param {Node} shown
 * @param {Node} wanted
 * @returns {void}
 */
function updateNode(shown, wanted) {
  if (shown.isEqualNode(wanted)) return;
  if (!(shown instanceof Element && wanted instanceof Element)) {
    shown.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of shown.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) shown.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) shown.setAttribute(name, value);
  updateChildren(shown, wanted);
}

/**
 * @param {Node} node
 * @returns {string}
 */
function keyOf(node) {
  return node instanceof Element ? `${node.nodeName} ${node.getAttribute("data-key")}` : node.nodeName;
}
