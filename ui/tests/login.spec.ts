// OpenID Connect with real parts: a certified provider, and a kube-apiserver that trusts it.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:https";
import { type AddressInfo, createServer as listener } from "node:net";
import { join } from "node:path";
import { expect } from "@playwright/test";
import Provider from "oidc-provider";
import { test } from "./browser";
import { Lab } from "./lab";

const ASSETS = process.env.KUBEBUILDER_ASSETS ?? "";
const lab = new Lab();
const file = (name: string) => join(lab.dir, name);
const programs: ChildProcess[] = [];
const grants: unknown[] = [];
let server: Server;

async function freePort() {
  const socket = listener().listen(0, "127.0.0.1");
  await once(socket, "listening");
  const { port } = socket.address() as AddressInfo;
  await once(socket.close(), "close");
  return port;
}

/** Lets `olga` in without a question. Its tokens last 8 s. */
async function startProvider() {
  const port = await freePort();
  const provider = new Provider(`https://localhost:${port}`, {
    clients: [
      {
        client_id: "console",
        client_secret: "s&cret",
        redirect_uris: [`${lab.url}/auth/callback`],
        grant_types: ["authorization_code", "refresh_token"],
      },
    ],
    features: { devInteractions: { enabled: false } },
    pkce: { required: () => true },
    issueRefreshToken: () => true,
    rotateRefreshToken: true,
    ttl: { AccessToken: 8, IdToken: 8 },
  });
  provider.on("grant.success", (context) => grants.push(context.oidc.params?.grant_type));
  const answer = provider.callback();
  server = createServer(
    { cert: readFileSync(file("tls.crt")), key: readFileSync(file("tls.key")) },
    async (request, response) => {
      if (!request.url?.startsWith("/interaction/")) return answer(request, response);
      const grant = new provider.Grant({ accountId: "olga", clientId: "console" });
      grant.addOIDCScope("openid");
      await provider.interactionFinished(request, response, {
        login: { accountId: "olga" },
        consent: { grantId: await grant.save() },
      });
    },
  ).listen(port, "127.0.0.1");
  return provider;
}

/** The status with which the hub answers a new token of the provider. */
async function statusOfHub(hub: string, provider: Provider) {
  const token = new provider.IdToken({ sub: "olga" }, { client: await provider.Client.find("console") });
  token.set("sub", "olga");
  const bearer = await token.issue({ use: "idtoken", expiresAt: Math.floor(Date.now() / 1000) + 60 });
  return lab.run(`curl --silent --noproxy '*' --output /dev/null --write-out '%{http_code}' --cacert $LAB/ca.crt \\
    --header 'Authorization: Bearer ${bearer}' ${hub}/apis || true`);
}

async function startHub(issuer: string) {
  const [store, peer, port] = [await freePort(), await freePort(), await freePort()];
  const start = (name: string, flags: Record<string, string | number>) =>
    programs.push(
      spawn(
        join(ASSETS, name),
        Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`),
        { stdio: "ignore" },
      ),
    );
  const etcd = `http://127.0.0.1:${store}`;
  start("etcd", {
    "data-dir": file("etcd"),
    "listen-client-urls": etcd,
    "advertise-client-urls": etcd,
    "listen-peer-urls": `http://127.0.0.1:${peer}`,
  });
  start("kube-apiserver", {
    "etcd-servers": etcd,
    "bind-address": "127.0.0.1",
    "advertise-address": "192.0.2.1",
    "secure-port": port,
    "tls-cert-file": file("tls.crt"),
    "tls-private-key-file": file("tls.key"),
    "service-cluster-ip-range": "10.0.0.0/24",
    "service-account-issuer": "https://hub",
    "service-account-key-file": file("tls.key"),
    "service-account-signing-key-file": file("tls.key"),
    "authorization-mode": "RBAC",
    "oidc-issuer-url": issuer,
    "oidc-client-id": "console",
    "oidc-ca-file": file("ca.crt"),
    "oidc-username-prefix": "sso:",
  });
  return `https://localhost:${port}`;
}

const MISSING = "needs kube-apiserver; hack/kube-assets provides it for KUBEBUILDER_ASSETS";
test.skip(!ASSETS && process.env.CI !== "true", MISSING);
test.use({ ignoreHTTPSErrors: true });
test.afterAll(async () => {
  await Promise.all(programs.map((program) => program.kill("SIGKILL") && once(program, "exit")));
  server?.close();
  await lab.stop();
  rmSync(lab.dir, { recursive: true, force: true });
});

test("a person logs in at the provider, is known to the hub, and stays so beyond the token's life", async ({
  page,
}) => {
  expect(ASSETS, MISSING).not.toBe("");
  await lab.start("--bare");
  await lab.run(`cd $LAB
    openssl req -x509 -newkey rsa:2048 -noenc -keyout ca.key -out ca.crt -subj /CN=test
    openssl req -x509 -newkey rsa:2048 -noenc -keyout tls.key -out tls.crt -subj /CN=localhost -CA ca.crt -CAkey ca.key \\
      -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE`);
  const provider = await startProvider();
  const { issuer } = provider;
  const hub = await startHub(issuer);
  // The API server takes a while to start and to fetch the provider's keys.
  await expect.poll(() => statusOfHub(hub, provider)).toBe("200");
  await lab.run(`kubectl -n site-recovery-system set env deployment/site-recovery-backend \\
    HUB_SERVER=${hub} HUB_AUTHORITY="$(cat $LAB/ca.crt)" LOGIN_AUTHORITY="$(cat $LAB/ca.crt)" \\
    LOGIN=oidc LOGIN_ISSUER=${issuer} LOGIN_CLIENT_ID=console LOGIN_CLIENT_SECRET='s&cret'`);
  // The console restarts with these settings.
  await expect
    .poll(() => lab.run(`curl --silent --noproxy '*' ${lab.url}/api/v1/session || true`))
    .toContain("OpenID Connect");
  await page.goto(lab.url);
  await page.getByRole("link", { name: "Log in with OpenID Connect" }).click();
  await expect(page.getByText("sso:olga")).toBeVisible();
  await expect.poll(() => grants.filter((grant) => grant === "refresh_token").length).toBeGreaterThan(2);
  await page.reload();
  await expect(page.getByText("sso:olga")).toBeVisible();
  await expect(page.getByRole("heading", { name: "Overview" })).toBeVisible();
});
