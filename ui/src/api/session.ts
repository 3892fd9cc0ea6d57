import { useMutation, useQueries, useQuery } from "@tanstack/react-query";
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

const rights = (user: string | null | undefined, namespace: string) => ({
  queryKey: ["rights", user, namespace],
  queryFn: () => answer(api.GET("/rights/{namespace}", { params: { path: { namespace } } })),
  staleTime: 60_000,
});

/** The permission that the user lacks, if any. Until that is known nothing is disabled: the hub authorizes each request. */
export function useMissingPermission(namespace: string, permission: Permission) {
  return useQuery(rights(useSession().data?.user, namespace)).data?.[permission] ?? undefined;
}

/** With more namespaces than this, the permissions of a batch are left to its plan. */
const MOST_NAMESPACES = 10;

/** One of the permissions, if the user lacks them all. */
export function useMissingPermissions(needs: [Permission, string][]) {
  const [user, namespaces] = [useSession().data?.user, [...new Set(needs.map(([, namespace]) => namespace))]];
  const asked = namespaces.length > MOST_NAMESPACES ? [] : namespaces;
  const answers = useQueries({ queries: asked.map((namespace) => rights(user, namespace)) });
  const lacks = needs.map(([permission, namespace]) => answers[asked.indexOf(namespace)]?.data?.[permission]);
  return lacks.every(Boolean) ? (lacks[0] ?? undefined) : undefined;
}
