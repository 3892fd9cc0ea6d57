// What is typed into the protect wizard, and the request that it means.

import type { Schema } from "../api/client";

export type Restart = NonNullable<Schema["Rule"]["restart"]>;

export interface Form {
  sourceCluster: string;
  by: "label" | "all" | "name";
  namespaces: string;
  selector: string;
  names: string;
  group: string;
  follow: boolean;
  restart: Restart;
  schedule: string;
  duration: string;
  syncMode: Schema["SyncMode"];
  copyDependencies: boolean;
  startOrder: string;
  /** The group whose rule may be replaced. */
  replaces: string;
}

/** A rule restarts nothing unless its author allows that. */
export const EMPTY: Form = {
  sourceCluster: "",
  by: "label",
  namespaces: "",
  selector: "",
  names: "",
  group: "",
  follow: true,
  restart: "AtNextStop",
  schedule: "0 22 * * 6",
  duration: "4h",
  syncMode: "Online",
  copyDependencies: true,
  startOrder: "",
  replaces: "",
};

export const RESTARTS: Record<Restart, [string, string]> = {
  Now: ["Now", "A few at a time. A VM that matches later is restarted then."],
  InWindow: ["In a window", "A few at a time, while it is open."],
  AtNextStop: ["At its next stop", "It is protected when its owner stops it."],
};

export const listed = (text: string) => [...new Set(text.split(/[ ,]+/).filter(Boolean))];

export const follows = (form: Form) => form.follow && form.by !== "name";

export function hasVms(form: Form) {
  if (form.by === "name") return listed(form.names).length > 0 && listed(form.names).every((vm) => vm.includes("/"));
  return listed(form.namespaces).length > 0 && (form.by === "all" || form.selector.trim() !== "");
}

export function selection(form: Form): Schema["VmSelection"] {
  const { sourceCluster, by, restart, schedule, duration, syncMode, copyDependencies } = form;
  const waves = form.startOrder.split(";").flatMap((wave) => wave.trim() || []);
  const replaceRule = form.replaces === form.group;
  return {
    sourceCluster,
    vms: by === "name" ? listed(form.names) : [],
    namespaces: by === "name" ? [] : listed(form.namespaces),
    selector: by === "label" ? form.selector.trim() : null,
    group: form.group || null,
    restart: follows(form) ? restart : null,
    window: follows(form) && restart === "InWindow" ? { schedule, duration } : null,
    startOrder: follows(form) && (waves.length > 0 || replaceRule) ? waves : null,
    replaceRule,
    syncMode,
    copyDependencies: copyDependencies ? null : false,
  };
}

/** The form that changes a group's rule. */
export function formOf(group: Schema["Group"], rule: Schema["Rule"]): Partial<Form> {
  const sourceCluster = group.activeCluster ?? rule.sourceCluster;
  return {
    ...(sourceCluster && { sourceCluster }),
    ...rule.window,
    by: rule.selector ? "label" : "all",
    namespaces: rule.namespaces.join(", "),
    selector: rule.selector ?? "",
    group: group.name,
    restart: rule.restart ?? EMPTY.restart,
    copyDependencies: rule.copyDependencies !== false,
    startOrder: rule.startOrder?.join("; ") ?? "",
    replaces: group.name,
  };
}
