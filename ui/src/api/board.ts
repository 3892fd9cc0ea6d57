// The board, kept current by server-sent events.

import { useSyncExternalStore } from "react";
import { useLocation } from "react-router";
import { queries, type Schema, SESSION } from "./client";
import { visible } from "./text";

export type Board = Schema["Board"];
type Collection = keyof Board;

interface Change {
  whole: boolean;
  now: string;
  engines: Schema["Engine"][];
  put: Partial<Board>;
  removed: Partial<Record<Collection, string[]>>;
}

export interface Live {
  /** Absent until it has arrived once. */
  board?: Board;
  engines: Schema["Engine"][];
  /** When the stream was last heard, if it has been lost since. */
  lostAt?: string;
}

/** Milliseconds without a word after which a connection is dead; the back end speaks every 15 s. */
const SILENCE = 25_000;
/** Milliseconds between two attempts to connect. */
const RETRY = 2000;

// biome-ignore format: a list
const EMPTY: Board = { pairs: [], zones: [], vms: [], groups: [], instances: [], applications: [], globalGroups: [], operations: [], components: [], events: [], findings: [], gaps: [], plans: [], runs: [], planGaps: [], outages: [], offers: [], returns: [], obstacles: [] };

let live: Live = { engines: [] };
let skew = 0;
const listeners = new Set<() => void>();

function publish(next: Live) {
  live = next;
  for (const listener of listeners) listener();
}

/** The back end's time in milliseconds: ages must not depend on the clock of a laptop. */
export const now = () => Date.now() + skew;

/** Collections and rows that did not change stay the same objects. */
function merge(board: Board, change: Change): Board {
  const next: Record<Collection, { id: string }[]> = { ...board };
  for (const name of Object.keys(board) as Collection[]) {
    if (!change.put[name] && !change.removed[name]) continue;
    const rows = new Map(next[name].map((row) => [row.id, row]));
    for (const id of change.removed[name] ?? []) rows.delete(id);
    for (const row of change.put[name] ?? []) rows.set(row.id, row);
    next[name] = [...rows.values()];
  }
  return next as Board;
}

/** Follows the stream until the function that it returns is called. */
export function follow(): () => void {
  let source: EventSource;
  let timer: number;
  let heardAt = now();
  let failures = 0;
  const after = (delay: number, then: () => void) => {
    clearTimeout(timer);
    timer = window.setTimeout(then, delay);
  };
  const heard = () => {
    [heardAt, failures] = [now(), 0];
    after(SILENCE, lose);
  };
  // A stream also ends when its token is renewed, so one that breaks is first opened again without a word.
  function lose(broken?: Event) {
    source.close();
    if (failures++ > 0 || !broken) publish({ ...live, lostAt: new Date(heardAt).toISOString() });
    after(failures > 1 ? RETRY : 0, async () => {
      const waiting = timer;
      await queries.invalidateQueries({ queryKey: SESSION });
      if (timer === waiting && queries.getQueryData<Schema["Standing"]>(SESSION)?.user) open();
    });
  }
  function open() {
    source = new EventSource("/api/v1/stream");
    source.onerror = lose;
    source.addEventListener("alive", heard);
    source.addEventListener("board", (event) => {
      const change: Change = visible(JSON.parse(event.data));
      skew = Date.parse(change.now) - Date.now();
      heard();
      publish({ board: merge(change.whole ? EMPTY : (live.board ?? EMPTY), change), engines: change.engines });
    });
    after(SILENCE, lose);
  }
  open();
  return () => {
    after(0, () => {});
    source.close();
    publish({ engines: [] });
  };
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export const useLive = () => useSyncExternalStore(subscribe, () => live);

export const useBoard = () => useLive().board ?? EMPTY;

/** What can be done to the row with this id. The first is what you most likely want. */
export const useOffers = (id: string) => useBoard().offers.find((row) => row.id === id)?.offers ?? [];

/** What this page cannot show. What is missing of recovery plans concerns only their own pages. */
export function useGaps() {
  const { gaps, planGaps } = useBoard();
  if (!/^\/(plans|runs)(\/|$)/.test(useLocation().pathname)) return gaps;
  return [...planGaps, ...gaps.filter((gap) => planGaps.every((own) => own.cause !== gap.cause))];
}
