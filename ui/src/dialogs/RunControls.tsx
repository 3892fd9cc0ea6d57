// Approves, pauses, resumes and aborts the run of a recovery plan.

import { answer, api, type Schema } from "../api/client";
import { Message, ShowsCommands } from "../parts/Message";
import { Dialog, Opener, toOperation } from "./Dialog";

type Run = Schema["RunProgress"];

function control({ namespace, name, mode }: Run, which: Schema["RunControl"]) {
  const params = { path: { namespace, name } };
  return {
    pause: {
      verb: "Pause",
      effect: "No further step starts. Running steps continue, and stopped workloads stay stopped.",
      send: () => api.POST("/runs/{namespace}/{name}/pause", { params, body: {} }),
    },
    resume: {
      verb: "Resume",
      effect: "The run continues with its next steps.",
      send: () => api.DELETE("/runs/{namespace}/{name}/pause", { params }),
    },
    abort: {
      verb: "Abort",
      effect: {
        Test: "The test ends, and its copies are deleted.",
        Unplanned: "No further step starts. Failovers that have begun continue, and nothing returns to the source.",
        Planned: ROLLBACK,
        Failback: ROLLBACK,
        Restore: "Restored workloads stay restored. Once one has begun to start, the others stay stopped.",
      }[mode],
      send: () => api.DELETE("/runs/{namespace}/{name}", { params }),
    },
  }[which];
}

const ROLLBACK =
  "Workloads that have not begun to start on the target return to the source. The others stay on the target.";

export function RunControls({ run }: { run: Run }) {
  return run.controls.map((which) => {
    const { verb, effect, send } = control(run, which);
    const dialog = (
      <Dialog title={`${verb} ${run.name}`} verb={verb} submit={() => answer(send()).then(toOperation)}>
        <p>{effect}</p>
      </Dialog>
    );
    return (
      // Pause and Resume are one button, which keeps the focus.
      <Opener key={String(which === "abort")} needs={["changeRun", run.namespace]} dialog={dialog}>
        {verb}
      </Opener>
    );
  });
}

export function ApproveButton({ run, approval }: { run: Run; approval: Schema["OpenApproval"] }) {
  const { step, message, refusal } = approval;
  const request = { params: { path: { namespace: run.namespace, name: run.name } }, body: { step } };
  const dialog = (
    <Dialog
      title={`Approve ${step}`}
      verb="Approve"
      submit={() => answer(api.POST("/runs/{namespace}/{name}/approvals", request)).then(toOperation)}
    >
      {message && (
        <p>
          {/* The plan's author wrote it, so it is shown as it is. */}
          <ShowsCommands value>
            <Message text={message} />
          </ShowsCommands>
        </p>
      )}
      <p>The approval is recorded with your name, and cannot be taken back.</p>
    </Dialog>
  );
  return (
    <Opener
      variant="primary"
      needs={["changeRun", run.namespace]}
      unavailable={refusal ?? undefined}
      dialog={dialog}
      aria-label={`Approve: ${step}`}
    >
      Approve
    </Opener>
  );
}
