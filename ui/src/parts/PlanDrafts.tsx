// Leads back to the plans with unsaved edits, and asks before the tab is closed with them.

import { Alert } from "@patternfly/react-core";
import { useEffect } from "react";
import { Link, useLocation } from "react-router";
import { erasePlanDrafts, usePlanDrafts } from "../api/planDrafts";

export function PlanDrafts({ user }: { user: string }) {
  const [drafts, { pathname, search }] = [Object.entries(usePlanDrafts(user)), useLocation()];
  const hasDrafts = drafts.length > 0;
  useEffect(() => erasePlanDrafts(user), [user]);
  useEffect(() => {
    if (!hasDrafts) return;
    const ask = (event: Event) => event.preventDefault();
    window.addEventListener("beforeunload", ask);
    return () => window.removeEventListener("beforeunload", ask);
  }, [hasDrafts]);
  const elsewhere = drafts.filter(([address]) => address !== pathname + search);
  return (
    <div className="alarms">
      {elsewhere.map(([address, { name }]) => (
        <Alert
          key={address}
          isInline
          variant="info"
          component="p"
          title={
            <>
              Plan {name} has unsaved changes. <Link to={address}>Continue editing</Link>
            </>
          }
        />
      ))}
    </div>
  );
}
