// Requests to the back end. Their types come from its OpenAPI document.

import { QueryClient } from "@tanstack/react-query";
import createClient from "openapi-fetch";
import type { components, paths } from "./schema";
import { visible } from "./text";

export type Schema = components["schemas"];

export const SESSION = ["session"];

// A browser that thinks it is offline may well reach a lab, or a hub in the same room.
export const queries = new QueryClient({
  defaultOptions: {
    queries: { retry: false, refetchOnWindowFocus: false, networkMode: "always" },
    mutations: { networkMode: "always" },
  },
});

export const api = createClient<paths>({ baseUrl: "/api/v1" });

api.use({
  onRequest({ request }) {
    request.headers.set("X-CSRF-Token", queries.getQueryData<Schema["Standing"]>(SESSION)?.csrfToken ?? "");
  },
});

export class Problem extends Error {
  constructor(
    readonly code: number,
    message: string,
    /** The field of the request that is wrong. */
    readonly field?: string | null,
  ) {
    super(message);
  }
}

const UNREACHABLE =
  "The console is unreachable. A change that you requested may still have been applied. Check before you retry.";

/** The answer to a request, or a Problem. */
export async function answer<T>(request: Promise<{ data?: T; error?: Schema["Problem"]; response: Response }>) {
  const { data, error, response } = await request.catch(() => Promise.reject(new Problem(0, UNREACHABLE)));
  if (data !== undefined) return visible(data);
  if (response.status === 401) void queries.invalidateQueries({ queryKey: SESSION });
  throw new Problem(response.status, visible(error?.message ?? UNREACHABLE), error?.field);
}
