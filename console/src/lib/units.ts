// Durations and sizes as people type them. The API takes only Kafka's numbers, so the console converts, like the commands.

type Units = [name: string, size: bigint, spellings: RegExp][];

const TIME: Units = [
  ["d", 86_400_000n, /^(d|days?)$/i],
  ["h", 3_600_000n, /^(h|hrs?|hours?)$/i],
  ["m", 60_000n, /^(m|mins?|minutes?)$/],
  ["s", 1_000n, /^(s|secs?|seconds?)$/i],
  ["ms", 1n, /^(ms|milliseconds?)$/i],
  ["w", 604_800_000n, /^(w|weeks?)$/i],
];
const SIZE: Units = [
  ...[..."TGMK"].flatMap(
    (letter, at): Units => [
      [`${letter}iB`, 1024n ** BigInt(4 - at), new RegExp(`^${letter}iB?$`, "i")],
      [`${letter}B`, 1000n ** BigInt(4 - at), new RegExp(`^${letter}B$`, "i")],
    ],
  ),
  ["B", 1n, /^(B|bytes?)$/i],
];

/** The units that a setting takes, and the size of the one in which Kafka counts it. */
function unitsOf(key: string): [Units, bigint] | undefined {
  const suffix = /\.(ms|seconds|minutes|hours)$/.exec(key)?.[1] ?? "";
  const unit = TIME.find(([, , spellings]) => spellings.test(suffix));
  if (unit) return [TIME, unit[1]];
  return /\bbytes\b|_byte_rate$|\.throttled\.rate$/.test(key) ? [SIZE, 1n] : undefined;
}

/** Adds up terms such as `2h30m`, in the smallest unit. Returns undefined if the text has another form. */
function total(text: string, units: Units): bigint | undefined {
  if (!/^(\d+(\.\d+)? *[a-z]+ *)+$/i.test(text)) return undefined;
  // In many countries, 1.000 means a thousand.
  if (/(?<!\d)[1-9]\d{0,2}\.\d{3}(?!\d)/.test(text)) return undefined;
  let sum = 0n;
  for (const [, whole, fraction = "", name = ""] of text.matchAll(/(\d+)(?:\.(\d+))? *([a-z]+)/gi)) {
    const unit = units.find(([, , spellings]) => spellings.test(name));
    if (!unit) return undefined;
    const [scaled, scale] = [BigInt(`${whole}${fraction}`) * unit[1], 10n ** BigInt(fraction.length)];
    // A fraction of a byte, as in 1.1GiB, does not matter.
    if (units === TIME && scaled % scale !== 0n) return undefined;
    sum += scaled / scale;
  }
  return sum;
}

export const durationMs = (text: string): number => Number(total(text, TIME));

/** An example of the units that a setting takes, or nothing. */
export function unitHint(key: string): string {
  const units = unitsOf(key)?.[0];
  if (!units) return "";
  return units === TIME ? "a duration such as 30s, 12h or 7d" : "a size such as 500MB or 10GiB";
}

/** A number without a unit as the setting reads it, such as `30 milliseconds`. It is empty for any other value. */
export function bareNumberInWords(key: string, typed: string): string {
  const units = unitsOf(key)?.[0];
  if (!units || !/^\d+$/.test(typed.trim())) return "";
  return `${typed.trim()} ${units === SIZE ? "bytes" : key.split(".").at(-1)?.replace(/^ms$/, "milliseconds")}`;
}

/** Converts a value with a unit to Kafka's number, and leaves any other as it was typed. Throws for an unclear unit. */
export function toKafka(key: string, typed: string): string {
  const [units, size = 1n] = unitsOf(key) ?? [];
  if (!units || !/^\s*\d.*[a-z]\s*$/i.test(typed)) return typed;
  const amount = total(typed.trim(), units);
  if (amount === undefined) throw new Error(`“${typed}” is not valid for ${key}. Enter ${unitHint(key)}`);
  if (amount % size !== 0n) throw new Error(`“${typed}” is not a whole number of ${key.split(".").at(-1)}`);
  return String(amount / size);
}

/** Writes Kafka's number in the largest unit that is exact, so that `toKafka` gives the same number again. */
export function withUnit(key: string, value: string): string {
  const [units, size = 1n] = unitsOf(key) ?? [];
  if (!units || !/^[1-9]\d*$/.test(value)) return value;
  const amount = BigInt(value) * size;
  const unit = units.find(([, each]) => amount % each === 0n);
  return unit && unit[1] > 1n ? `${amount / unit[1]}${unit[0]}` : value;
}
