// Builds elements. Strings enter the page only through textContent.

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
 * Replaces the content of `parent`, unless that would take away the user's selection. A focused link stays focused.
 *
 * @param {HTMLElement} parent
 * @param {Node} content
 */
export function replace(parent, content) {
  const selection = getSelection();
  if (selection && !selection.isCollapsed && parent.contains(selection.anchorNode)) return;
  const links = () => [...parent.querySelectorAll("a")];
  const focused = links().find((link) => link === document.activeElement);
  parent.replaceChildren(content);
  const successor = links().find((link) => link.href === focused?.href);
  successor?.focus({ preventScroll: true });
}
