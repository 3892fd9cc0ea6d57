import { useQuery } from "@tanstack/react-query";
import { useEffect, useRef } from "react";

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
