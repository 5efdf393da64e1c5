// Chromium, for the browser tests.

import { chromium } from "playwright-core";

import { faults } from "./readable.js";

const SIZES = { phone: { width: 360, height: 740 }, desktop: { width: 1280, height: 900 } };
const FLAGS = [
  "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
  "--disable-component-update", "--disable-sync",
];
/** Where screenshots go, for people to look at. */
const pictures = process.env.CONSOLE_PICTURES;
/** What no page may do: report errors, or ask other servers. */
export const complaints = [];

export async function openPage(browser, timeout, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, ...options });
  context.setDefaultTimeout(timeout);
  const opened = await context.newPage();
  opened.on("pageerror", (error) => complaints.push(error.stack));
  opened.on("console", (message) => message.text().includes("Content Security Policy") && complaints.push(message.text()));
  opened.on("request", (request) => {
    const { hostname } = new URL(request.url());
    if (hostname !== "127.0.0.1") complaints.push(`a request to ${hostname}`);
  });
  return opened;
}

/** Checks the layout of the current page at both widths. */
export async function inspectLayout(page, name) {
  await page.getByRole("main").getByText("Loading…").first().waitFor({ state: "detached" });
  for (const [device, size] of Object.entries(SIZES)) {
    await page.setViewportSize(size);
    complaints.push(...(await page.evaluate(faults)).map((fault) => `${name}, ${device}: ${fault}`));
    await screenshot(page, `${name}-${device}`, { fullPage: true });
  }
}

export function launch() {
  const args = process.getuid() === 0 ? [...FLAGS, "--no-sandbox"] : FLAGS;
  return chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args });
}

export async function screenshot(page, name, options = {}) {
  if (pictures) await page.screenshot({ path: `${pictures}/${name}.png`, ...options });
}
