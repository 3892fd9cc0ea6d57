import { answer, api, type Schema } from "../api/client";
import { nameOf } from "../subjects";
import { Dialog, Opener, toOperation } from "./Dialog";

function way({ id, namespace, name, subject }: Schema["Operation"]) {
  const zone = namespace.replace(/^dr-/, "");
  const cleaning = {
    verb: "Clean up",
    effect: "The copies are removed, with all that was written to them. The result and its report stay.",
  };
  if (id.startsWith("disasterdrills/")) {
    return {
      ...cleaning,
      right: "drill",
      send: () => api.DELETE("/testudo/drills/{namespace}/{name}", { params: { path: { namespace, name } } }),
    } as const;
  }
  if (id.startsWith("testfailovers/")) {
    const path = { zone, group: nameOf(subject), name };
    return {
      ...cleaning,
      right: "test",
      send: () => api.DELETE("/zones/{zone}/groups/{group}/test-failover/{name}", { params: { path } }),
    } as const;
  }
  return {
    verb: "Abort",
    effect:
      "The failover turns back, and VMs that it has stopped are started again on the source. Once the disks have begun to change roles, it goes on instead.",
    right: "failOver",
    send: () => api.DELETE("/zones/{zone}/operations/{name}", { params: { path: { zone, name } } }),
  } as const;
}

/** Aborts a failover, or cleans up a test. */
export function StopButton({ operation, isSmall }: { operation: Schema["Operation"]; isSmall?: boolean }) {
  if (!operation.stoppable) return null;
  const { verb, effect, right, send } = way(operation);
  const dialog = (
    <Dialog title={`${verb} ${operation.name}`} verb={verb} submit={() => answer(send()).then(toOperation)}>
      <p>{effect}</p>
    </Dialog>
  );
  return (
    <Opener
      isSmall={isSmall}
      needs={[right, operation.namespace]}
      dialog={dialog}
      aria-label={`${verb}: ${operation.name}`}
    >
      {verb}
    </Opener>
  );
}
