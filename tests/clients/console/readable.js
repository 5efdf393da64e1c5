// What keeps people from reading or using a page. It runs in the page.

/** WCAG 2.2, 1.4.3: for text of normal size. */
export function faults() {
  const CONTRAST_MIN = 4.5;
  const found = [];
  const name = (node) => `${node.tagName.toLowerCase()} ${JSON.stringify(node.textContent.trim().slice(0, 40))}`;
  if (document.documentElement.scrollWidth > innerWidth) found.push(`the page is ${document.documentElement.scrollWidth} pixels wide`);
  if (document.querySelectorAll("h1").length !== 1) found.push("it has not one title");
  for (const field of document.querySelectorAll("input, select, textarea")) {
    if (!field.labels?.length && !field.ariaLabel) found.push(`${name(field)} has no label`);
  }
  for (const control of document.querySelectorAll("button, a")) {
    if (!control.textContent.trim() && !control.ariaLabel) found.push(`${name(control)} has no name`);
  }
  const ids = [...document.querySelectorAll("[id]")].map((node) => node.id);
  if (new Set(ids).size !== ids.length) found.push(`an id is there twice: ${ids}`);

  const color = (text) => /^rgba?\(([\d.]+), ([\d.]+), ([\d.]+)(?:, ([\d.]+))?\)$/.exec(text)?.slice(1).map((part) => Number(part ?? 1));
  const luminance = (rgb) => {
    const [r, g, b] = rgb.slice(0, 3).map((part) => part / 255).map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4));
    return 0.2126 * r + 0.7152 * g + 0.0722 * b;
  };
  const background = (node) => {
    for (let at = node; at; at = at.parentElement) {
      const found = color(getComputedStyle(at).backgroundColor);
      if (found?.[3] === 1) return found;
    }
    return [255, 255, 255];
  };
  for (const node of document.querySelectorAll("#page *")) {
    const hasText = [...node.childNodes].some((child) => child.nodeType === Node.TEXT_NODE && child.nodeValue.trim());
    if (!hasText || !node.checkVisibility() || node.closest("svg")) continue;
    const text = color(getComputedStyle(node).color);
    if (!text) continue;
    const [light, dark] = [luminance(text), luminance(background(node))].sort((a, b) => b - a);
    const contrast = (light + 0.05) / (dark + 0.05);
    if (contrast < CONTRAST_MIN) found.push(`${name(node)} has a contrast of ${contrast.toFixed(1)}`);
  }
  return found;
}
