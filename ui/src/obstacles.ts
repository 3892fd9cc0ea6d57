// Why an action cannot work now.

import type { Schema } from "./api/client";

/** Protecting needs both clusters of a pair. */
export function ofProtection(pair: Schema["Pair"] | undefined) {
  const lost = pair?.sites.find((site) => site.verdict.health === "critical");
  return lost && `Cluster ${lost.name} is unreachable.`;
}
