/** A cluster of its own for a test. */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { createInterface } from "node:readline";

/** It waits for the end of its input, so the cluster ends with this program even if that is killed. */
const COMMAND = ["sh", "-c", 'printf "%s\\n" "$KUBECONFIG"; exec cat'];

/** A sandbox did not start, or did not skip time. */
export class SandboxError extends Error {
  override name = "SandboxError";
}

export interface SandboxOptions {
  /** The number of fake nodes; one by default. */
  nodes?: number;
  /** `forestay`: by default $FORESTAY_PROGRAM, else the one in $PATH. */
  program?: string;
}

/** Runs `forestay sandbox` until it is closed. */
export class Sandbox {
  private constructor(
    /** The path of an administrator's kubeconfig. */
    readonly kubeconfig: string,
    private readonly child: ChildProcess,
    private readonly ended: Promise<unknown>,
  ) {}

  /** Resolves once the cluster is ready. */
  static start({ nodes = 1, program = process.env.FORESTAY_PROGRAM || "forestay" }: SandboxOptions = {}): Promise<Sandbox> {
    const child = spawn(program, ["sandbox", `--nodes=${nodes}`, "--", ...COMMAND], { stdio: ["pipe", "pipe", "inherit"] });
    const ended = new Promise<number | string | null>((resolve) => child.once("close", (code, signal) => resolve(code ?? signal)));
    return new Promise((resolve, reject) => {
      child.once("error", (error) => reject(new SandboxError(`cannot run ${program}: ${error.message}; install it, or set FORESTAY_PROGRAM`)));
      void ended.then((code) => reject(new SandboxError(`${program} sandbox exited with code ${code}; see its standard error`)));
      createInterface({ input: child.stdout }).once("line", (kubeconfig) => resolve(new Sandbox(kubeconfig, child, ended)));
    });
  }

  /** Skips time. What is due happens soon after this resolves. */
  advance(milliseconds: number): Promise<void> {
    const words = ["sandbox", "advance", `--kubeconfig=${this.kubeconfig}`, "--", `${milliseconds}ms`];
    return new Promise((resolve, reject) => {
      execFile(this.child.spawnfile, words, (error, _, said) => (error ? reject(new SandboxError(said.trim() || error.message)) : resolve()));
    });
  }

  /** Ends the cluster, and waits until its files are gone. */
  async close(): Promise<void> {
    this.child.stdin?.end();
    await this.ended;
  }
}
