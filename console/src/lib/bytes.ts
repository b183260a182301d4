export function fromBase64(text: string): Uint8Array {
  const binary = atob(text);
  const bytes = new Uint8Array(binary.length);
  for (let at = 0; at < binary.length; at++) bytes[at] = binary.charCodeAt(at);
  return bytes;
}

export function toBase64(bytes: Uint8Array): string {
  let binary = "";
  for (let at = 0; at < bytes.length; at += 0x8000) binary += String.fromCharCode(...bytes.subarray(at, at + 0x8000));
  return btoa(binary);
}

export function toHex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

/** Parses hexadecimal digits, with optional spaces and `0x`. Returns null if the text is invalid. */
export function fromHex(text: string): Uint8Array | null {
  const digits = text.replace(/0x|[\s,:]/gi, "");
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) return null;
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

/** Formats a hex dump with sixteen bytes per line: offset, hex and ASCII. */
export function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = bytes.subarray(at, at + 16);
    const text = Array.from(row, (byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${toHex(row).padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}

/** Decodes UTF-8, or returns null. An incomplete last character of truncated data is dropped. */
export function fromUtf8(bytes: Uint8Array, isCut = false): string | null {
  const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  try {
    return decoder.decode(bytes, { stream: isCut });
  } catch {
    return null;
  }
}

/** Converts a whole number to big-endian bytes, as Kafka's serializers do. Returns null if it does not fit. */
export function fromInteger(text: string, bits: 32 | 64): Uint8Array | null {
  if (!/^\s*-?\d+\s*$/.test(text) || BigInt.asIntN(bits, BigInt(text)) !== BigInt(text)) return null;
  return fromHex(
    BigInt.asUintN(bits, BigInt(text))
      .toString(16)
      .padStart(bits / 4, "0"),
  );
}

/** The lines below a hex dump: what these bytes would be to other deserializers. */
export function conversions(bytes: Uint8Array): string[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const id = bytes.length > 5 && bytes[0] === 0 ? view.getInt32(1) : 0;
  return [
    bytes.length === 1 && `int8: ${view.getInt8(0)}`,
    bytes.length === 2 && `int16: ${view.getInt16(0)}`,
    bytes.length === 4 && `float: ${view.getFloat32(0)}, little-endian: ${view.getInt32(0, true)}`,
    bytes.length === 8 && `double: ${view.getFloat64(0)}, little-endian: ${view.getBigInt64(0, true)}`,
    id > 0 && id < 10_000_000 && `a Schema Registry header: schema id ${id}`,
  ].flatMap((line) => (line ? `\nAs ${line}` : []));
}
