// React escapes markup, but not the characters with which a value can read as another.

const CONTROLS = /(?![\n\t])[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;

/** A JSON value with the control and bidi characters of its strings shown as escapes. */
export function visible<T>(value: T): T {
  if (typeof value === "string") {
    return value.replace(CONTROLS, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`) as T;
  }
  if (Array.isArray(value)) return value.map(visible) as T;
  if (value === null || typeof value !== "object") return value;
  return Object.fromEntries(Object.entries(value).map(([key, field]) => [key, visible(field)])) as T;
}
