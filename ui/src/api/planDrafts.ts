// The unsaved edits of plans. They outlive the page and the login, in the storage of this tab. A manifest may hold a
// credential, so they are erased when their user logs out or another one logs in.

import { useSyncExternalStore } from "react";
import type { Schema } from "./client";

export interface PlanDraft {
  name: string;
  /** The manifest that the edit began with. Its version keeps the draft from overwriting a later change. */
  first: Schema["PlanManifest"];
  yaml: string;
  /** The graph's edits that the text does not have yet. */
  pending: Schema["PlanEdit"][];
}

/** By the address of their editor. */
type Drafts = Record<string, PlanDraft>;

const KEY = "plan-drafts";
const NONE: Drafts = {};
const listeners = new Set<() => void>();
let kept = load();

function load(): { user: string; drafts: Drafts } | null {
  try {
    return JSON.parse(sessionStorage.getItem(KEY) ?? "null");
  } catch {
    return null;
  }
}

function store(user: string, drafts: Drafts) {
  kept = Object.keys(drafts).length > 0 ? { user, drafts } : null;
  try {
    sessionStorage.removeItem(KEY);
    if (kept) sessionStorage.setItem(KEY, JSON.stringify(kept));
  } catch {
    // Without storage a draft lasts until a reload, and the browser asks before that.
  }
  for (const listener of listeners) listener();
}

export const planDrafts = (user: string) => (kept?.user === user ? kept.drafts : NONE);

/** Without a draft, the one at this address is discarded. */
export function setPlanDraft(user: string, address: string, draft?: PlanDraft) {
  const { [address]: _, ...others } = planDrafts(user);
  store(user, draft ? { ...others, [address]: draft } : others);
}

/** Erases all drafts but those of this user. */
export const erasePlanDrafts = (except = "") => store(except, planDrafts(except));

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

export const usePlanDrafts = (user: string) => useSyncExternalStore(subscribe, () => planDrafts(user));
