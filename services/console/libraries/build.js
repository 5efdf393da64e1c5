// Bundles the console's libraries into ../assets/vendor: npm ci && node build.js
//
// The results are in git, so that building Forestay needs no Node.js. tests/clients/console/run checks that they are current.

import fs from "node:fs";
import path from "node:path";

import { build } from "esbuild";

const OUT = "../assets/vendor";
const LICENSES = ["MIT", "ISC"];
/** Inline styles of xterm.js, how often each occurs, and the same through the CSS object model. @type {[RegExp, number, string][]} */
const INLINE_STYLES = [
  [/[\w.]+\.createElement\("style"\)/g, 3, "new AdoptedStyle()"],
  [/(\w+)\.setAttribute\("style",(`[^`]*`)\)/g, 1, "$1.style.cssText=$2"],
];

/** @type {import("esbuild").Plugin} */
const withoutInlineStyles = {
  name: "without inline styles",
  setup({ onLoad }) {
    onLoad({ filter: /xterm\.mjs$/ }, (file) => {
      let contents = fs.readFileSync(file.path, "utf8");
      for (const [pattern, count, replacement] of INLINE_STYLES) {
        const found = contents.match(pattern)?.length ?? 0;
        if (found !== count) throw new Error(`xterm.js has ${pattern} ${found} times, not ${count}: adapt INLINE_STYLES to this version`);
        contents = contents.replace(pattern, replacement);
      }
      return { contents: `import { AdoptedStyle } from "../../../../adopted-style.js";${contents}` };
    });
  },
};

const { metafile } = await build({
  entryPoints: ["codemirror.js", "icons.js", "xterm.js", { in: "@xterm/xterm/css/xterm.css", out: "xterm" }],
  outdir: OUT,
  bundle: true,
  format: "esm",
  minify: true,
  lineLimit: 500,
  legalComments: "none",
  metafile: true,
  plugins: [withoutInlineStyles],
});

const bundled = Object.values(metafile.outputs).flatMap(({ inputs }) => Object.entries(inputs).filter(([, { bytesInOutput }]) => bytesInOutput > 0));
const folders = new Set(bundled.flatMap(([file]) => /^node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []));
const notices = [...folders].sort().map((folder) => {
  const { name, version, license } = JSON.parse(fs.readFileSync(path.join(folder, "package.json"), "utf8"));
  if (!LICENSES.includes(license)) throw new Error(`${name} has the license ${license}: only ${LICENSES.join(" and ")} are bundled`);
  const file = fs.readdirSync(folder).find((file) => /^licen[cs]e/i.test(file));
  if (!file) throw new Error(`${name} has no file with its license: use a version that has one`);
  return `\n======== ${name} ${version}: ${license}\n${fs.readFileSync(path.join(folder, file), "utf8").trim()}\n`;
});
fs.writeFileSync(path.join(OUT, "licenses.txt"), notices.join(""));
