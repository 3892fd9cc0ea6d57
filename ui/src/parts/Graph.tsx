// A dependency graph. It is an ordered list whose items name their dependencies, so the lines add nothing that is not text.

import { Fragment, type ReactNode, useId } from "react";
import type { Schema } from "../api/client";
import { type Dependent, layOut, type Slot } from "../graph";

interface Props<T> {
  /** What the steps are. */
  label: string;
  steps: T[];
  /** The colour of a step's edge. */
  tone: (step: T) => Schema["Health"] | undefined;
  /** Beside its name. */
  state: (step: T) => ReactNode;
  /** Under its name. */
  details: (step: T) => ReactNode;
}

export function Graph<T extends Dependent>({ label, steps, tone, state, details }: Props<T>) {
  const id = useId();
  const rows = layOut(steps);
  const width = Math.max(1, ...rows.map((row) => row.length));
  // Steps without any order need no lines, so they can wrap.
  const isParallel = rows.length === 1;
  // A slot spans two columns, so that every row can be centred.
  const centre = (row: Slot<T>[], index: number) => width - row.length + 2 * index + 1;
  const lines = (row: Slot<T>[], above: Slot<T>[]) =>
    row.flatMap((slot, index) =>
      slot.from.map((from) => {
        const [start, end] = [centre(above, from), centre(row, index)];
        return `M${start} 0C${start} .6 ${end} .4 ${end} 1`;
      }),
    );
  const item = ({ name, step, after }: Slot<T>, column: number) => {
    const style = isParallel ? undefined : { gridColumn: `${column} / span 2` };
    if (!step) return <li key={`line ${name}`} className="passing" style={style} aria-hidden />;
    return (
      <li key={name} id={`${id}-${name}`} tabIndex={-1} className={`step ${tone(step) ?? ""}`} style={style}>
        <div className="step-head">
          <strong>{name}</strong> {state(step)}
        </div>
        {details(step)}
        {after.length > 0 && (
          <div className="subtle">
            After{" "}
            {after.map((other, index) => (
              <Fragment key={other}>
                {index > 0 && ", "}
                <button type="button" onClick={() => document.getElementById(`${id}-${other}`)?.focus()}>
                  {other}
                </button>
              </Fragment>
            ))}
          </div>
        )}
      </li>
    );
  };
  return (
    <ol
      className={isParallel ? "graph parallel" : "graph"}
      aria-label={label}
      // biome-ignore lint/a11y/noNoninteractiveTabindex: a wide graph scrolls, also by keyboard
      tabIndex={0}
      style={{ "--columns": 2 * width } as React.CSSProperties}
    >
      {rows.map((row, depth) => (
        <Fragment key={depth}>
          {depth > 0 && (
            <li className="lines" aria-hidden>
              <svg viewBox={`0 0 ${2 * width} 1`} preserveAspectRatio="none" aria-hidden>
                <path d={lines(row, rows[depth - 1] ?? []).join("")} />
              </svg>
            </li>
          )}
          {row.map((slot, index) => item(slot, centre(row, index)))}
        </Fragment>
      ))}
    </ol>
  );
}
