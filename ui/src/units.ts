/** In its two largest units: `1 h 5 min`. */
export function duration(seconds: number): string {
  const whole = Math.max(0, Math.round(seconds));
  const parts = [
    [Math.floor(whole / 86_400), "d"],
    [Math.floor(whole / 3600) % 24, "h"],
    [Math.floor(whole / 60) % 60, "min"],
    [whole % 60, "s"],
  ] as const;
  const first = parts.findIndex(([count]) => count > 0);
  if (first < 0) return "0\u00a0s";
  const shown = parts.slice(first, first + 2).filter(([count]) => count > 0);
  return shown.map((part) => part.join("\u00a0")).join(" ");
}

export function bytes(count: number | null): string {
  if (count === null) return "unknown";
  const unit = Math.min(5, Math.floor(Math.log2(Math.max(count, 1)) / 10));
  return `${Number((count / 1024 ** unit).toFixed(1))}\u00a0${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][unit]}`;
}

/** In UTC, like every message of the operators. */
export const moment = (time: string | number) => `${new Date(time).toISOString().slice(0, 19).replace("T", " ")} UTC`;

/** The time after which a recovery point holds no write. */
export const pointTime = (point: { time: string; completedAt?: string | null }) => point.completedAt ?? point.time;

export const between = (from: string, to: string) => duration((Date.parse(to) - Date.parse(from)) / 1000);

export const count = (n: number, one: string) => `${n} ${one}${n === 1 ? "" : "s"}`;

/** Up to three names, then a count. */
export const few = (names: string[]) =>
  names.slice(0, 3).join(", ") + (names.length > 3 ? ` and ${names.length - 3} more` : "");

/** A step's time; most take only seconds. */
export function stepTime(milliseconds: number | null) {
  if (milliseconds === null) return null;
  return milliseconds < 10_000 ? `${Math.floor(milliseconds / 100) / 10}\u00a0s` : duration(milliseconds / 1000);
}

/** Why a text cannot be the name of an object. An empty field has no problem yet. */
export const nameProblem = (text: string) =>
  /^([a-z0-9]([-.a-z0-9]*[a-z0-9])?)?$/.test(text)
    ? undefined
    : "Use lower-case letters and digits, with - or . between them.";
