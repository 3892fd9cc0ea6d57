import { useQuery } from "@tanstack/react-query";
import { answer, api } from "./client";

/** The path parameters of the routes under /points, from a workload's id. */
export function pointParams(id: string) {
  const [kind = "", namespace = "", name = ""] = id.split("/");
  return { path: { kind, namespace, name } };
}

/** Recovery points are not on the board, so they are polled. */
export function usePoints(id: string) {
  return useQuery({
    queryKey: ["points", id],
    queryFn: () => answer(api.GET("/points/{kind}/{namespace}/{name}", { params: pointParams(id) })),
    refetchInterval: 10_000,
  });
}

/** The names of a zone's deleted groups that still have points. */
export function useDeletedGroups(zone: string) {
  return useQuery({
    queryKey: ["deleted-groups", zone],
    queryFn: () => answer(api.GET("/zones/{zone}/deleted-groups", { params: { path: { zone } } })),
    refetchInterval: 10_000,
  });
}
