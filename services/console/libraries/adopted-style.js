// Stands in for the <style> elements of xterm.js, which the console's Content-Security-Policy forbids.

export class AdoptedStyle extends HTMLElement {
  sheet = new CSSStyleSheet();

  /** @param {string} css */
  set textContent(css) {
    this.sheet.replaceSync(css);
  }

  connectedCallback() {
    document.adoptedStyleSheets = [...document.adoptedStyleSheets, this.sheet];
  }

  disconnectedCallback() {
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => sheet !== this.sheet);
  }
}

customElements.define("adopted-style", AdoptedStyle);
