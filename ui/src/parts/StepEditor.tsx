// The graph of a plan that is being edited: the order of its steps, and which it has.

import { Button, Checkbox, Title } from "@patternfly/react-core";
import { useState } from "react";
import type { Schema } from "../api/client";
import { nameOf } from "../subjects";
import { few } from "../units";
import { Graph } from "./Graph";
import { byName, Listing } from "./Listing";

type Step = Schema["PlanStep"];

const describe = (step: Step) => `${step.description} ${few(step.workloads.map(nameOf))}`.trim();

interface Edits {
  /** Those that the steps do not show yet. */
  pending: Schema["PlanEdit"][];
  edit: (edit: Schema["PlanEdit"]) => void;
}

const isPending = (pending: Edits["pending"], action: "add" | "remove", step: string) =>
  pending.some((edit) => "step" in edit && edit.action === action && edit.step === step);

export function StepEditor({ of, pending, edit }: { of: Schema["PlanPreview"] } & Edits) {
  const [name, select] = useState<string>();
  const selected = of.steps.find((step) => step.name === name);
  const staying = of.steps.filter((step) => !isPending(pending, "remove", step.name));
  return (
    <>
      <Graph
        label="Steps"
        steps={of.steps}
        tone={(step) => (step === selected ? "busy" : undefined)}
        state={(step) => (
          <button
            type="button"
            aria-label={`Change step ${step.name}`}
            aria-expanded={step === selected}
            onClick={() => select(step === selected ? undefined : step.name)}
          >
            Change
          </button>
        )}
        details={(step) => <div>{describe(step)}</div>}
      />
      {selected && staying.includes(selected) && (
        <Order of={selected} others={staying.filter((step) => step !== selected)} pending={pending} edit={edit} />
      )}
      {of.missing.length > 0 && (
        <Listing
          of="workloads that the plan lacks"
          perPage={5}
          rows={of.missing}
          id={byName}
          columns={{
            "Protected, but not in the plan": describe,
            Action: ({ name }) => (
              <Button
                size="sm"
                variant="secondary"
                aria-label={`Add ${name}`}
                isDisabled={isPending(pending, "add", name)}
                onClick={() => edit({ action: "add", step: name })}
              >
                Add
              </Button>
            ),
          }}
        />
      )}
      <div className="actions">
        <Button size="sm" variant="secondary" onClick={() => edit({ action: "addApproval" })}>
          Add an approval
        </Button>
        <span className="subtle">Jobs, probes, DNS names and timeouts are set in the YAML.</span>
      </div>
    </>
  );
}

function Order({ of, others, pending, edit }: { of: Step; others: Step[] } & Edits) {
  const waitsFor = (other: string) =>
    pending.reduce(
      (waits, edit) => (edit.action === "depend" && edit.step === of.name && edit.on === other ? edit.waits : waits),
      of.dependsOn.includes(other),
    );
  return (
    <div className="camp busy">
      <div className="with-action">
        <Title headingLevel="h3">Step {of.name}</Title>
        <Button variant="link" isDanger onClick={() => edit({ action: "remove", step: of.name })}>
          Remove the step
        </Button>
      </div>
      {others.length > 0 && (
        <Listing
          of="other steps"
          perPage={8}
          rows={others}
          id={byName}
          columns={{
            [`${of.name} starts after`]: (other) => (
              <Checkbox
                id={`after-${other.name}`}
                label={other.name}
                isChecked={waitsFor(other.name)}
                onChange={(_, waits) => edit({ action: "depend", step: of.name, on: other.name, waits })}
              />
            ),
            "What it is": describe,
          }}
        />
      )}
    </div>
  );
}
