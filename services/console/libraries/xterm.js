// What the console uses of xterm.js.
export { FitAddon } from "@xterm/addon-fit";
export { Terminal } from "@xterm/xterm";
