import { useEffect, useState } from "react";

/** Milliseconds without a key after which a text is sent. */
const PAUSE = 300;

/** The text as it was at the last pause in typing. */
export function useSettled(text: string) {
  const [settled, settle] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => settle(text), PAUSE);
    return () => clearTimeout(timer);
  }, [text]);
  return settled;
}
