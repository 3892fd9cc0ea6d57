// Lays out steps from top to bottom, each below all that it depends on.

export interface Dependent {
  name: string;
  dependsOn: string[];
}

/** A place in a row: a step, or the line of one that passes on its way further down. */
export interface Slot<T> {
  name: string;
  step?: T;
  /** Its dependencies, without those that follow from the others. */
  after: string[];
  /** The places in the row above that its lines come from. */
  from: number[];
}

/** Dependencies that are not among the steps are ignored, and so is the one that would close a cycle. */
export function layOut<T extends Dependent>(steps: T[]): Slot<T>[][] {
  const byName = new Map(steps.map((step) => [step.name, step]));
  const placed = new Map<string, { step: T; depth: number; after: string[]; ancestors: Set<string> }>();
  const visited = new Set<string>();
  const place = (name: string) => {
    const step = byName.get(name);
    if (step && !visited.has(name)) {
      visited.add(name);
      const parents = [...new Set(step.dependsOn)].flatMap((parent) => place(parent) ?? []);
      const implied = new Set(parents.flatMap((parent) => [...parent.ancestors]));
      const after = parents.map((parent) => parent.step.name).filter((parent) => !implied.has(parent));
      const depth = Math.max(-1, ...parents.map((parent) => parent.depth)) + 1;
      placed.set(name, { step, depth, after, ancestors: new Set([...implied, ...after]) });
    }
    return placed.get(name);
  };
  const all = steps.flatMap((step) => place(step.name) ?? []);
  const rows: Slot<T>[][] = [];
  for (let depth = 0; all.some((node) => node.depth === depth); depth++) {
    const above = (rows.at(-1) ?? []).map((slot) => slot.name);
    const needed = new Set(all.filter((node) => node.depth > depth).flatMap((node) => node.after));
    const own = all.filter((node) => node.depth === depth);
    const row: Slot<T>[] = [
      ...own.map(({ step, after }) => ({ name: step.name, step, after, from: after.map((n) => above.indexOf(n)) })),
      ...above.flatMap((name, index) => (needed.has(name) ? { name, after: [], from: [index] } : [])),
    ];
    // Each goes under the middle of its dependencies, so that few lines cross.
    const middle = ({ from }: Slot<T>) => from.reduce((sum, index) => sum + index, 0) / (from.length || 1);
    rows.push(row.toSorted((a, b) => middle(a) - middle(b)));
  }
  return rows;
}
