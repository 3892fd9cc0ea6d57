import { useSyncExternalStore } from "react";
import { now } from "../api/board";
import { duration, moment } from "../units";

function everySecond(tick: () => void) {
  const timer = setInterval(tick, 1000);
  return () => clearInterval(timer);
}

/** The back end's time in whole seconds. */
export const useSecond = () => useSyncExternalStore(everySecond, () => Math.floor(now() / 1000));

/** The time since a moment; it goes on by itself. */
export function Age({ of }: { of: string }) {
  return (
    <time dateTime={of} title={moment(of)}>
      {duration(useSecond() - Date.parse(of) / 1000)}
    </time>
  );
}

export function Ago({ time, otherwise = "–" }: { time: string | null; otherwise?: string }) {
  return time ? (
    <span className="unbroken">
      <Age of={time} /> ago
    </span>
  ) : (
    otherwise
  );
}
