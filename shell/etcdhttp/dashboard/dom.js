// Builds elements. Strings enter the page only as text nodes.

/**
 * @param {string} id
 * @returns {HTMLElement}
 */
export function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no #${id}`);
  return found;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string} className
 * @param {string | Node[]} content
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, className = "", content = []) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  if (typeof content === "string") made.textContent = content;
  else made.append(...content);
  return made;
}

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @returns {SVGElement}
 */
export function shape(tag, attributes) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, String(value));
  return made;
}

/**
 * Gives `parent` this content, and keeps every node that is already right. A selection, the focus and a click in progress
 * therefore survive, and a screen reader announces only changes. `data-key` tells siblings apart that may change their order.
 *
 * @param {Element} parent
 * @param {string | Node[]} content
 */
export function update(parent, content) {
  const wanted = typeof content === "string" ? [new Text(content)] : content;
  const unused = [...parent.childNodes];
  const nodes = wanted.map((model) => {
    const at = unused.findIndex((node) => node.nodeName === model.nodeName && keyOf(node) === keyOf(model));
    const [node] = at < 0 ? [] : unused.splice(at, 1);
    if (node) imitate(node, model);
    return node ?? model;
  });
  for (const node of unused) node.remove();
  // Moving a node would end the selection in it, so the others move around it.
  const selected = getSelection()?.anchorNode ?? null;
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next || node.contains(selected)) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** @param {Node} node */
function keyOf(node) {
  return node instanceof Element ? node.getAttribute("data-key") : null;
}

/**
 * @param {Node} node
 * @param {Node} model Of the same type.
 */
function imitate(node, model) {
  if (!(node instanceof Element && model instanceof Element)) {
    if (node.nodeValue !== model.nodeValue) node.nodeValue = model.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!model.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of model.attributes) {
    if (node.getAttribute(name) === value) continue;
    // The Content-Security-Policy forbids the attribute, but not the property.
    if (name === "style" && node instanceof HTMLElement) node.style.cssText = value;
    else node.setAttribute(name, value);
  }
  update(node, [...model.childNodes]);
}
