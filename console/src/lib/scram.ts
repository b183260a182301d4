// Derives SCRAM credentials (RFC 5802) in the browser, so that a new password is never sent.
import type { ScramKeys } from "../api/proto.ts";
import { toBase64 } from "./bytes.ts";

const ITERATIONS = 4_096;
const HASHES = { "SHA-256": 256, "SHA-512": 512 };

/** Browsers offer cryptography only over HTTPS and on localhost. */
export const canDeriveKeys = (): boolean => Boolean(globalThis.crypto?.subtle);

export async function scramKeys(
  hash: keyof typeof HASHES,
  password: string,
  salt = crypto.getRandomValues(new Uint8Array(32)),
): Promise<ScramKeys> {
  const { subtle } = crypto;
  const utf8 = (text: string) => new TextEncoder().encode(text);
  const secret = await subtle.importKey("raw", utf8(password), "PBKDF2", false, ["deriveBits"]);
  const salted = await subtle.deriveBits({ name: "PBKDF2", hash, salt, iterations: ITERATIONS }, secret, HASHES[hash]);
  const key = await subtle.importKey("raw", salted, { name: "HMAC", hash }, false, ["sign"]);
  const storedKey = await subtle.digest(hash, await subtle.sign("HMAC", key, utf8("Client Key")));
  const serverKey = await subtle.sign("HMAC", key, utf8("Server Key"));
  return {
    mechanism: `SCRAM-${hash}`,
    salt: toBase64(salt),
    iterations: ITERATIONS,
    storedKey: toBase64(new Uint8Array(storedKey)),
    serverKey: toBase64(new Uint8Array(serverKey)),
  };
}
