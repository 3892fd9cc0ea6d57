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
    onSuccess(standing) {
      queries.removeQueries({ predicate: (query) => query.queryKey[0] !== SESSION[0] });
      queries.setQueryData(SESSION, standing);
    },
  });
}

export type Right = keyof Schema["Rights"];

/** Why the user lacks a right. While that is not known, nothing is withheld: the hub decides at the click. */
export function useLack(namespace: string, right: Right) {
  const { data } = useQuery({
    queryKey: ["rights", useSession().data?.user, namespace],
    queryFn: () => answer(api.GET("/rights/{namespace}", { params: { path: { namespace } } })),
    staleTime: 60_000,
  });
  return data?.[right] ?? undefined;
}
