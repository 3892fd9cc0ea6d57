import { useQuery } from "@tanstack/react-query";
import { useEffect, useRef } from "react";
import { answer, api } from "./client";

/** Reads the details of a row again whenever its version on the board changes, one request at a time. */
export function useDetails<T>(id: string, version: string | undefined, read: () => Promise<T>) {
  const query = useQuery({
    queryKey: ["details", id],
    queryFn: read,
    gcTime: 0,
    refetchInterval: ({ state }) => (state.error && state.data ? 5000 : false),
  });
  const { isFetching, refetch } = query;
  const asked = useRef(version);
  useEffect(() => {
    if (isFetching || asked.current === version) return;
    asked.current = version;
    void refetch();
  }, [isFetching, refetch, version]);
  return query;
}

export function useRun(namespace: string, name: string, version: string | undefined) {
  return useDetails(`recoveryruns/${namespace}/${name}`, version, () =>
    answer(api.GET("/runs/{namespace}/{name}", { params: { path: { namespace, name } } })),
  );
}
