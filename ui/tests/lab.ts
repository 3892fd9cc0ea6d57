// `farshore up --console`, and what a person does beside the browser.

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

export const ROOT = resolve(import.meta.dirname, "../..");
const PROGRAM = process.env.FARSHORE ?? join(ROOT, "target/release/farshore");

/** The command that applies an object. */
export const apply = (object: object) => `echo '${JSON.stringify(object)}' | kubectl apply -f -`;

/** Makes Testudo notice a lost site within seconds. */
export const QUICK_PROBES = {
  apiVersion: "testudo.softcdata.com/v1",
  kind: "OperatorRuntimeConfig",
  metadata: { name: "default", namespace: "disaster-system" },
  spec: { cluster: { reconcileInterval: "5s" } },
};

export class Lab {
  readonly dir = mkdtempSync(join(tmpdir(), "farshore-"));
  url = "";
  /** The one that the lab prints: an administrator's. */
  token = "";
  private process?: ChildProcess;

  async start(...flags: string[]) {
    const engine = process.env.FARSHORE_ENGINE ?? "embedded";
    const child = spawn(PROGRAM, ["up", "--console=0", "--dir", this.dir, "--engine", engine, ...flags]);
    this.process = child;
    let said = "";
    await new Promise<void>((ready, failed) => {
      child.on("error", failed).on("exit", () => failed(new Error(said)));
      for (const output of [child.stdout, child.stderr]) {
        output.on("data", (text) => {
          said += text;
          if (said.includes("lab is ready")) ready();
        });
      }
    });
    [, this.url = "", this.token = ""] = said.match(/console: (\S+)\s+login token: (\S+)/) ?? [];
  }

  async stop() {
    if (this.process?.kill()) await once(this.process, "exit");
  }

  /** Runs a shell command in the repository, with the lab's kubeconfig and its folder in `$LAB`. */
  async run(command: string) {
    const env = { ...process.env, KUBECONFIG: join(this.dir, "kubeconfig"), LAB: this.dir };
    return (await promisify(execFile)("sh", ["-ec", command], { cwd: ROOT, env })).stdout.trim();
  }

  fault(what: string) {
    return this.run(`"${PROGRAM}" fault --dir $LAB ${what}`);
  }

  /** The token of a new user, who has a ClusterRole everywhere or in one namespace. */
  async user(name: string, role?: string, namespace?: string) {
    await this.run(`kubectl create serviceaccount ${name}`);
    const binding = namespace ? `-n ${namespace} rolebinding` : "clusterrolebinding";
    if (role)
      await this.run(`kubectl create ${binding} ${name} --clusterrole=${role} --serviceaccount=default:${name}`);
    return this.run(`kubectl create token ${name}`);
  }
}
