// Decodes the records of `__consumer_offsets` and `__transaction_state`, in Kafka's schemas.

/** Reads Kafka's primitive types. It throws a RangeError at the end, which means an unknown record. */
class Reader {
  private at = 0;
  private readonly view: DataView;
  constructor(private readonly bytes: Uint8Array) {
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }
  private passed(size: number): number {
    const at = this.at;
    this.at += size;
    return at;
  }
  int8 = (): number => this.view.getInt8(this.passed(1));
  int16 = (): number => this.view.getInt16(this.passed(2));
  int32 = (): number => this.view.getInt32(this.passed(4));
  int64 = (): bigint => this.view.getBigInt64(this.passed(8));
  private varint(): number {
    let value = 0;
    for (let shift = 0; shift < 35; shift += 7) {
      const byte = this.view.getUint8(this.passed(1));
      value |= (byte & 127) << shift;
      if (byte < 128) return value >>> 0;
    }
    throw new RangeError("a varint has at most five bytes");
  }
  private chars(length: number): string | null {
    if (length < 0) return null;
    const from = this.passed(length);
    if (this.at > this.bytes.length) throw new RangeError("a string extends past the end of the record");
    return new TextDecoder().decode(this.bytes.subarray(from, this.at));
  }
  string = (): string | null => this.chars(this.int16());
  compactString = (): string | null => this.chars(this.varint() - 1);
}

const GROUP_KEYS: Record<number, string> = {
  2: "group",
  3: "group (KIP-848)",
  4: "partition metadata of the group",
  5: "member",
  6: "target assignment",
  7: "target assignment of a member",
  8: "current assignment of a member",
  16: "regular expression of the group",
  1000: "share group",
  1001: "member of the share group",
  1002: "delivery state of the share group",
};

const TRANSACTION_STATES = [
  "Empty",
  "Ongoing",
  "PrepareCommit",
  "PrepareAbort",
  "CompleteCommit",
  "CompleteAbort",
  "Dead",
  "PrepareEpochFence",
];

function offsetsKey(reader: Reader): string | null {
  const version = reader.int16();
  if (version === 0 || version === 1) {
    return `offset of ${reader.string()} in ${reader.string()}-${reader.int32()}`;
  }
  const name = GROUP_KEYS[version];
  return name ? `${name} ${reader.string()}` : null;
}

function committedOffset(reader: Reader): string {
  const version = reader.int16();
  const offset = reader.int64();
  const epoch = version >= 3 ? reader.int32() : -1;
  const metadata = version >= 4 ? reader.compactString() : reader.string();
  return [`offset ${offset}`, epoch >= 0 && `leader epoch ${epoch}`, metadata && `metadata ${metadata}`]
    .filter(Boolean)
    .join(", ");
}

function groupMetadata(reader: Reader): string {
  const version = reader.int16();
  const text = version >= 4 ? reader.compactString : reader.string;
  const type = text();
  const generation = reader.int32();
  const protocol = text();
  const leader = text();
  return [type || "no members", `generation ${generation}`, protocol, leader && `leader ${leader}`]
    .filter(Boolean)
    .join(", ");
}

function transaction(reader: Reader): string {
  reader.int16();
  const producer = reader.int64();
  const epoch = reader.int16();
  const timeout = reader.int32();
  const state = TRANSACTION_STATES[reader.int8()] ?? "unknown state";
  return `${state}, producer ${producer}, epoch ${epoch}, timeout ${timeout} ms`;
}

function attempt(read: () => string | null): string | null {
  try {
    return read();
  } catch (error) {
    if (error instanceof RangeError) return null;
    throw error;
  }
}

/** Describes a coordinator record. Returns null for other topics and for unknown records. */
export function coordinatorRecord(
  topic: string,
  key: Uint8Array | null,
  value: Uint8Array | null,
): { key: string; value: string | null } | null {
  if (key === null) return null;
  const read = (bytes: Uint8Array, how: (reader: Reader) => string | null): string | null =>
    attempt(() => how(new Reader(bytes)));
  if (topic === "__transaction_state") {
    const id = read(key, (reader) => (reader.int16() === 0 ? `transactional id ${reader.string()}` : null));
    return id === null ? null : { key: id, value: value && read(value, transaction) };
  }
  if (topic !== "__consumer_offsets") return null;
  const words = read(key, offsetsKey);
  if (words === null) return null;
  const version = new DataView(key.buffer, key.byteOffset).getInt16(0);
  const how = version < 2 ? committedOffset : version === 2 ? groupMetadata : () => null;
  return { key: words, value: value && read(value, how) };
}
