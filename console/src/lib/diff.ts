// Compares two texts line by line.

export interface DiffLine {
  change: "same" | "added" | "removed";
  text: string;
}

/** The largest table of common subsequences. Beyond it, the differing middle is shown as replaced. */
const MAX_CELLS = 4_000_000;

const marked = (change: DiffLine["change"], lines: string[]): DiffLine[] => lines.map((text) => ({ change, text }));

function middle(before: string[], after: string[]): DiffLine[] {
  const width = after.length + 1;
  if ((before.length + 1) * width > MAX_CELLS) return [...marked("removed", before), ...marked("added", after)];
  // The length of the longest common subsequence of each pair of suffixes.
  const table = new Uint16Array((before.length + 1) * width);
  const common = (i: number, j: number): number => table[i * width + j] ?? 0;
  for (let i = before.length - 1; i >= 0; i--) {
    for (let j = after.length - 1; j >= 0; j--) {
      table[i * width + j] =
        before[i] === after[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  const lines: DiffLine[] = [];
  let [i, j] = [0, 0];
  while (i < before.length && j < after.length) {
    if (before[i] === after[j]) {
      lines.push({ change: "same", text: before[i++] ?? "" });
      j++;
    } else if (common(i + 1, j) >= common(i, j + 1)) lines.push({ change: "removed", text: before[i++] ?? "" });
    else lines.push({ change: "added", text: after[j++] ?? "" });
  }
  return [...lines, ...marked("removed", before.slice(i)), ...marked("added", after.slice(j))];
}

export function diff(beforeText: string, afterText: string): DiffLine[] {
  const [before, after] = [beforeText.split("\n"), afterText.split("\n")];
  const shorter = Math.min(before.length, after.length);
  let [head, tail] = [0, 0];
  while (head < shorter && before[head] === after[head]) head++;
  while (tail < shorter - head && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  return [
    ...marked("same", before.slice(0, head)),
    ...middle(before.slice(head, before.length - tail), after.slice(head, after.length - tail)),
    ...marked("same", before.slice(before.length - tail)),
  ];
}
