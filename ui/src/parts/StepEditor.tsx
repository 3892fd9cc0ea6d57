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

export function StepEditor({ of, edit }: { of: Schema["PlanPreview"]; edit: (edit: Schema["PlanEdit"]) => void }) {
  const [name, select] = useState<string>();
  const selected = of.steps.find((step) => step.name === name);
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
      {selected && <Order of={selected} others={of.steps.filter((step) => step !== selected)} edit={edit} />}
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

function Order({ of, others, edit }: { of: Step; others: Step[]; edit: (edit: Schema["PlanEdit"]) => void }) {
  const order = (other: string, waits: boolean) => {
    const after = waits ? [...of.dependsOn, other] : of.dependsOn.filter((name) => name !== other);
    edit({ action: "order", step: of.name, after });
  };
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
                isChecked={of.dependsOn.includes(other.name)}
                onChange={(_, ticked) => order(other.name, ticked)}
              />
            ),
            "What it is": describe,
          }}
        />
      )}
    </div>
  );
}
