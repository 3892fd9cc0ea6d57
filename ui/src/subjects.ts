// What the engines have in common: things that are protected, and their order.

import type { Board } from "./api/board";
import type { Schema } from "./api/client";

export type Subject = Schema["Group"] | Schema["Vm"] | Schema["Instance"] | Schema["Application"];

export const ENGINES: Record<Schema["Engine"], string> = {
  siteRecovery: "Site Recovery",
  testudo: "Testudo",
  ramen: "Ramen",
  plans: "Recovery plans",
};

/** The worst first, as the back end has them. */
export const HEALTHS: Schema["Health"][] = ["critical", "unknown", "warning", "busy", "ok"];

const PAGES: Record<string, string> = {
  protectionzones: "zones",
  protectiongroups: "groups",
  protectionrequests: "vms",
  disasterinstances: "testudo",
  drplacementcontrols: "ramen",
  recoveryplans: "plans",
  recoveryruns: "runs",
};

/** The page of the row with this id, if it has one. */
export function pageOf(id: string) {
  const [plural = "", ...place] = id.split("/");
  return PAGES[plural] && `/${PAGES[plural]}/${place.join("/")}`;
}

/** The page of the operation or run with this id. */
export const pageOfOperation = (id: string) =>
  id.startsWith("recoveryruns/") ? id.replace("recoveryruns", "/runs") : `/operations/${id}`;

export const namespaceOf = (id: string) => id.split("/")[1] ?? "";

export const nameOf = (id: string) => id.slice(id.lastIndexOf("/") + 1);

/** A VM stands for itself only outside of a group. */
export const subjects = (board: Board): Subject[] => [
  ...board.groups,
  ...board.vms.filter((vm) => !vm.group),
  ...board.instances,
  ...board.applications,
];

export const rank = (verdict: Schema["Verdict"]) => HEALTHS.indexOf(verdict.health);

export const worstFirst = <T extends { id: string; verdict: Schema["Verdict"] }>(rows: T[]) =>
  rows.toSorted((a, b) => rank(a.verdict) - rank(b.verdict) || (a.id < b.id ? -1 : 1));

export const newestFirst = <T>(rows: T[], time: (row: T) => string | null) =>
  rows.toSorted((a, b) => Date.parse(time(b) ?? "9999") - Date.parse(time(a) ?? "9999"));

export const sitesOf = (board: Board, subject: Subject) =>
  board.pairs.find((pair) => pair.id === subject.pair)?.sites ?? [];

/** Those of a subject's clusters that the hub cannot reach. */
export const lostSites = (board: Board, subject: Subject) =>
  sitesOf(board, subject)
    .filter((site) => site.verdict.health === "critical")
    .map((site) => site.name);

/** The VMs of a group, or the VM itself, as far as they are in split brain. */
export const splitVms = (board: Board, subject: Subject) =>
  board.vms.filter(
    (vm) =>
      vm.splitBrain &&
      vm.pair === subject.pair &&
      ("members" in subject ? vm.group === subject.name : vm.id === subject.id),
  );

/** The operator that acts on an engine's objects in a namespace. Each zone has its own. */
export const operatorOf = (board: Board, engine: Schema["Engine"], namespace: string) =>
  board.components.find((one) => one.engine === engine && (engine !== "siteRecovery" || one.namespace === namespace));
