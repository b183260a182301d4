// A real Keycloak from its makers' Maven package, with the settings of docs/single-sign-on.md.
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { resolve } from "node:path";
import { consoleAddress, port, start, until, work } from "../sign_in_node.mjs";

// The last release whose archive could be downloaded from Maven Central.
const VERSION = "26.7.3";
const [PUBLIC_PORT, OWN_PORT] = [port + 1, port + 2];
export const issuer = `http://127.0.0.1:${PUBLIC_PORT}/realms/main`;
export const PASSWORD = "secret";

const groupsMapper = {
  name: "groups",
  protocol: "openid-connect",
  protocolMapper: "oidc-group-membership-mapper",
  config: { "claim.name": "groups", "full.path": "false", "access.token.claim": "true" },
};

const client = (clientId, settings) => ({ clientId, protocolMappers: [groupsMapper], ...settings });

const person = (username, firstName, groups) => ({
  username,
  firstName,
  lastName: "Example",
  email: `${username}@example.com`,
  enabled: true,
  credentials: [{ type: "password", value: PASSWORD }],
  groups,
});

/** Imported users have no roles, so they also lack `offline_access`. */
const realm = {
  realm: "main",
  enabled: true,
  // A refresh token is valid only once, which tabs must cope with.
  revokeRefreshToken: true,
  groups: [{ name: "payments" }],
  users: [
    person("alice", "Alice", ["payments"]),
    person("bob", "Bob", []),
    { username: "service-account-billing", serviceAccountClientId: "billing", enabled: true, groups: ["payments"] },
  ],
  clients: [
    client("ottla", {
      publicClient: true,
      redirectUris: [consoleAddress],
      webOrigins: ["+"],
      attributes: { "pkce.code.challenge.method": "S256", "access.token.lifespan": "20" },
    }),
    client("ottla-cli", {
      publicClient: true,
      standardFlowEnabled: false,
      attributes: { "oauth2.device.authorization.grant.enabled": "true", "access.token.lifespan": "20" },
    }),
    client("billing", {
      secret: PASSWORD,
      serviceAccountsEnabled: true,
      standardFlowEnabled: false,
      attributes: { "access.token.lifespan": "3600" },
    }),
  ],
};

/** Downloads and unpacks the server once. Its first start also adapts it to the options, which later ones reuse. */
function install() {
  const folder = resolve(process.env.CARGO_TARGET_DIR ?? "target", "bench");
  const home = `${folder}/keycloak-${VERSION}`;
  if (existsSync(`${home}/complete`)) return home;
  const artifact = `org.keycloak:keycloak-quarkus-dist:${VERSION}:tar.gz`;
  const copy = ["dependency:copy", `-Dartifact=${artifact}`, `-DoutputDirectory=${work}`];
  execFileSync("bash", ["-ec", '. scripts/requirements.sh; again mvn --batch-mode --quiet "$@"', "-", ...copy]);
  mkdirSync(folder, { recursive: true });
  execFileSync("tar", ["-xzf", `${work}/keycloak-quarkus-dist-${VERSION}.tar.gz`, "-C", folder]);
  writeFileSync(`${home}/complete`, "");
  return home;
}

/**
 * Starts Keycloak behind a forwarded port. `disconnect` closes that port and its connections, which is an outage for every
 * client and spares a second start of the server.
 */
export async function startKeycloak() {
  const home = install();
  mkdirSync(`${home}/data/import`, { recursive: true });
  writeFileSync(`${home}/data/import/main-realm.json`, JSON.stringify(realm));
  const options = ["--db=dev-mem", "--http-host=127.0.0.1", `--http-port=${OWN_PORT}`, "--import-realm"];
  const env = { JAVA_OPTS_APPEND: "-XX:TieredStopAtLevel=1", JAVA_OPTS_KC_HEAP: "-Xmx1g" };
  const server = start(`${home}/bin/kc.sh`, ["start-dev", ...options], env);
  // The script passes this signal on to Java, which would outlive a SIGKILL of the script.
  server.cleanUpSignal = "SIGTERM";

  const sockets = new Set();
  const forwarder = createServer((socket) => {
    const upstream = connect(OWN_PORT, "127.0.0.1");
    for (const end of [socket, upstream]) {
      sockets.add(end);
      end.on("error", () => socket.destroy()).on("close", () => sockets.delete(end));
    }
    socket.pipe(upstream).pipe(socket);
  });
  const reconnect = () => once(forwarder.listen(PUBLIC_PORT, "127.0.0.1"), "listening");
  const disconnect = () => {
    forwarder.close();
    for (const socket of sockets) socket.destroy();
  };
  // The forwarded port would accept and close each attempt, and Node's `fetch` can then stay pending for ever.
  const discovery = `http://127.0.0.1:${OWN_PORT}/realms/main/.well-known/openid-configuration`;
  await until("Keycloak", async () => {
    if (server.child.exitCode !== null) throw new Error(server.output);
    return (await fetch(discovery, { signal: AbortSignal.timeout(30_000) }).catch(() => undefined))?.ok;
  });
  await reconnect();
  forwarder.unref();
  return { disconnect, reconnect };
}
