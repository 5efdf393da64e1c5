// Views are plain data made by h(). render() changes the page until it matches them.
//
// Text is set as text and attributes as attributes: nothing here reads markup. Elements that stay keep their focus,
// selection and scroll position, so views can be made anew at each change of the cluster.

/** @typedef {Dom.Props} Props */
/** @typedef {Dom.ElementView} ElementView */
/** @typedef {Dom.View} View */

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "rect", "path", "line", "title", "g", "circle", "ellipse", "polyline", "polygon"]);
/** Set on the object, since the attributes are only initial values. */
const LIVE = new Set(["value", "checked", "disabled", "selected"]);

/**
 * What each node was made from.
 * @type {WeakMap<Node, ElementView>}
 */
const shown = new WeakMap();

/**
 * An element. Properties are its attributes; `onclick` and the like are functions, `key` names it among its siblings,
 * `style` holds CSS properties, and `mounted` is called with the node once it is on the page. With `isForeign` a library
 * fills the element.
 *
 * Views that are false or null keep their place, so that the siblings after them stay the same elements.
 *
 * @param {string} tag
 * @param {Props | null} [props]
 * @param {View[]} children
 * @returns {ElementView}
 */
export function h(tag, props, ...children) {
  return { tag, props: props ?? {}, children };
}

/**
 * @param {Element} parent
 * @param {View} view
 */
export function render(parent, view) {
  updateChildren(parent, flatten([view]));
}

/**
 * @param {View[]} views
 * @returns {(ElementView | string)[]}
 */
function flatten(views) {
  /** @type {(ElementView | string)[]} */
  const flat = [];
  for (const view of views) {
    if (Array.isArray(view)) {
      flat.push(...flatten(view));
    } else if (typeof view === "object" && view) {
      flat.push(view);
    } else {
      flat.push(view === null || view === undefined || typeof view === "boolean" ? "" : String(view));
    }
  }
  return flat;
}

/** @param {Node | null} node */
const keyOf = (node) => (node ? shown.get(node)?.props.key : undefined);

/**
 * @param {Element} parent
 * @param {(ElementView | string)[]} views
 */
function updateChildren(parent, views) {
  const wanted = new Set();
  for (const view of views) {
    if (typeof view === "object" && view.props.key !== undefined) wanted.add(view.props.key);
  }
  /** @type {Map<string, ChildNode>} */
  const keyed = new Map();
  for (let node = parent.firstChild; node; ) {
    const next = node.nextSibling;
    const key = keyOf(node);
    if (key !== undefined && wanted.has(key)) {
      keyed.set(key, node);
    } else if (key !== undefined) {
      node.remove();
    }
    node = next;
  }
  let next = parent.firstChild;
  for (const view of views) {
    const key = typeof view === "object" ? view.props.key : undefined;
    const candidate = key === undefined ? (keyOf(next) === undefined ? next : null) : keyed.get(key);
    if (candidate && isSameKind(candidate, view)) {
      if (candidate === next) {
        next = next.nextSibling;
      } else {
        parent.insertBefore(candidate, next);
      }
      update(candidate, view);
      continue;
    }
    const created = create(view);
    if (candidate) {
      if (candidate === next) next = next.nextSibling;
      candidate.replaceWith(created);
    } else {
      parent.insertBefore(created, next);
    }
    if (typeof view === "object" && view.props.mounted) queueMicrotask(() => view.props.mounted(created));
  }
  while (next) {
    const surplus = next;
    next = next.nextSibling;
    surplus.remove();
  }
}

/**
 * @param {Node} node
 * @param {ElementView | string} view
 */
function isSameKind(node, view) {
  return typeof view === "string" ? node.nodeType === Node.TEXT_NODE : shown.get(node)?.tag === view.tag;
}

/**
 * @param {ElementView | string} view
 * @returns {ChildNode}
 */
function create(view) {
  if (typeof view === "string") return document.createTextNode(view);
  const node = SVG_TAGS.has(view.tag) ? document.createElementNS(SVG, view.tag) : document.createElement(view.tag);
  change(/** @type {HTMLElement} */ (node), { tag: view.tag, props: {}, children: [] }, view);
  return node;
}

/**
 * @param {Node} node
 * @param {ElementView | string} view
 */
function update(node, view) {
  if (typeof view === "string") {
    if (node.nodeValue !== view) node.nodeValue = view;
    return;
  }
  const old = shown.get(node);
  if (old && old !== view) change(/** @type {HTMLElement} */ (node), old, view);
}

/**
 * @param {HTMLElement} node
 * @param {ElementView} old
 * @param {ElementView} view
 */
function change(node, old, view) {
  shown.set(node, view);
  // First the children: the value of a select is one of them.
  if (!view.props.isForeign) updateChildren(node, flatten(view.children));
  for (const name of Object.keys(old.props)) {
    if (!(name in view.props)) set(node, name, undefined);
  }
  for (const [name, value] of Object.entries(view.props)) {
    // What the user types into a field stays until the view wants something else there.
    if (old.props[name] !== value) set(node, name, value);
  }
}

/**
 * @param {HTMLElement} node
 * @param {string} name
 * @param {any} value
 */
function set(node, name, value) {
  /** @type {any} */
  const object = node;
  if (name === "key" || name === "mounted" || name === "isForeign") return;
  if (name.startsWith("on")) {
    object[name] = value ?? null;
  } else if (LIVE.has(name)) {
    // Setting the same value would move the cursor.
    if (object[name] !== (value ?? "")) object[name] = value ?? "";
  } else if (name === "style") {
    for (const [property, text] of Object.entries(value ?? {})) node.style.setProperty(property, String(text));
  } else if (value === undefined || value === null || value === false) {
    node.removeAttribute(name);
  } else {
    node.setAttribute(name, value === true ? "" : String(value));
  }
}
