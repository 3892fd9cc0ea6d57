// The difference between two texts, by lines.

export interface DiffLine {
  mark: "+" | "-" | " ";
  text: string;
}

/** Unchanged lines that are shown around each change. */
const CONTEXT = 3;

function align(before: string[], after: string[]): DiffLine[] {
  // The length of the longest common subsequence of what follows each pair of lines.
  const width = after.length + 1;
  const lengths = new Uint16Array((before.length + 1) * width);
  const common = (i: number, j: number) => lengths[i * width + j] ?? 0;
  for (let i = before.length - 1; i >= 0; i--) {
    for (let j = after.length - 1; j >= 0; j--) {
      lengths[i * width + j] =
        before[i] === after[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  const lines: DiffLine[] = [];
  for (let [i, j] = [0, 0]; i < before.length || j < after.length;) {
    if (before[i] === after[j]) {
      lines.push({ mark: " ", text: before[i++] ?? "" });
      j++;
    } else if (j === after.length || (i < before.length && common(i + 1, j) >= common(i, j + 1))) {
      lines.push({ mark: "-", text: before[i++] ?? "" });
    } else {
      lines.push({ mark: "+", text: after[j++] ?? "" });
    }
  }
  return lines;
}

/** The changed lines with their context, and an ellipsis for each gap. Empty if the texts are equal. */
export function diff(before: string, after: string): DiffLine[] {
  if (before === after) return [];
  const all = align(before.trimEnd().split("\n"), after.trimEnd().split("\n"));
  const isShown = all.map((_, n) => all.slice(Math.max(0, n - CONTEXT), n + CONTEXT + 1).some((it) => it.mark !== " "));
  return all.flatMap((line, n): DiffLine[] => {
    if (isShown[n]) return [line];
    return n === 0 || isShown[n - 1] ? [{ mark: " ", text: "…" }] : [];
  });
}
