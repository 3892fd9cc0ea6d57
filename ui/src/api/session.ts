import { useMutation, useQuery } from "@tanstack/react-query";
import { answer, api, queries, type Schema, SESSION } from "./client";

export const useSession = () =>
  useQuery({
    queryKey: SESSION,
    queryFn: () => answer(api.GET("/session", { signal: AbortSignal.timeout(15_000) })),
    staleTime: Number.POSITIVE_INFINITY,
  });

/** A request that changes the session. Nothing that was read in the old one is kept. */
export function useSessionChange<T = void>(change: (value: T) => Promise<Schema["Standing"]>) {
  return useMutation({
    mutationFn: change,
    gcTime: 0,
    onSuccess(session) {
      queries.removeQueries({ predicate: (query) => query.queryKey[0] !== SESSION[0] });
      queries.setQueryData(SESSION, session);
    },
  });
}

export type Permission = keyof Schema["Rights"];

/** The permission that the user lacks, if any. Until that is known nothing is disabled: the hub authorizes each request. */
export function useMissingPermission(namespace: string, permission: Permission) {
  const { data } = useQuery({
    queryKey: ["rights", useSession().data?.user, namespace],
    queryFn: () => answer(api.GET("/rights/{namespace}", { params: { path: { namespace } } })),
    staleTime: 60_000,
  });
  return data?.[permission] ?? undefined;
}
